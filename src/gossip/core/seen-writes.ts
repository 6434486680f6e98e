/** A set of write numbers, stored as ranges. */

import { MAX_GAPS } from '../../../protocols/gossip/constants.ts'
import { RangeSet } from '../../base/core/collections/range-set.ts'

/** The buffer is merged once it exceeds a fixed number of ranges plus a fraction of the main set. */
const MIN_BUFFERED_RANGES = 512
const BUFFER_DIVISOR = 16

/**
 * The write numbers seen from one writer. Fetching a large map creates tens of thousands of gaps, which makes each
 * insertion expensive. New numbers therefore go into a small buffer that is merged in one pass.
 */
export class SeenWrites {
  #all = new RangeSet()
  #buffer = new RangeSet()

  has(number: number): boolean {
    return this.#buffer.has(number) || this.#all.has(number)
  }

  /** The highest number, or 0. */
  get last(): number {
    return Math.max(this.#buffer.bounds.at(-1) ?? 0, this.#all.bounds.at(-1) ?? 0)
  }

  /** Flattened `[first, last]` pairs. The array is immutable and keeps its identity until the set changes. */
  get bounds(): readonly number[] {
    if (this.#buffer.count > 0) this.cover([])
    return this.#all.bounds
  }

  add(number: number): void {
    this.#buffer.add(number)
    if (this.#buffer.count > MIN_BUFFERED_RANGES + this.#all.count / BUFFER_DIVISOR) this.cover([])
  }

  /** Adds the given ranges. */
  cover(ranges: readonly number[]): void {
    const merged = union(union(this.#all.bounds, this.#buffer.bounds), ranges)
    // Only a peer that invents numbers can cause this many gaps.
    const surplus = merged.length - 2 * MAX_GAPS
    if (surplus > 0) merged.splice(1, surplus)
    const { bounds } = this.#all
    const isSame = merged.length === bounds.length && merged.every((bound, i) => bound === bounds[i])
    if (!isSame) this.#all = new RangeSet(merged)
    this.#buffer = new RangeSet()
  }
}

function union(a: readonly number[], b: readonly number[]): number[] {
  if (a.length === 0 || b.length === 0) return [...a, ...b]
  const merged: number[] = []
  let [i, j] = [0, 0]
  let first = Math.min(a[0]!, b[0]!)
  let last = first
  while (i < a.length || j < b.length) {
    const isFromA = j >= b.length || (i < a.length && a[i]! <= b[j]!)
    const next = isFromA ? a[i]! : b[j]!
    const end = isFromA ? a[i + 1]! : b[j + 1]!
    if (isFromA) i += 2
    else j += 2
    if (next > last + 1) {
      merged.push(first, last)
      first = next
    }
    if (end > last) last = end
  }
  merged.push(first, last)
  return merged
}
