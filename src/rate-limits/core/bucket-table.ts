/** The token buckets of one rate limit, as one number per key. */

import type { Bucket, Quota } from '../../../protocols/rate-limits/messages.ts'
import { sizeOf } from './quotas.ts'

/** Tolerance for floating-point error, in tokens. */
export const ROUNDING = 1e-6
/** Buckets examined for each new key. More than one, so that full buckets go faster than new ones come. */
const SWEEP_STEPS = 3

/**
 * Token buckets in the form of the generic cell rate algorithm. A key's mark is the cumulative inflow at which its bucket
 * is full again, so one addition refills all buckets. Marks only grow, so two tables merge by taking the larger mark.
 *
 * A bucket always stands for the whole limit. Nodes that hold a `share` of it pay `1 / share` for a token, so a share
 * can shrink and grow without any effect on the keys that were not used meanwhile.
 *
 * Invariant: a key is deleted only when its bucket is as full as that of an unused key.
 */
export class BucketTable {
  readonly #marks = new Map<string, number>()
  readonly #maxKeys: number
  #quota: Quota
  /** The mark of the keys that have none of their own. */
  #rest = 0
  #inflow = 0
  #now: number
  #sweep: Iterator<[string, number]> | undefined
  #isRestored = false
  /** Whether the table holds the limit's history, because this node has founded the limit or has a full copy. */
  isInformed = false
  /** The keys that have lost tokens since another node's disk had all the buckets. Undefined stands for all keys. */
  unstored: Set<string> | undefined
  /** If the driver sets it, it collects the keys whose buckets have lost tokens. */
  changed: Set<string> | undefined

  constructor(quota: Quota, maxKeys: number, now: number) {
    this.#quota = quota
    this.#maxKeys = maxKeys
    this.#now = now
  }

  get size(): number {
    return this.#marks.size
  }

  get quota(): Quota {
    return this.#quota
  }

  /** Whether the table is informed, or has been restored from the disk. */
  get hasHistory(): boolean {
    return this.isInformed || this.#isRestored
  }

  /** The tokens that the bucket of an unused key lacks. */
  get rest(): number {
    return Math.max(0, this.#rest - this.#inflow)
  }

  /** `now` must not decrease. */
  advance(now: number): void {
    this.#inflow += (this.#quota.refillRate * (now - this.#now)) / 1_000
    this.#now = now
  }

  /** Begins the limit's history, or continues the stored one. The buckets of a new limit lack their burst. */
  found(): void {
    if (!this.#isRestored) this.mergeRest(this.#quota.burst)
    this.isInformed = true
  }

  /** Each key keeps what it has used, up to a whole bucket of a lower quota. */
  redefine(quota: Quota): void {
    const isSmaller = sizeOf(quota) < sizeOf(this.#quota)
    this.#quota = quota
    if (!isSmaller) return
    const empty = this.#inflow + sizeOf(quota)
    this.#rest = Math.min(this.#rest, this.#inflow + quota.burst)
    for (const [key, mark] of this.#marks) if (mark > empty) this.#marks.set(key, empty)
  }

  /** The tokens that the key's bucket lacks. */
  used(key: string): number {
    return Math.max(0, Math.max(this.#marks.get(key) ?? 0, this.#rest) - this.#inflow)
  }

  /** The largest request that `share` can cover. A full bucket gives one token at any share, and goes into debt. */
  reach(share: number): number {
    return Math.max(1, Math.floor(share * sizeOf(this.#quota) + ROUNDING))
  }

  /** The whole tokens that `share` can take now. */
  available(key: string, share: number): number {
    const used = this.used(key)
    if (used < ROUNDING) return this.reach(share)
    return Math.max(0, Math.floor(share * (sizeOf(this.#quota) - used) + ROUNDING))
  }

  /** The time in ms until `share` can take `tokens`, which must be within its reach. */
  wait(key: string, tokens: number, share: number): number {
    const spare = Math.max(0, sizeOf(this.#quota) - tokens / share)
    return (Math.max(0, this.used(key) - spare) / this.#quota.refillRate) * 1_000
  }

  /** Whether the key has a bucket or may get one. */
  admits(key: string): boolean {
    if (this.#marks.size < this.#maxKeys || this.#marks.has(key)) return true
    this.#evict()
    return this.#marks.size < this.#maxKeys
  }

  take(key: string, tokens: number, share: number): void {
    this.#set(key, this.#inflow + this.used(key) + tokens / share)
    this.unstored?.add(key)
  }

  /** Adds what another table knows, with at most `most` used tokens per key. Returns true if that changed a bucket. */
  merge(buckets: readonly Bucket[], most: number): boolean {
    let isChanged = false
    for (const [key, given] of buckets) {
      const used = Math.min(given, most)
      const added = used - this.used(key)
      if (added <= ROUNDING) continue
      // A debit takes at least one token. A small difference is only the refill during the copy's transfer.
      if (added >= 0.5) this.unstored?.add(key)
      this.#set(key, this.#inflow + used)
      isChanged = true
    }
    return isChanged
  }

  mergeRest(used: number): void {
    this.#rest = Math.max(this.#rest, this.#inflow + Math.min(used, this.#quota.burst))
  }

  /** Merges buckets that have been refilling for `age` ms. */
  restore(buckets: readonly Bucket[], rest: number, age: number): void {
    const refilled = (this.#quota.refillRate * age) / 1_000
    const size = sizeOf(this.#quota)
    this.merge(
      buckets.map(([key, used]) => [key, Math.min(used, size) - refilled]),
      size
    )
    this.mergeRest(rest - refilled)
    this.#isRestored = true
  }

  /** Yields each bucket as it is at that moment, including those of keys that are added meanwhile. */
  *buckets(): Generator<Bucket, undefined> {
    for (const [key, mark] of this.#marks) if (mark > this.#inflow) yield [key, mark - this.#inflow]
  }

  #set(key: string, mark: number): void {
    const { size } = this.#marks
    this.#marks.set(key, mark)
    this.changed?.add(key)
    if (this.#marks.size > size) this.#evict()
  }

  #evict(): void {
    const full = Math.max(this.#inflow, this.#rest)
    for (let step = 0; step < SWEEP_STEPS; step++) {
      this.#sweep ??= this.#marks.entries()
      const next = this.#sweep.next()
      if (next.done) this.#sweep = undefined
      else if (next.value[1] <= full) {
        this.#marks.delete(next.value[0])
        this.unstored?.delete(next.value[0])
      }
    }
  }
}
