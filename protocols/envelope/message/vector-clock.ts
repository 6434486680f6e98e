import { MeshError } from '../../errors.ts'

export type Comparison = 'before' | 'after' | 'equal' | 'concurrent'

/**
 * An immutable vector clock, which maps each producer to the number of its last known event. An absent producer counts
 * as 0, and zeros are never stored.
 *
 * Clocks form a lattice under `merge`, ordered by `compare` (Mattern 1988, "Virtual Time and Global States").
 *
 * @example
 * const mine = vectorClock().tick('a')
 * const yours = mine.tick('b')
 * mine.compare(yours)                        // 'before'
 * mine.tick('a').compare(yours)              // 'concurrent'
 * mine.tick('a').merge(yours).toRecord()     // { a: 2, b: 1 }
 */
export class VectorClock {
  readonly #counters: ReadonlyMap<string, number>

  /** Prefer `vectorClock`, which validates its input. */
  constructor(counters: ReadonlyMap<string, number>) {
    this.#counters = counters
  }

  /** The number of producers. */
  get size(): number {
    return this.#counters.size
  }

  get(producer: string): number {
    return this.#counters.get(producer) ?? 0
  }

  /** The clock after one more event of `producer`. Throws `ERR_LIMIT` past 2^53 - 1 events. */
  tick(producer: string): VectorClock {
    const next = this.get(producer) + 1
    if (!Number.isSafeInteger(next))
      throw new MeshError('ERR_LIMIT', `the counter of ${producer} has reached its maximum`)
    return new VectorClock(new Map(this.#counters).set(producer, next))
  }

  /** Returns the element-wise maximum of both clocks. */
  merge(other: VectorClock): VectorClock {
    if (this === other || other.size === 0) return this
    const counters = new Map(this.#counters)
    for (const [producer, counter] of other.#counters) {
      if (counter > this.get(producer)) counters.set(producer, counter)
    }
    return new VectorClock(counters)
  }

  /** Returns `'before'` if `other` includes all events of this clock and more, and `'after'` in the opposite case. */
  compare(other: VectorClock): Comparison {
    const less = !this.#covers(other)
    const more = !other.#covers(this)
    if (less) return more ? 'concurrent' : 'before'
    return more ? 'after' : 'equal'
  }

  #covers(other: VectorClock): boolean {
    for (const [producer, counter] of other.#counters) if (counter > this.get(producer)) return false
    return true
  }

  /**
   * Returns a clock with only the producers that `keep` accepts. Pruning can turn an `'after'` comparison into
   * `'before'` or `'concurrent'`, so prune only producers that no in-flight message refers to.
   */
  prune(keep: (producer: string, counter: number) => boolean): VectorClock {
    return new VectorClock(new Map([...this.#counters].filter(([producer, counter]) => keep(producer, counter))))
  }

  /** Returns the form used in a message's `causality.clock`. */
  toRecord(): Record<string, number> {
    return Object.fromEntries(this.#counters)
  }

  toJSON(): Record<string, number> {
    return this.toRecord()
  }
}

/** Creates a clock from a record, empty by default. Throws `ERR_INVALID_MESSAGE` for an invalid counter. */
export function vectorClock(record: Readonly<Record<string, number>> = {}): VectorClock {
  const counters = new Map<string, number>()
  for (const [producer, counter] of Object.entries(record)) {
    if (!Number.isSafeInteger(counter) || counter < 0) {
      throw new MeshError(
        'ERR_INVALID_MESSAGE',
        `the counter of ${producer} must be a non-negative integer, not ${counter}`,
        {
          details: { attribute: 'causality', producer }
        }
      )
    }
    if (counter > 0) counters.set(producer, counter)
  }
  return new VectorClock(counters)
}
