/**
 * With a part of a snapshot that is under way, counted in signs of its follower. On a slow way a part takes longer than a heartbeat:
 * sent again with each of them, it would wait behind itself ever longer. So the bound is doubled by each part that is
 * sent again, and lowered by one with each that arrives without.
 */
export class SnapshotBackoff {
  #most = 1
  #signs = 0
  #again = false

  /** Another part leaves. */
  sent(): void {
    this.#signs = 0
    this.#again = false
  }

  /** The part is there, and the next one leaves. */
  arrived(): void {
    if (!this.#again) this.#most = Math.max(1, this.#most - 1)
    this.sent()
  }

  /** The part is lost for sure: the next sign has it sent again. */
  lost(): void {
    this.#signs = this.#most
  }

  /** The follower gives a sign. Whether the part is to be sent again. */
  isOver(): boolean {
    if (++this.#signs <= this.#most) return false
    this.#signs = 0
    this.#most *= 2
    this.#again = true
    return true
  }
}
