/**
 * Host script for both ends of a shaped link. Each host runs a node that selects its transport and one node per fixed
 * transport.
 */
import { type Agent, createNode, type Node } from '../../src/index.ts'

export type TransportMode = 'chosen' | 'another' | 'tcp' | 'quic'

const LISTEN = { tcp: 'tcp/0', quic: 'udp/0/quic-v1' }

const nodes = new Map<TransportMode, Node>()
const callers = new Map<TransportMode, Agent>()

/** Starts a node and returns its address. */
export async function open(_: Node, mode: TransportMode, address: string, bootstrap: string[]): Promise<string[]> {
  const spoken = mode === 'tcp' || mode === 'quic' ? [mode] : (['tcp', 'quic'] as const)
  const node = await createNode({
    name: mode,
    bootstrap,
    listen: spoken.map((one) => `/ip4/${address}/${LISTEN[one]}`),
    transports: { tcp: mode !== 'quic', quic: mode !== 'tcp' }
  })
  nodes.set(mode, node)
  if (bootstrap.length > 0) await node.ready({ timeout: 60_000 })
  return node.multiaddrs.map(String)
}

export async function serve(_: Node, mode: TransportMode): Promise<void> {
  await nodes.get(mode)!.agent('worker', { handle: { echo: ({ data }) => data } })
}

/** Sends `count` sequential requests and returns each duration in ms. */
export async function ask(_: Node, mode: TransportMode, count: number): Promise<number[]> {
  const agent = callers.get(mode) ?? (await nodes.get(mode)!.agent('caller'))
  callers.set(mode, agent)
  const all: number[] = []
  for (let i = 0; i < count; i++) {
    const began = performance.now()
    // Use critical priority, because a busy machine sheds lower ones.
    await agent.request('worker', i, { type: 'echo', timeout: 30_000, priority: 'critical' })
    all.push(performance.now() - began)
  }
  return all
}

/** The transport that a request would use now, and the reason. */
export function choice(
  _: Node,
  mode: TransportMode,
  size: number
): { transport: string; reason: string; others: string[] } {
  const { transport } = nodes.get(mode)!.explain({ data: new Uint8Array(size) }, 'worker')
  const others = transport.runnersUp.map((other) => `${other.transport}: ${other.reason}`)
  return { transport: transport.chosen, reason: transport.reason, others }
}
