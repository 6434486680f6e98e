/** Allocates the sequence numbers by which one receiver detects duplicates. */

import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'

/** Numbers reserved per disk write. A crash leaves the rest of a reservation unused. */
export const BLOCK = 1_024

/**
 * A number held by an unsettled message or a replayable dead letter. `at` is the number. `slot` is -1 once it is
 * settled.
 */
export interface Claim extends Due {
  /** Allocated by an earlier process. */
  readonly restored: boolean
  /** How often this process has sent a message under the number. */
  transmissions: number
}

/** Settled entries tolerated before the array is compacted. */
const SLACK = 1_024

/**
 * Hi/lo allocator. Numbers increase and are never reused, even after a restart, because an upper bound is stored before
 * any number below it is sent. Kafka's KIP-98 starts a new producer epoch instead.
 *
 * Invariants: `floor` never decreases or exceeds a number in use, and `confirmed <= reserved`. Numbers from `confirmed`
 * upwards must not be sent.
 */
export class SequenceAllocator {
  /** Claims of earlier processes, which are restored in any order. */
  readonly #restored = new DeadlineHeap<Claim>()
  /** This process's claims in order, which is also how most settle. `#first` indexes the oldest open one. */
  #taken: (Claim | undefined)[] = []
  #first = 0
  /** Settled claims after `#first`. */
  #holes = 0
  #next: number
  #reserved: number
  #confirmed: number

  /** `bound` is the stored reservation, or 1 if there is none. `first`, the first number to assign, is not below it. */
  constructor(bound = 1, first = bound) {
    this.#reserved = this.#confirmed = bound
    this.#next = first
  }

  /** The latest bound that was handed out for writing. */
  get reserved(): number {
    return this.#reserved
  }

  /** Skips past every reservation, so that the next number cannot leave before another write. Returns that number. */
  skip(): number {
    this.#next += 2 * BLOCK
    return this.#next
  }

  /** Every lower number is permanently settled. */
  get floor(): number {
    return Math.min(this.#restored.next, this.#taken[this.#first]?.at ?? this.#next)
  }

  /** Numbers in use. */
  get size(): number {
    return this.#restored.size + this.#taken.length - this.#first - this.#holes
  }

  take(): Claim {
    const claim = { at: this.#next++, slot: 0, restored: false, transmissions: 0 }
    this.#taken.push(claim)
    return claim
  }

  /** Holds a number of an earlier process. It must not be below a floor that was already sent. */
  restore(number: number): Claim {
    const claim = { at: number, slot: -1, restored: true, transmissions: 0 }
    this.#restored.add(claim)
    return claim
  }

  /** Releases a number. Safe to call twice. */
  settle(claim: Claim): void {
    if (claim.slot < 0) return
    if (claim.restored) {
      this.#restored.remove(claim)
      return
    }
    claim.slot = -1
    if (claim !== this.#taken[this.#first]) this.#holes++
    else this.#advance()
    if (this.#first > SLACK || this.#holes > SLACK + this.size) this.#compact()
  }

  /** Whether the number's reservation is on disk, so that it may be sent. */
  maySend(claim: Claim): boolean {
    return claim.at < this.#confirmed
  }

  /**
   * Returns a new bound once less than half a block is left. Write it before or with the record that uses the number,
   * then call `confirm` or `failed`.
   */
  reserve(): number | undefined {
    if (this.#next + BLOCK / 2 <= this.#reserved) return undefined
    this.#reserved = Math.max(this.#reserved, this.#next) + BLOCK
    return this.#reserved
  }

  confirm(bound: number): void {
    this.#confirmed = Math.max(this.#confirmed, bound)
    this.#reserved = Math.max(this.#reserved, this.#confirmed)
  }

  /** The write failed, so `reserve` must return a bound again. */
  failed(): void {
    this.#reserved = this.#confirmed
  }

  /** Moves `#first` past the settled claims. */
  #advance(): void {
    const taken = this.#taken
    taken[this.#first++] = undefined
    while (this.#first < taken.length && taken[this.#first]!.slot < 0) {
      taken[this.#first++] = undefined
      this.#holes--
    }
  }

  /** Compacts the array, because a dead letter can stay open while millions of later claims settle. */
  #compact(): void {
    this.#taken = this.#taken.filter((claim) => claim !== undefined && claim.slot >= 0)
    this.#first = 0
    this.#holes = 0
  }
}
