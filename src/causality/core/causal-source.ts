import type { DeliveryPath } from '../../../protocols/causality/constants.ts'
import type { Dependency, HeardDependency } from '../../../protocols/causality/messages.ts'
import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'

/**
 * Receiver-side causal state for one producer, epoch and delivery path. Every message up to `passed` was delivered or
 * will never arrive.
 */
export class CausalSource {
  readonly peer: string
  readonly epoch: number
  readonly way: DeliveryPath
  passed = 0
  /** The number of the last delivered message. Unlike `passed`, it ignores fills. */
  delivered = 0
  /** When a broadcast last arrived in order, in monotonic ms. */
  arrivedAt = Number.NEGATIVE_INFINITY
  /** How long that broadcast had been awaited, in ms. */
  pace = 0
  /** A gap has been reported for the messages up to this number. */
  reported = 0
  /** When the other producer's message that the latest broadcast followed was delivered, in monotonic ms. */
  followedAt = Number.NEGATIVE_INFINITY
  /** When the last check for late broadcasts ended, in monotonic ms. */
  checkedAt = Number.NEGATIVE_INFINITY
  /** The estimated lead of the producer's wall clock over this host's monotonic clock. Each broadcast defines it. */
  clockLead: number | undefined
  /** Waiters on this source, ordered by the sequence number that they need. */
  readonly waiting = new DeadlineHeap<Waiting>()
  /** This source's held messages. */
  readonly held = new Set<Held>()
  /** The highest number ever held. While it exceeds `passed`, that message is still held. */
  highest = 0
  /** When the current stall began, in monotonic ms. */
  stalled = 0
  /** When the producer was last unreachable during a stall, in monotonic ms. */
  awayAt = Number.NEGATIVE_INFINITY
  /** When the producer last reported that a message is still coming, in monotonic ms. */
  promisedAt = Number.NEGATIVE_INFINITY
  /** When missing messages were last requested, and how often since the last progress. */
  askedAt = Number.NEGATIVE_INFINITY
  asked = 0
  /**
   * The producer has restarted or departed. Only its held messages are still awaited, and cached references are
   * invalid.
   */
  ended = false
  /** The messages held when the source ended, in order. Those before `#left` have been delivered. */
  #ending: readonly Held[] = []
  #left = 0

  constructor(peer: string, epoch: number, way: DeliveryPath) {
    this.peer = peer
    this.epoch = epoch
    this.way = way
  }

  noteBroadcast(now: number): void {
    this.pace = this.waiting.size > 0 ? now - this.stalled : 0
    this.arrivedAt = now
  }

  hold(held: Held): void {
    this.held.add(held)
    this.highest = Math.max(this.highest, held.number)
  }

  /** Ends the source. Its held messages keep their order, and their dependants still wait for them. */
  end(): void {
    this.ended = true
    this.#ending = [...this.held].sort((a, b) => a.number - b.number)
  }

  /** Sequence numbers up to this one no longer block anything. */
  get reached(): number {
    if (!this.ended) return this.passed
    while (this.#left < this.#ending.length && !this.held.has(this.#ending[this.#left]!)) this.#left++
    const next = this.#ending[this.#left]
    return next === undefined ? Number.POSITIVE_INFINITY : Math.max(this.passed, next.number - 1)
  }

  /** The first held message, if it is among the awaited ones. Skipping it would let its successors overtake it. */
  get awaitedHeld(): Held | undefined {
    let first: Held | undefined
    for (const held of this.held) if (first === undefined || held.number < first.number) first = held
    return first !== undefined && first.number <= this.waiting.next ? first : undefined
  }

  /** The closest lower sequence number that is or was held. */
  before(number: number): number {
    // The common case, because each path delivers in order.
    if (number > this.highest) return this.highest
    let last = 0
    for (const held of this.held) if (held.number < number) last = Math.max(last, held.number)
    return last
  }
}

/** A sequence number that a source must reach. */
export interface Need {
  readonly source: CausalSource
  readonly number: number
}

/** A waiter. `at` is the sequence number that it currently needs, and `slot` its index in that source's heap. */
export interface Waiting extends Due {
  readonly needs: readonly Need[]
  readonly what: Held | Asker | Void
}

/** A held message. */
export interface Held {
  readonly kind: 'message'
  readonly item: unknown
  readonly bytes: number
  /** The fraction of the message that does not count towards the buffer's limits. */
  readonly exempt: number
  readonly source: CausalSource
  readonly number: number
  readonly previous: number
  /** See `PublicationSource`. */
  readonly timestamp: number | undefined
  /** Its waiter, and the source in whose heap that is. */
  blocked: { readonly waiting: Waiting; readonly by: CausalSource } | undefined
  /** Its dependencies as received. */
  readonly dependencies: readonly (Dependency & Pick<HeardDependency, 'role'>)[]
}

/** A pending confirmation request. */
export interface Asker {
  readonly kind: 'asker'
  readonly peer: string
  readonly source: CausalSource
  readonly number: number
}

/** A placeholder for messages that will never arrive. */
export interface Void {
  readonly kind: 'void'
  readonly source: CausalSource
  readonly number: number
}
