/** Hold-back queue that delivers point-to-point messages in total order. */

import { DeadlineHeap, type Due } from '../../../base/core/collections/deadline-heap.ts'

/** An item with a position in a sequence. */
export interface SequencedItem {
  /** The name of the sequence. Sequences are independent. */
  readonly sequence: string
  /** A unique number from 1, assigned by a consensus group. */
  readonly number: number
  /** The sender knows that all numbers up to this one are settled on some node. It is below `number`. */
  readonly settled: number
}

export type HoldBackEffect<T extends SequencedItem> =
  /** The item is next. The driver reports its outcome with `ended`. */
  | { readonly kind: 'deliver'; readonly item: T }
  /**
   * `'void'`: the number was skipped, so the sender needs a new one. `'full'`: the queue is full or holds a duplicate.
   */
  | { readonly kind: 'refuse'; readonly item: T; readonly reason: 'void' | 'full' }
  /** These numbers timed out and will be refused from now on. */
  | { readonly kind: 'void'; readonly sequence: string; readonly from: number; readonly to: number }

export interface HoldBackSink<T extends SequencedItem> {
  push(effect: HoldBackEffect<T>): void
}

export interface HoldBackLimits {
  /** How long to wait for a missing number while a later one is held, in ms. */
  gapTimeout: number
  /** Maximum held messages across all sequences. */
  waiting: number
  /** Maximum tracked sequences. The least recently used idle one is evicted. */
  sequences: number
}

/** Time between checks of a gap that waits for an arriving message. */
const RECHECK_MS = 250

/** The state of one sequence. All numbers below `next` are settled or void. */
class SequenceQueue<T extends SequencedItem> implements Due {
  readonly name: string
  next: number
  /** The number being handled, or 0. */
  running = 0
  /** Sorted by number, with none below `next`. */
  readonly held: T[] = []
  advancing = false
  /** When the current gap first timed out or will do so. */
  timeoutAt = 0
  at = 0
  slot = -1

  constructor(name: string, next: number) {
    this.name = name
    this.next = next
  }
}

/**
 * Delivers number n once n - 1 is settled (Birman, Schiper and Stephenson, "Lightweight Causal and Atomic Group
 * Multicast", 1991). A number may never arrive because its sender died or chose another host. After a timeout it
 * becomes void; if it arrives later, its sender must get a new one.
 *
 * An unknown sequence starts after the first message's `settled`. This is safe because a host acknowledges m only after
 * all numbers below m are settled.
 *
 * Invariants: each sequence has at most one running handler. Numbers are delivered in increasing order, apart from
 * retries of the current one. A void number is never delivered. The gap timer runs exactly while messages are held and
 * no handler runs.
 */
export class HoldBack<T extends SequencedItem> {
  readonly #limits: HoldBackLimits
  readonly #queues = new Map<string, SequenceQueue<T>>()
  readonly #deadlines = new DeadlineHeap<SequenceQueue<T>>()
  #waiting = 0

  constructor(limits: HoldBackLimits) {
    this.#limits = limits
  }

  /** The number of held messages. */
  get waiting(): number {
    return this.#waiting
  }

  /** When `tick` is next due, in monotonic ms, or Infinity. */
  get wakeAt(): number {
    return this.#deadlines.next
  }

  arrive(item: T, now: number, sink: HoldBackSink<T>): void {
    const queue = this.#queueOf(item)
    this.#pass(queue, item.settled + 1, sink)
    // A duplicate of the running message must be retried once its outcome is known.
    if (item.number === queue.running) sink.push({ kind: 'refuse', item, reason: 'full' })
    else if (item.number < queue.next) sink.push({ kind: 'refuse', item, reason: 'void' })
    else if (item.number === queue.next && queue.running === 0) {
      this.#deliver(queue, item, sink)
    } else this.#hold(queue, item, sink)
    this.#advance(queue, now, sink)
  }

  /** Reports that a handler has finished. `over` is false if the message will be retried. */
  ended({ sequence, number }: SequencedItem, over: boolean, now: number, sink: HoldBackSink<T>): void {
    const queue = this.#queues.get(sequence)
    if (queue === undefined || queue.running !== number) return
    queue.running = 0
    if (over) this.#pass(queue, number + 1, sink)
    this.#advance(queue, now, sink)
  }

  /**
   * Skips the gaps that have timed out. `arrivingSince` is when the oldest incomplete message began to arrive. Its
   * number is not known yet, so a gap waits for it if it began in time. Later messages prolong no gap. `graceOf`
   * gives the further ms for which the gap before a message may last.
   */
  tick(
    now: number,
    sink: HoldBackSink<T>,
    arrivingSince = Number.POSITIVE_INFINITY,
    graceOf?: (item: T) => number
  ): void {
    for (let queue = this.#deadlines.take(now); queue !== undefined; queue = this.#deadlines.take(now)) {
      if (arrivingSince <= queue.timeoutAt || now < queue.timeoutAt + (graceOf?.(queue.held[0]!) ?? 0)) {
        queue.at = now + RECHECK_MS
        this.#deadlines.add(queue)
        continue
      }
      const to = queue.held[0]!.number - 1
      sink.push({ kind: 'void', sequence: queue.name, from: queue.next, to })
      queue.next = to + 1
      this.#advance(queue, now, sink)
    }
  }

  /** Removes and returns all held messages. */
  clear(): T[] {
    const held = [...this.#queues.values()].flatMap((queue) => queue.held.splice(0))
    for (const queue of this.#queues.values()) this.#deadlines.remove(queue)
    this.#waiting = 0
    return held
  }

  #queueOf({ sequence, settled }: SequencedItem): SequenceQueue<T> {
    let queue = this.#queues.get(sequence)
    // Mark it as most recently used.
    if (queue !== undefined) this.#queues.delete(sequence)
    else {
      if (this.#queues.size >= this.#limits.sequences) this.#evict()
      queue = new SequenceQueue(sequence, settled + 1)
    }
    this.#queues.set(sequence, queue)
    return queue
  }

  #evict(): void {
    for (const { name, held, running } of this.#queues.values()) {
      if (held.length > 0 || running > 0) continue
      this.#queues.delete(name)
      return
    }
  }

  /** Advances to `next` and refuses the held messages below it. */
  #pass(queue: SequenceQueue<T>, next: number, sink: HoldBackSink<T>): void {
    if (next <= queue.next) return
    queue.next = next
    this.#deadlines.remove(queue)
    while (queue.held.length > 0 && queue.held[0]!.number < next) {
      this.#waiting--
      sink.push({ kind: 'refuse', item: queue.held.shift()!, reason: 'void' })
    }
  }

  #hold(queue: SequenceQueue<T>, item: T, sink: HoldBackSink<T>): void {
    const at = queue.held.findIndex(({ number }) => number >= item.number)
    // A retransmission replaces the held copy.
    const copy = at >= 0 && queue.held[at]!.number === item.number
    if (this.#waiting >= this.#limits.waiting && !copy) {
      sink.push({ kind: 'refuse', item, reason: 'full' })
      return
    }
    const [former] = queue.held.splice(at < 0 ? queue.held.length : at, copy ? 1 : 0, item)
    if (former === undefined) this.#waiting++
    else sink.push({ kind: 'refuse', item: former, reason: 'full' })
  }

  #deliver(queue: SequenceQueue<T>, item: T, sink: HoldBackSink<T>): void {
    queue.running = item.number
    sink.push({ kind: 'deliver', item })
  }

  /** Delivers all ready messages. A handler may finish synchronously, so this loops instead of recursing. */
  #advance(queue: SequenceQueue<T>, now: number, sink: HoldBackSink<T>): void {
    if (queue.advancing) return
    queue.advancing = true
    while (queue.running === 0 && queue.held[0]?.number === queue.next) {
      this.#waiting--
      this.#deliver(queue, queue.held.shift()!, sink)
    }
    queue.advancing = false
    const waits = queue.running === 0 && queue.held.length > 0
    if (!waits) this.#deadlines.remove(queue)
    else if (queue.slot < 0) {
      queue.at = queue.timeoutAt = now + this.#limits.gapTimeout
      this.#deadlines.add(queue)
    }
  }
}
