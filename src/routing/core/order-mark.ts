/**
 * High-water mark of the causally ordered items that one sender gave one worker. The worker may get only items above the
 * mark, so it sees them in the order of sending although items move between workers.
 *
 * A worker that returns such an item also returns all later ones, until the sender's next reservation. The sender must
 * not reserve before the last of them is back.
 */
export class OrderMark {
  #highest = 0
  /** The ticket that was sent last, while its attempt is open. */
  #open: number | undefined
  /** Returned items are still in flight. */
  returning = false

  admits(ticket: number): boolean {
    return ticket > this.#highest
  }

  /** Returns the previous mark, which `returned` needs. */
  sent(ticket: number): number {
    const previous = this.#highest
    this.#highest = Math.max(previous, ticket)
    this.#open = ticket
    return previous
  }

  /** The attempt ended in any way, a return included. */
  ended(ticket: number): void {
    if (ticket !== this.#open) return
    this.#open = undefined
    this.returning = false
  }

  returned(previous: number): void {
    this.#highest = Math.min(this.#highest, previous)
    this.returning = this.#open !== undefined
  }
}
