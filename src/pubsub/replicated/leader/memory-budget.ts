/** Bounds the memory that all queue groups together take at the leader. */

/** `scarce` allows only a little more, so that groups with stalled members do not starve the others. */
export type Room = 'ample' | 'scarce' | 'none'

/** While the budget is spent, a share may still hold this much, or a quarter of an equal part if that is more. */
export const SCARCE_BYTES = 32_768

export interface MemoryShare {
  readonly bytes: number
  readonly room: Room
  /** A negative number gives bytes back. */
  add(bytes: number): void
  /** Gives everything back. Later calls of `add` are ignored. */
  close(): void
}

/** No share has room beyond half of the limit, and none has any once all together hold twice the limit. */
export class MemoryBudget {
  readonly #limit: number
  #total = 0
  #shares = 0

  constructor(limit: number) {
    this.#limit = limit
  }

  share(): MemoryShare {
    const roomOf = (bytes: number): Room => this.#roomOf(bytes)
    this.#shares++
    let bytes = 0
    let isClosed = false
    const add = (more: number): void => {
      if (isClosed) return
      bytes += more
      this.#total += more
    }
    return {
      get bytes() {
        return bytes
      },
      get room() {
        return roomOf(bytes)
      },
      add,
      close: () => {
        add(-bytes)
        if (!isClosed) this.#shares--
        isClosed = true
      }
    }
  }

  #roomOf(bytes: number): Room {
    if (bytes >= this.#limit / 2 || this.#total >= 2 * this.#limit) return 'none'
    if (this.#total < this.#limit) return 'ample'
    return bytes < Math.max(SCARCE_BYTES, this.#limit / (4 * this.#shares)) ? 'scarce' : 'none'
  }
}
