/**
 * Of a publisher the life that is listened to. Its epoch is the time when it began, by a clock that may have been set back since: then a
 * later life has a lower one, which members know by its incarnation. That is not in what a publisher sends.
 * It changes with each restart, and can fall if the mesh had forgotten the publisher.
 */
export class Life {
  #epoch = Number.NEGATIVE_INFINITY
  #highest = Number.NEGATIVE_INFINITY
  #incarnation: number | undefined

  /** Whether what bears that epoch is of a life that is over. `incarnation`: the publisher's, as far as it is known. */
  isOver(epoch: number, incarnation: number | undefined): boolean {
    if (epoch === this.#epoch || epoch > this.#highest) return false
    return incarnation === undefined || this.#incarnation === undefined || incarnation === this.#incarnation
  }

  /** Something of that life, which is not over, is listened to. */
  hear(epoch: number, incarnation: number | undefined): void {
    this.#epoch = epoch
    this.#highest = Math.max(this.#highest, epoch)
    this.#incarnation = incarnation ?? this.#incarnation
  }
}
