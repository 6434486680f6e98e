import type { Urgency } from '../../../../protocols/point-to-point/messages.ts'

interface Queue<T> {
  readonly length: number
  shift(): T | undefined
}

/** A priority queue for one handler: critical, high, usual and then low. */
export class UrgencyQueue<T, Q extends Queue<T>> {
  /** The queue of items without an urgency. */
  readonly usual: Q
  readonly #make: () => Q
  #critical: Q | undefined
  #high: Q | undefined
  #low: Q | undefined

  /** `make` creates the other queues on demand. Most handlers never need them. */
  constructor(usual: Q, make: () => Q) {
    this.usual = usual
    this.#make = make
  }

  for(urgency: Urgency | undefined): Q {
    if (urgency === undefined) return this.usual
    if (urgency === 'low') return (this.#low ??= this.#make())
    return urgency === 'critical' ? (this.#critical ??= this.#make()) : (this.#high ??= this.#make())
  }

  get length(): number {
    return this.urgent + this.usual.length + this.low
  }

  /** The number of queued urgent items. */
  get urgent(): number {
    return (this.#critical?.length ?? 0) + (this.#high?.length ?? 0)
  }

  get low(): number {
    return this.#low?.length ?? 0
  }

  shift(): T | undefined {
    return this.#critical?.shift() ?? this.#high?.shift() ?? this.usual.shift() ?? this.#low?.shift()
  }

  *all(): Iterable<Q> {
    if (this.#critical !== undefined) yield this.#critical
    if (this.#high !== undefined) yield this.#high
    yield this.usual
    if (this.#low !== undefined) yield this.#low
  }
}
