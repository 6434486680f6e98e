/**
 * Retransmission timeout for a snapshot chunk, counted in heartbeat replies. On a slow link a chunk takes longer than a
 * heartbeat, so resending at each one would build an ever longer queue. The timeout doubles on each retransmission and
 * falls by one for each chunk that needs none.
 */
export class SnapshotBackoff {
  #timeout = 1
  #replies = 0
  #resent = false

  /** Restarts the timeout for a new chunk. */
  sent(): void {
    this.#replies = 0
    this.#resent = false
  }

  /** Records that the chunk was acknowledged. */
  arrived(): void {
    if (!this.#resent) this.#timeout = Math.max(1, this.#timeout - 1)
    this.sent()
  }

  /** Makes the next reply trigger a retransmission. */
  lost(): void {
    this.#replies = this.#timeout
  }

  /** Counts a heartbeat reply. Returns whether to retransmit. */
  shouldResend(): boolean {
    if (++this.#replies <= this.#timeout) return false
    this.#replies = 0
    this.#timeout *= 2
    this.#resent = true
    return true
  }
}
