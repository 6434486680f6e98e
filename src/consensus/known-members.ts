/** Remembers which peers have been members of a group, once its voters have changed. */

import { pack, unpack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Store } from '../storage/types.ts'
import { isSameSet } from './core/raft/configuration.ts'
import type { Replica } from './replica/replica.ts'

/** Beyond this number, the peers that were recorded first are forgotten. */
const MAX_PEERS = 256

/**
 * The past and present members of one group, as far as this node has seen them. The set is empty until the first
 * change. It never affects a quorum: it only tells an outdated peer ID from a mistyped one, so losing it is harmless.
 */
export class KnownMembers {
  readonly #store: Store
  readonly #key: string
  #peers: readonly string[] = []

  constructor(store: Store, group: string) {
    this.#store = store
    this.#key = `known-members/${group}`
  }

  async load(): Promise<void> {
    const stored = await this.#store.get(this.#key)
    if (stored !== undefined) this.#peers = unpack(stored) as string[]
  }

  has(peer: string): boolean {
    return this.#peers.includes(peer)
  }

  add(peers: readonly string[]): void {
    if (peers.every((peer) => this.has(peer))) return
    this.#peers = [...new Set([...this.#peers, ...peers])].slice(-MAX_PEERS)
    this.#store.writeLater([{ key: this.#key, value: pack(this.#peers) }])
  }

  /** Records the replica's voters whenever they differ from those that it was opened with. */
  follow(replica: Replica, opened: readonly string[]): void {
    const check = (): void => {
      const { voters, outgoing } = replica.status().configuration
      if (voters.length > 0 && !isSameSet(voters, opened)) this.add([...opened, ...outgoing, ...voters])
    }
    replica.onChange(check)
    check()
  }

  /**
   * After a change the log decides who votes, and settings may hold any earlier or later list. If `error` refuses such
   * a list, returns the current voters to open the group with. A list of strangers stays refused.
   */
  currentVoters(error: unknown): readonly string[] | undefined {
    if (!(error instanceof MeshError) || error.code !== 'ERR_VOTERS_MISMATCH') return undefined
    const { voters, first, given } = error.details as Record<'voters' | 'first' | 'given', readonly string[]>
    if (!isSameSet(first, voters)) this.add([...first, ...voters])
    return given.some((peer) => this.has(peer)) ? voters : undefined
  }
}
