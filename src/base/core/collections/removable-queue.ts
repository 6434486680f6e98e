/** A FIFO queue with lazy removal from the middle. */

/** A member is skipped once `gone` is true. */
export interface QueueMember {
  readonly gone: boolean
}

/** Unused slots tolerated before the array is compacted. */
const SLACK = 64

/** To remove a member, set its `gone` and call `forget()`. Its slot is reclaimed later. */
export class RemovableQueue<T extends QueueMember> {
  #items: (T | undefined)[] = []
  #head = 0
  #gone = 0

  /** The number of members that have not been removed. */
  get length(): number {
    return this.#items.length - this.#head - this.#gone
  }

  push(item: T): void {
    this.#items.push(item)
  }

  /** Puts an item back at the front, after the first `behind` items. */
  unshift(item: T, behind = 0): void {
    if (this.#head === 0) {
      this.#items.splice(behind, 0, item)
    } else {
      this.#items.copyWithin(this.#head - 1, this.#head, this.#head + behind)
      this.#items[--this.#head + behind] = item
    }
  }

  peek(): T | undefined {
    while (this.#items[this.#head]?.gone) {
      this.#items[this.#head++] = undefined
      this.#gone--
    }
    return this.#items[this.#head]
  }

  shift(): T | undefined {
    while (this.#head < this.#items.length) {
      const item = this.#items[this.#head]!
      this.#items[this.#head++] = undefined
      // Keep the array of a mostly empty queue. Reallocating it per item cost about 6% of a send.
      if (this.#head > SLACK && 2 * this.#head > this.#items.length) {
        this.#items = this.#items.slice(this.#head)
        this.#head = 0
      }
      if (!item.gone) return item
      this.#gone--
    }
    return undefined
  }

  /** Call after setting a member's `gone`. */
  forget(): void {
    if (++this.#gone <= SLACK || this.#gone < this.length) return
    this.#items = this.#items.slice(this.#head).filter((item) => !item!.gone)
    this.#head = 0
    this.#gone = 0
  }

  *[Symbol.iterator](): Iterator<T> {
    for (let at = this.#head; at < this.#items.length; at++) {
      const item = this.#items[at]!
      if (!item.gone) yield item
    }
  }
}
