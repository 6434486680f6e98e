/** One end of the ordered exchange between the owner of a rate limit and another participant. */

import { PAGE_BYTES, RETRY } from '../../../protocols/rate-limits/constants.ts'
import type { Bucket } from '../../../protocols/rate-limits/messages.ts'

/** The most unacknowledged frames. */
const WINDOW = 16
/** A copy of the table uses only this much of the window, so that asks and grants do not queue behind it. */
const COPY_WINDOW = 4
/** An upper bound on the bytes of an item without its key and its needs. */
const ITEM_BYTES = 48

/** The room that is left in a frame. */
export class Page {
  #left = PAGE_BYTES

  get hasRoom(): boolean {
    return this.#left > 0
  }

  add(key: string, numbers = 0): void {
    this.#left -= ITEM_BYTES + 3 * key.length + 9 * numbers
  }

  /** Moves items from the front of `queue` to the frame. */
  take<T>(queue: T[], add: (item: T) => void): T[] {
    let count = 0
    while (count < queue.length && this.hasRoom) add(queue[count++]!)
    return queue.splice(0, count)
  }
}

/**
 * Sliding window without retransmission. Links are reliable and ordered, so a frame is lost only with its link. The
 * receiver then sees a gap, at the latest in the next probe, and the two nodes start a new session.
 */
export class Session {
  readonly id: number
  #sent = 0
  #acked = 0
  /** The last frame whose acknowledgement matters. On a long path, waiting for those of probes would never end. */
  #awaited = 0
  #received = 0
  #owesAck = false
  #sentAt: number
  /** Since when an acknowledgement has been outstanding without any arriving. */
  #waitingSince = Number.POSITIVE_INFINITY
  /** The buckets that a copy of the table has yet to send. */
  #copy: Iterator<Bucket, undefined> | undefined

  constructor(id: number, now: number) {
    this.id = id
    this.#sentAt = now
  }

  get sent(): number {
    return this.#sent
  }

  get acked(): number {
    return this.#acked
  }

  get received(): number {
    return this.#received
  }

  get waitingSince(): number {
    return this.#waitingSince
  }

  /** When to send an empty frame, which reveals a lost one. */
  get probeAt(): number {
    return this.#acked < this.#awaited ? this.#sentAt + RETRY : Number.POSITIVE_INFINITY
  }

  /** Whether the peer has acknowledged everything, including a whole copy. */
  get isIdle(): boolean {
    return this.#acked >= this.#awaited && this.#copy === undefined
  }

  /** Starts a copy of the table, or starts it again. */
  copy(buckets: Iterator<Bucket, undefined>): void {
    this.#copy = buckets
  }

  /** Returns false if a frame is missing. */
  accept({ seq, ack }: { seq: number; ack: number }, now: number): boolean {
    if ((seq !== 0 && seq !== this.#received + 1) || ack > this.#sent) return false
    if (seq !== 0) {
      this.#received = seq
      this.#owesAck = true
    }
    if (ack > this.#acked) {
      this.#acked = ack
      this.#waitingSince = ack < this.#awaited ? now : Number.POSITIVE_INFINITY
    }
    return true
  }

  /** The `seq` of a frame that must be sent now, or undefined. `hasItems` tells whether the caller has any queued. */
  next(hasItems: boolean, now: number): number | undefined {
    const hasContent = (hasItems && this.#sent - this.#acked < WINDOW) || this.#mayCopy(0)
    const isNumbered = hasContent || this.#sent === 0 || this.probeAt <= now
    if (isNumbered) {
      this.#sent++
      this.#sentAt = now
    }
    if (hasItems || this.#copy !== undefined || (isNumbered && this.#sent === 1)) {
      this.#awaited = this.#sent
      this.#waitingSince = Math.min(this.#waitingSince, now)
    }
    if (!isNumbered && !this.#owesAck) return undefined
    this.#owesAck = false
    return isNumbered ? this.#sent : 0
  }

  /** Whether the frame that `next` has just numbered may carry items. A probe beyond the window does not. */
  get hasRoom(): boolean {
    return this.#sent - this.#acked <= WINDOW
  }

  /** Fills the rest of that frame from the copy. Returns true if the copy ends with it. */
  fill(page: Page, buckets: Bucket[]): boolean {
    if (!this.#mayCopy(1)) return false
    while (page.hasRoom) {
      const bucket = this.#copy!.next().value
      if (bucket === undefined) {
        this.#copy = undefined
        return true
      }
      page.add(bucket[0])
      buckets.push(bucket)
    }
    return false
  }

  #mayCopy(numbered: number): boolean {
    return this.#copy !== undefined && this.#sent - numbered - this.#acked < COPY_WINDOW
  }
}
