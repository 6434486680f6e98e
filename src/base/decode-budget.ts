/** Bounds the memory that decoded data from outside the node takes. */

import { getHeapStatistics } from 'node:v8'
import type { DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../protocols/errors.ts'

const MIB = 2 ** 20
/** The most that V8's default young generation adds to the heap limit. It cannot hold long-lived data. */
const YOUNG_GENERATION_BYTES = 192 * MIB
/** A request is held up to four times: decoded, copied for its handler, validated and echoed. */
const HEAP_SHARE = 1 / 8
/** Enough for a list of a million numbers. */
const MIN_DEFAULT_BYTES = 16 * MIB
/** Requests in flight may together take this many times the default limit of one. */
const IN_FLIGHT_FACTOR = 2

/** The default of `limits.decodedBytes`: an eighth of the old generation, in whole MiB. */
export function defaultDecodedBytes(heapLimit: number = getHeapStatistics().heap_size_limit): number {
  return Math.max(MIN_DEFAULT_BYTES, Math.floor(((heapLimit - YOUNG_GENERATION_BYTES) * HEAP_SHARE) / MIB) * MIB)
}

/** The most decoded data that the heap can bear, in one request or in several: a quarter of the old generation. */
export function maxDecodedBytes(heapLimit?: number): number {
  return IN_FLIGHT_FACTOR * defaultDecodedBytes(heapLimit)
}

/** The value of `--max-old-space-size` that bears this much decoded data. */
export function heapMiBFor(decodedBytes: number): number {
  // V8 may choose a smaller young generation than the one that is subtracted, so this adds it in full.
  return Math.ceil(decodedBytes / IN_FLIGHT_FACTOR / MIB) / HEAP_SHARE + YOUNG_GENERATION_BYTES / MIB
}

/** Says what to change if the heap cannot bear this value of `limits.decodedBytes`. */
export function heapProblem(decodedBytes: number, heapLimit?: number): string | undefined {
  const max = maxDecodedBytes(heapLimit)
  if (decodedBytes <= max) return undefined
  return (
    `limits.decodedBytes is ${Math.ceil(decodedBytes / MIB)} MiB, but the heap can bear only ${max / MIB} MiB. ` +
    `Lower the limit, or raise the heap with NODE_OPTIONS=--max-old-space-size=${heapMiBFor(decodedBytes)}.`
  )
}

/**
 * A node's limit on one decoded value, and the account of the requests in flight. Used as a `DecodeLimit`, it limits
 * only the one value. Data that is too short to be scanned is not accounted.
 */
export class DecodeBudget implements DecodeLimit {
  readonly decodedBytes: number
  /** The most that the requests in flight may take together, in bytes. */
  readonly capacity: number
  #held = 0

  constructor(decodedBytes: number) {
    this.decodedBytes = decodedBytes
    // The heap decides how much may be in flight, whatever the limit on one value.
    this.capacity = Math.max(decodedBytes, maxDecodedBytes())
  }

  /** Throws `ERR_OVERLOADED` if the requests in flight leave no room. */
  hold(size: number): void {
    if (this.#held + size > this.capacity) {
      throw new MeshError(
        'ERR_OVERLOADED',
        `The decoded data of the requests in flight already takes ${this.#held} of ${this.capacity} bytes. ` +
          'Retry later, or raise the heap of the receiver (--max-old-space-size).'
      )
    }
    this.#held += size
  }

  release(size: number): void {
    this.#held -= size
  }
}

/** One request's share of the budget. It must be released when the request ends. */
export class DecodeReservation implements DecodeLimit {
  readonly decodedBytes: number
  readonly #budget: DecodeBudget
  #size = 0
  #isReleased = false

  constructor(budget: DecodeBudget) {
    this.#budget = budget
    this.decodedBytes = budget.decodedBytes
  }

  reserve(size: number): void {
    if (this.#isReleased) return
    this.#budget.hold(size)
    this.#size += size
  }

  release(): void {
    if (!this.#isReleased) this.#budget.release(this.#size)
    this.#isReleased = true
  }
}
