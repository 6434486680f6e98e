/**
 * Decides whose Raft messages a replica accepts. Raft accepts any sender, since it may belong to a newer configuration
 * (thesis 4.2.2). In a mesh, that would let any peer depose the leader with a high term. A peer that is not in the
 * local log is therefore accepted only if a member vouches for it.
 */
export class PeerFilter {
  readonly #founders: ReadonlySet<string>
  readonly #knows: (peer: string) => boolean
  readonly #self: string
  readonly #listeners = new Set<() => void>()
  #allowed: ReadonlySet<string> = new Set()

  /**
   * `knows` consults the local log. `founders` are also accepted while this node is not a member, so that they can add
   * it.
   */
  constructor(founders: readonly string[], knows: (peer: string) => boolean, self: string) {
    this.#founders = new Set(founders)
    this.#knows = knows
    this.#self = self
  }

  has(peer: string): boolean {
    if (this.#knows(peer) || this.#allowed.has(peer)) return true
    if (!this.#knows(this.#self) && this.#founders.has(peer)) return true
    for (const listener of this.#listeners) listener()
    return false
  }

  /** Replaces the previous list. */
  allowPeers(peers: readonly string[]): void {
    this.#allowed = new Set(peers)
  }

  onUnknownPeer(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}
