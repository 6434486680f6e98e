/** Keeps a sender's messages in FIFO order per key. */

import { type QueueMember, RemovableQueue } from '../../base/core/collections/removable-queue.ts'

/** Items with the same `order` are sent one at a time. */
export interface Ordered extends QueueMember {
  readonly order: string | undefined
}

interface Lane<T extends Ordered> {
  /** The item that is ready or in flight. */
  head: T
  /** The items behind it. Allocated lazily. */
  line: RemovableQueue<T> | undefined
}

/** One lane per key. An item is released when its predecessor ends, with any outcome. */
export class KeyOrder<T extends Ordered> {
  readonly #lanes = new Map<string, Lane<T>>()

  /** The number of non-empty lanes. */
  get size(): number {
    return this.#lanes.size
  }

  /** Returns true if the item may be sent now. Otherwise `ended` returns it later. */
  enter(item: T): boolean {
    if (item.order === undefined) return true
    const lane = this.#lanes.get(item.order)
    if (lane === undefined) {
      this.#lanes.set(item.order, { head: item, line: undefined })
      return true
    }
    lane.line ??= new RemovableQueue()
    lane.line.push(item)
    return false
  }

  /** The number of items behind the head of this item's lane. */
  followers({ order }: T): number {
    return (order !== undefined && this.#lanes.get(order)?.line?.length) || 0
  }

  /** Whether the item is still behind another. */
  waits(item: T): boolean {
    return item.order !== undefined && this.#lanes.get(item.order)?.head !== item
  }

  /** Removes an item from any position. Returns the item that this releases, if any. */
  ended(item: T): T | undefined {
    if (item.order === undefined) return undefined
    const lane = this.#lanes.get(item.order)
    if (lane === undefined) return undefined
    if (lane.head !== item) {
      lane.line?.forget()
      return undefined
    }
    const next = lane.line?.shift()
    if (next === undefined) this.#lanes.delete(item.order)
    else lane.head = next
    return next
  }
}
