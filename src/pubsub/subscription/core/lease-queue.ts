/** The message queue of an at-least-once subscription. */

import { type QueueLimits, Watermarks } from '../../../base/core/flow/watermarks.ts'

/** An unacknowledged item. */
export interface Lease<T> {
  readonly item: T
  readonly bytes: number
  readonly serial: number
  /** The number of times it has been delivered. */
  attempts: number
}

/** Items that are built only when they are leased, so that a long queue does not burden the garbage collector. */
export interface Series<T> {
  readonly length: number
  /** The sum of the items' sizes. */
  readonly bytes: number
  leaseOf(index: number, serial: number): Lease<T>
}

/** A series in the queue. The items before `next` have been leased. */
interface OpenSeries<T> {
  readonly series: Series<T>
  readonly serial: number
  next: number
}

/**
 * Queue whose items use capacity until they are acknowledged. A returned item is redelivered before any later one. The
 * queue never drops items, so its source must pause while `pressed` is true.
 */
export class LeaseQueue<T> {
  readonly #marks: Watermarks
  #waiting: (Lease<T> | OpenSeries<T>)[] = []
  #head = 0
  /** Sorted by serial. */
  #returned: Lease<T>[] = []
  #serial = 0

  constructor(limits: QueueLimits) {
    this.#marks = new Watermarks(limits)
  }

  /** Counts both waiting and leased items. */
  get length(): number {
    return this.#marks.messages
  }

  get bytes(): number {
    return this.#marks.bytes
  }

  /** True from the high watermark (in messages, or the same fraction of bytes) until the low watermark. */
  get pressed(): boolean {
    return this.#marks.pressed
  }

  /** See `Watermarks.relax`. */
  relax(): void {
    this.#marks.relax()
  }

  /** The items that are not leased. */
  *unleased(): Iterable<T> {
    for (const one of [...this.#returned, ...this.#waiting.slice(this.#head)]) {
      if ('item' in one) yield one.item
      else for (let i = one.next; i < one.series.length; i++) yield one.series.leaseOf(i, 0).item
    }
  }

  push(item: T, bytes: number): void {
    this.#waiting.push({ item, bytes, serial: ++this.#serial, attempts: 0 })
    this.#marks.add(bytes)
  }

  pushSeries(series: Series<T>): void {
    this.#waiting.push({ series, serial: this.#serial + 1, next: 0 })
    this.#serial += series.length
    this.#marks.add(series.bytes, series.length)
  }

  lease(): Lease<T> | undefined {
    const lease = this.#returned.length > 0 ? this.#returned.shift() : this.#first()
    if (lease !== undefined) lease.attempts++
    return lease
  }

  #first(): Lease<T> | undefined {
    const first = this.#waiting[this.#head]
    if (first === undefined) return undefined
    const lease = 'item' in first ? first : first.series.leaseOf(first.next, first.serial + first.next++)
    if ('series' in first && first.next < first.series.length) return lease
    this.#head++
    // Compacting only when half is consumed keeps the amortised cost constant.
    if (this.#head * 2 >= this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#head)
      this.#head = 0
    }
    return lease
  }

  acknowledge({ bytes }: Lease<T>): void {
    this.#marks.remove(bytes)
  }

  /** Frees the item's capacity until `putBack`, without counting the delivery attempt. */
  setAside(lease: Lease<T>): void {
    lease.attempts--
    this.#marks.remove(lease.bytes)
  }

  putBack(lease: Lease<T>): void {
    this.#marks.add(lease.bytes)
    this.giveBack(lease)
  }

  /** Queues a leased item for redelivery. */
  giveBack(lease: Lease<T>): void {
    const at = this.#returned.findIndex(({ serial }) => serial > lease.serial)
    this.#returned.splice(at < 0 ? this.#returned.length : at, 0, lease)
  }

  clear(): void {
    this.#waiting = []
    this.#returned = []
    this.#head = 0
    this.#marks.clear()
  }
}
