/** Keeps sequence numbers safe after a sender's data folder is restored or cloned. */

import type { Random } from '../../base/core/machine.ts'

/** Sequence numbers per millisecond of a store's age. No sender uses them faster. */
const NUMBERS_PER_MS = 1_024
/** Leaves half of the safe integers available if the clock is centuries ahead. */
const MAX_CLOCK_POSITION = 2 ** 52
/** 64 ms' worth: separates processes that start at the same wall-clock time without reordering others. */
const CLOCK_JITTER = 2 ** 16
const RANDOM_SKIP = 2 ** 24
/** Consecutive epoch changes without an acknowledgement. The last one advances the epoch by over a century. */
const MAX_RESETS = 12

/**
 * The first sequence number of a process that opens an existing store. The store may be an old copy, so numbers above
 * the stored `bound` may have been used. The store's `age` in ms gives a position beyond them. A random
 * skip makes it unlikely that two processes started from one copy use the same numbers.
 */
export function firstNumber(bound: number, age: number, random: Random): number {
  const position = Math.min(age * NUMBERS_PER_MS, MAX_CLOCK_POSITION)
  if (position > bound) return position + Math.floor(random() * CLOCK_JITTER)
  return bound + 1 + Math.floor(random() * RANDOM_SKIP)
}

/** Numbers that one process assigned in one epoch. `end` is exclusive and was never assigned. */
type Run = [start: number, end: number]

export interface StoredHistory {
  epoch: number
  epochStart: number
  unverified: Run[]
}

/**
 * Tracks which sequence numbers for one receiver may collide with those used by another copy of the store. A run of
 * numbers is verified once the receiver has accepted one of them as new. After a collision, later numbers belong to a
 * higher epoch, which makes the receiver forget the other copy's numbers.
 */
export class SequenceHistory {
  readonly #baseEpoch: number
  #epoch: number
  #epochStart: number
  /** Finished runs only. */
  #unverified: Run[]
  #runStart: number
  #verified: boolean
  /** Acknowledgements of lower numbers do not verify the current run. */
  #verifiableFrom = 0
  #resets = 0

  /** A run that starts at 1 belongs to a new store, which has no other copies yet. */
  constructor(baseEpoch: number, runStart: number, stored?: StoredHistory) {
    this.#baseEpoch = baseEpoch
    this.#epoch = Math.max(baseEpoch, stored?.epoch ?? 0)
    this.#epochStart = stored?.epochStart ?? 0
    this.#unverified = stored?.unverified ?? []
    this.#runStart = runStart
    this.#verified = runStart === 1
  }

  epochOf(number: number): number {
    return this.isSuperseded(number) ? this.#baseEpoch : this.#epoch
  }

  /** Whether the number was assigned before the latest epoch change. */
  isSuperseded(number: number): boolean {
    return number < this.#epochStart
  }

  /** The end of the finished, unverified run that contains the number, if there is one. */
  unverifiedEnd(number: number): number | undefined {
    return this.#unverified.find(([start, end]) => start <= number && number < end)?.[1]
  }

  /** Records that the receiver accepted the number as new. Returns whether the stored history is now outdated. */
  verify(number: number): boolean {
    if (number >= this.#runStart) {
      if (this.#verified || number < this.#verifiableFrom) return false
      this.#verified = true
      this.#resets = 0
      return true
    }
    const end = this.unverifiedEnd(number)
    if (end === undefined || this.isSuperseded(number)) return false
    this.#unverified = this.#unverified.filter((run) => run[1] !== end)
    return true
  }

  /** Another copy may have sent meanwhile. The current run is unverified until a number from `next` on is accepted. */
  distrust(next: number): void {
    this.#verified = false
    this.#verifiableFrom = next
  }

  /** False after too many consecutive epochs were refused, because another reset would not help. */
  get mayReset(): boolean {
    return this.#resets < MAX_RESETS
  }

  /** Starts a higher epoch at the number `start`. The receiver's epoch is unknown, so the step grows with each try. */
  reset(start: number, now: number, random: Random): void {
    const step = Math.ceil(500 * 8 ** this.#resets++ * (1 + random()))
    this.#epoch = Math.max(now, this.#epoch + step)
    this.#unverified.push([this.#runStart, start - 1])
    this.#epochStart = this.#runStart = start
    this.#verified = false
  }

  /** What to store while only numbers from `floor` to below `bound` can be in use. Undefined if nothing is needed. */
  toStored(floor: number, bound: number): StoredHistory | undefined {
    this.#unverified = this.#unverified.filter(([, end]) => end > floor)
    const unverified = [...this.#unverified]
    if (!this.#verified && bound > this.#runStart) unverified.push([this.#runStart, bound])
    if (unverified.length === 0 && this.#epochStart === 0) return undefined
    return { epoch: this.#epoch, epochStart: this.#epochStart, unverified }
  }
}
