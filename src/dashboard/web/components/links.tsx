/** Links to the nodes, agents and traces that a view mentions. */

import { type Mesh, statusOf } from '../model/mesh.ts'
import { href } from '../route.ts'
import { Notice } from './basics.tsx'

export function NodeLink({ mesh, peer }: { mesh: Mesh; peer: string }) {
  const node = mesh.node(peer)
  if (node === undefined) return <span title={peer}>{mesh.nameOf(peer)}</span>
  const { tone, label } = statusOf(node)
  return (
    <a class={`status ${tone}`} href={href('topology', { node: peer })} title={`${node.name}: ${label}`}>
      {mesh.nameOf(peer)}
    </a>
  )
}

export function NodeLinks({ mesh, peers, limit = 3 }: { mesh: Mesh; peers: readonly string[]; limit?: number }) {
  return (
    <span class="inline-list">
      {peers.slice(0, limit).map((peer) => (
        <NodeLink key={peer} mesh={mesh} peer={peer} />
      ))}
      {peers.length > limit && <span class="muted">+{peers.length - limit} more</span>}
    </span>
  )
}

export function AgentLink({ name }: { name: string }) {
  return (
    <a href={href('agents', { name })} title={name}>
      {name}
    </a>
  )
}

export function TraceLink({ id }: { id: string | undefined }) {
  return id === undefined ? null : <a href={href('traces', { trace: id })}>Trace</a>
}

/** Warns that a result lacks the `subject` of some nodes. */
export function Unreachable({ mesh, peers, subject }: { mesh: Mesh; peers: readonly string[]; subject: string }) {
  if (peers.length === 0) return null
  return (
    <Notice tone="warn">
      These nodes did not answer, so their {subject} may be missing: <NodeLinks mesh={mesh} peers={peers} limit={6} />
    </Notice>
  )
}
