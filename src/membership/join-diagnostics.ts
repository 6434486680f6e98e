/** Explains why a node has not joined the mesh, from the results of its dials. */

import type { MeshError } from '../../protocols/errors.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import type { Host } from '../base/ports.ts'
import { isOwnAddress } from './core/join/bootstrap-list.ts'
import type { Member } from './core/types.ts'

const MAX_OUTCOMES = 1_024
/** Bootstrap addresses, and separately members, that one explanation lists. */
const MAX_LISTED = 8

/** `refusal` is set if the dial failed because the peer has another protocol level. */
type Outcome = { reached: string } | { reason: string; refusal?: MeshError | undefined }
type Refusals = Pick<Host, 'refusalBy' | 'levelRefusal'>

/** Keeps the latest outcome of each dial, to explain why a node has too few peers. */
export class JoinDiagnostics {
  /** Maps each current bootstrap target to the configured address that it was resolved from. */
  targets: ReadonlyMap<string, string> | undefined
  /** Why the bootstrap addresses could not be read. */
  sourceError: string | undefined
  readonly #outcomes = new BoundedMap<string, Outcome>(MAX_OUTCOMES)
  readonly #host: Refusals

  constructor(host: Refusals = {}) {
    this.#host = host
  }

  record(target: string, outcome: Outcome): void {
    this.#outcomes.touch(target, outcome)
  }

  /** The peer that a bootstrap target has led to or names. Otherwise the result matches no peer. */
  peerAt(target: string): string {
    const outcome = this.#outcomes.get(target)
    return outcome !== undefined && 'reached' in outcome ? outcome.reached : target.split('/p2p/').at(-1)!
  }

  /** The refusal of a bootstrap peer of another protocol level, once no other bootstrap target can lead to a join. */
  incompatibility(own: readonly string[]): { target: string; refusal: MeshError } | undefined {
    let found: { target: string; refusal: MeshError } | undefined
    for (const target of this.targets?.keys() ?? []) {
      if (isOwnAddress(target, own)) continue
      const outcome = this.#outcomes.get(target)
      const refusal = this.#levelRefusalAt(target)
      if (refusal !== undefined) found ??= { target, refusal }
      else if (outcome === undefined || 'reached' in outcome) return undefined
    }
    return found
  }

  #levelRefusalAt(target: string): MeshError | undefined {
    const outcome = this.#outcomes.get(target)
    return outcome && ('reached' in outcome ? this.#host.levelRefusal?.(outcome.reached) : outcome.refusal)
  }

  /** Returns one sentence for each bootstrap target and each member that could not be dialled. */
  explain(
    own: readonly string[],
    members: readonly Member[],
    isConnected: (peer: string) => boolean,
    isJoined = true
  ): string[] {
    const unreachable = members.flatMap(({ record: { peer, name } }) => {
      const outcome = this.#outcomes.get(peer)
      if (isConnected(peer) || outcome === undefined || !('reason' in outcome)) return []
      return [`Member ${JSON.stringify(name)} cannot be dialled and may need the announce option: ${outcome.reason}.`]
    })
    return [...truncate(this.#bootstrapLines(own, members, isJoined)), ...truncate(unreachable)]
  }

  #bootstrapLines(own: readonly string[], members: readonly Member[], isJoined: boolean): string[] {
    if (this.sourceError !== undefined) return [`${this.sourceError}.`]
    if (this.targets === undefined) return ['The bootstrap addresses have not been resolved yet.']
    if (this.targets.size === 0) return ['The node has no bootstrap addresses and is waiting for other nodes.']
    return Array.from(this.targets, ([target, source]) => {
      const label = target === source ? target : `${source} at ${target}`
      return `Bootstrap ${label}: ${this.#statusOf(target, own, members, isJoined)}.`
    })
  }

  #statusOf(target: string, own: readonly string[], members: readonly Member[], isJoined: boolean): string {
    if (isOwnAddress(target, own)) return "this node's own address"
    const outcome = this.#outcomes.get(target)
    const peer = this.peerAt(target)
    if (members.some(({ record }) => record.peer === peer))
      return isJoined ? 'joined' : 'reached, but that node has not joined either'
    if (outcome === undefined) return 'no handshake yet; if this lasts, check firewalls and privateNetwork'
    if ('reason' in outcome) return outcome.reason
    return (
      this.#levelRefusalAt(target)?.message.replace(/\.$/, '') ??
      this.#host.refusalBy?.(outcome.reached) ??
      'connected, but the peer sent no membership; check that it is a mesh node and admits this one'
    )
  }
}

function truncate(lines: string[]): string[] {
  return lines.length <= MAX_LISTED ? lines : [...lines.slice(0, MAX_LISTED), `(${lines.length - MAX_LISTED} more.)`]
}
