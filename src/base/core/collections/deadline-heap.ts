/** A min-heap of deadlines, which lets many timeouts share one timer. */

/** An item due at time `at`. `slot` is its heap index, or -1 outside a heap. */
export interface Due {
  at: number
  slot: number
}

/** Intrusive binary heap ordered by `at`, with O(log n) removal of any item. */
export class DeadlineHeap<T extends Due> {
  readonly #heap: T[] = []

  get size(): number {
    return this.#heap.length
  }

  /** The earliest deadline, or Infinity if the heap is empty. */
  get next(): number {
    return this.#heap[0]?.at ?? Number.POSITIVE_INFINITY
  }

  get first(): T | undefined {
    return this.#heap[0]
  }

  add(item: T): void {
    this.#heap.push(item)
    this.#up(this.#heap.length - 1, item)
  }

  remove(item: T): void {
    const { slot } = item
    if (slot < 0) return
    item.slot = -1
    const last = this.#heap.pop()!
    if (last === item) return
    this.#up(slot, last)
    this.#down(last.slot, last)
  }

  /** Removes and returns the earliest item if it is due. */
  take(now: number): T | undefined {
    const first = this.#heap[0]
    if (first === undefined || first.at > now) return undefined
    this.remove(first)
    return first
  }

  /** Yields the items, earliest first. The first k cost O(k log k). The heap must not change meanwhile. */
  *ascending(): Iterable<T> {
    const frontier = new DeadlineHeap<Due & { item: T }>()
    const offer = (item: T | undefined): void => item && frontier.add({ at: item.at, slot: -1, item })
    offer(this.#heap[0])
    while (frontier.size > 0) {
      const { item } = frontier.take(Number.POSITIVE_INFINITY)!
      yield item
      offer(this.#heap[2 * item.slot + 1])
      offer(this.#heap[2 * item.slot + 2])
    }
  }

  #up(slot: number, item: T): void {
    while (slot > 0) {
      const parent = (slot - 1) >> 1
      const other = this.#heap[parent]!
      if (other.at <= item.at) break
      this.#heap[slot] = other
      other.slot = slot
      slot = parent
    }
    this.#heap[slot] = item
    item.slot = slot
  }

  #down(slot: number, item: T): void {
    const size = this.#heap.length
    for (;;) {
      let child = 2 * slot + 1
      if (child >= size) break
      if (child + 1 < size && this.#heap[child + 1]!.at < this.#heap[child]!.at) child++
      const other = this.#heap[child]!
      if (other.at >= item.at) break
      this.#heap[slot] = other
      other.slot = slot
      slot = child
    }
    this.#heap[slot] = item
    item.slot = slot
  }
}
