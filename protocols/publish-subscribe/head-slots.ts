/** Assigns the slots by which compact batches refer to heads. */

import { Head, headLength } from '../envelope/header/head.ts'
import { HEAD_SLOTS } from './constants.ts'

/** The heads that a reader knows, by slot. */
export type HeadTable = (Head | undefined)[]

/** One direction of a link has a table for at-most-once batches, and one for wrapped frames. */
export interface LinkHeads {
  readonly batches: HeadTable
  readonly wrapped: HeadTable
}

/**
 * Round-robin slot table of a batch writer. Invariant: a slot keeps its head for as long as the open batch refers to
 * it.
 */
export class HeadSlots {
  readonly heads: HeadTable = []
  /** The slots that the open batch refers to. */
  readonly used: number[] = []
  readonly #slots = new Map<Head, number>()
  /** The number of the last batch that referred to each slot. */
  readonly #usedIn: number[] = []
  /** The heads that `headOf` has found, by their bytes. */
  readonly #found = new Map<string, Head>()
  #batch = 0
  #next = 0
  #last: Head | undefined
  #lastSlot = 0

  /** Returns the head's slot, or -1 if the open batch uses the slot that it would take. */
  use(head: Head): number {
    if (head === this.#last) return this.#lastSlot
    const slot = this.#slots.get(head) ?? this.#assign(head)
    if (slot < 0) return slot
    if (this.#usedIn[slot] !== this.#batch) this.used.push(slot)
    this.#usedIn[slot] = this.#batch
    this.#last = head
    return (this.#lastSlot = slot)
  }

  #assign(head: Head): number {
    const slot = this.#next
    this.#next = (slot + 1) % HEAD_SLOTS
    if (this.#usedIn[slot] === this.#batch) return -1
    const former = this.heads[slot]
    if (former !== undefined) this.#slots.delete(former)
    this.heads[slot] = head
    this.#slots.set(head, slot)
    return slot
  }

  /** Returns the head of a whole message. Equal heads are the same object while it is cached. */
  headOf(message: Uint8Array): Head | undefined {
    if (this.#last?.starts(message)) return this.#last
    const length = headLength(message)
    if (length === 0) return undefined
    const key = Buffer.prototype.latin1Slice.call(message, 0, length)
    let head = this.#found.get(key)
    if (head === undefined) this.#found.set(key, (head = new Head(message.subarray(0, length))))
    return head
  }

  /** Ends the open batch. */
  release(): void {
    this.#batch++
    this.used.length = 0
    this.#last = undefined
    if (this.#found.size > HEAD_SLOTS) this.#found.clear()
  }
}
