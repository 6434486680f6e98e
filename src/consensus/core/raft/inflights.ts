/**
 * The appends in flight to one follower, bounded by count and size.
 *
 * A follower accepts appends only in order, so loss or reordering wastes the window. The limit therefore halves on each
 * loss and grows by one per acknowledged window, as in TCP (Jacobson, "Congestion Avoidance and Control", SIGCOMM
 * 1988).
 */
export class Inflights {
  readonly #messages: number
  readonly #bytes: number
  readonly #last: number[] = []
  readonly #sizes: number[] = []
  #size = 0
  /** The current limit on appends. */
  #limit: number
  /** Appends acknowledged since the limit changed. */
  #arrived = 0

  constructor(messages: number, bytes: number) {
    this.#messages = this.#limit = messages
    this.#bytes = bytes
  }

  get full(): boolean {
    return this.#last.length >= this.#limit || this.#size >= this.#bytes
  }

  add(last: number, bytes: number): void {
    this.#last.push(last)
    this.#sizes.push(bytes)
    this.#size += bytes
  }

  /** Releases the appends up to `index`. */
  free(index: number): void {
    while (this.#last.length > 0 && this.#last[0]! <= index) {
      this.#freeFirst()
      if (this.#limit >= this.#messages || ++this.#arrived < this.#limit) continue
      this.#limit++
      this.#arrived = 0
    }
  }

  /** Halves the limit after loss or reordering. */
  shrink(): void {
    this.#limit = Math.max(1, Math.floor(this.#limit / 2))
    this.#arrived = 0
  }

  clear(): void {
    while (this.#last.length > 0) this.#freeFirst()
  }

  #freeFirst(): void {
    this.#last.shift()
    this.#size -= this.#sizes.shift()!
  }
}
