import type { Urgency } from '../../../protocols/point-to-point/messages.ts'

interface Queue<T> {
  readonly length: number
  shift(): T | undefined
}

/** A three-level priority queue for one handler: critical, then high, then everything else. Each level is FIFO. */
export class UrgencyQueue<T, Q extends Queue<T>> {
  /** The queue of non-urgent items. */
  readonly usual: Q
  readonly #make: () => Q
  #critical: Q | undefined
  #high: Q | undefined

  /** `make` creates the urgent queues on demand. Most handlers never need them. */
  constructor(usual: Q, make: () => Q) {
    this.usual = usual
    this.#make = make
  }

  for(urgency: Urgency | undefined): Q {
    if (urgency === undefined) return this.usual
    return urgency === 'critical' ? (this.#critical ??= this.#make()) : (this.#high ??= this.#make())
  }

  get length(): number {
    return this.urgent + this.usual.length
  }

  /** The number of queued urgent items. */
  get urgent(): number {
    return (this.#critical?.length ?? 0) + (this.#high?.length ?? 0)
  }

  shift(): T | undefined {
    return this.#critical?.shift() ?? this.#high?.shift() ?? this.usual.shift()
  }

  *all(): Iterable<Q> {
    if (this.#critical !== undefined) yield this.#critical
    if (this.#high !== undefined) yield this.#high
    yield this.usual
  }
}
