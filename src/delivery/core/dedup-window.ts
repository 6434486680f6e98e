/** The receiver's duplicate detection for one sender, based on epochs and sequence numbers. */

import { type HasId, IdTable } from '../../base/core/collections/id-table.ts'
import { RangeSet } from '../../base/core/collections/range-set.ts'

/** A message's position in its sender's sequence. See `protocols/point-to-point`. */
export interface DedupStatus extends HasId {
  readonly epoch: number
  readonly floor: number
}

/** A delivery in progress. */
export interface DedupEntry extends HasId {
  readonly epoch: number
}

/**
 * - `new`: not handled yet. The caller must call `start`.
 * - `under-way`: a copy is being handled, or its record is being written.
 * - `done`: handled and recorded.
 * - `fenced`: from an epoch that the sender has replaced.
 * - `full`: the limit on ranges is reached.
 */
export type Verdict = 'new' | 'under-way' | 'done' | 'fenced' | 'full'

/**
 * Maximum ranges per sender, which limits the record to about 100 KB. Each unsettled number between handled ones, such
 * as a dead letter, adds a range. The number at the floor is always accepted, so gaps can close.
 */
export const MAX_RANGES = 16_384

/**
 * An Idempotent Receiver (Hohpe and Woolf, "Enterprise Integration Patterns", 2003) with Kafka-style producer epochs.
 * It forgets by the sender's watermark, not by time, so its size depends only on what the sender has not settled.
 *
 * Invariants:
 * - Numbers below `floor` are settled at the sender and are never handled again.
 * - A number enters `done` when its write is submitted, and leaves it if that write fails.
 * - A delivery in progress is never reported as done, even if it is in `done`.
 */
export class DedupWindow<T extends DedupEntry> {
  #epoch: number
  #floor: number
  readonly #done: RangeSet
  readonly #entropy: number
  #inProgress: IdTable<T>

  /** `entropy` keys the hash table. `bounds` holds the handled ranges. */
  constructor(entropy: number, epoch = 0, floor = 1, bounds: number[] = []) {
    this.#entropy = entropy
    this.#epoch = epoch
    this.#floor = floor
    this.#done = new RangeSet(bounds)
    this.#done.dropBelow(floor)
    this.#inProgress = new IdTable(entropy)
  }

  get epoch(): number {
    return this.#epoch
  }

  get floor(): number {
    return this.#floor
  }

  /** The handled numbers at or above the floor, as first and last pairs. */
  get bounds(): readonly number[] {
    return this.#done.bounds
  }

  /** Deliveries in progress in the current epoch. */
  get open(): number {
    return this.#inProgress.size
  }

  /** Classifies an arriving message, and adopts its epoch and floor if they are newer. */
  begin({ epoch, number, floor }: DedupStatus): Verdict {
    if (epoch < this.#epoch) return 'fenced'
    if (epoch > this.#epoch) this.#startEpoch(epoch)
    if (floor > this.#floor) {
      this.#floor = floor
      this.#done.dropBelow(floor)
    }
    if (this.#inProgress.size > 0 && this.#inProgress.get(number) !== undefined) return 'under-way'
    if (number < this.#floor || this.#done.has(number)) return 'done'
    return this.#done.count >= MAX_RANGES && number !== this.#floor ? 'full' : 'new'
  }

  /** The copy that is being handled, if any. */
  inFlight(number: number): T | undefined {
    return this.#inProgress.get(number)
  }

  /** Call after `begin` returned `new`. */
  start(delivery: T): void {
    this.#inProgress.add(delivery)
  }

  /** Call when the delivery's record is submitted to the store. */
  done(delivery: T): void {
    if (delivery.epoch === this.#epoch && delivery.number >= this.#floor) this.#done.add(delivery.number)
  }

  /** Reverts `done` after a failed write. */
  undone(delivery: T): void {
    if (delivery.epoch === this.#epoch) this.#done.delete(delivery.number)
  }

  /** Call once the delivery is recorded or rejected. */
  end(delivery: T): void {
    if (delivery.epoch === this.#epoch) this.#inProgress.delete(delivery.number)
  }

  /** A new epoch has unrelated numbers, for example because the sender lost its store. */
  #startEpoch(epoch: number): void {
    this.#epoch = epoch
    this.#floor = 1
    this.#done.clear()
    this.#inProgress = new IdTable(this.#entropy)
  }
}
