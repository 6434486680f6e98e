/** Reads the publications of one of a queue group's positions from the log, and tracks which of them are finished. */

import type { Section, StoredPublication } from '../../../../protocols/replicated-topics/messages.ts'
import type { FetchCapacity } from '../../core/fetch-capacity.ts'
import { type Selector, selectorOf } from '../core/topic-log.ts'
import type { Consumer } from '../core/topic-table.ts'
import { sinceOf } from './positions.ts'
import { QueueCharges } from './queue-charges.ts'
import type { ReadResult } from './topic-state.ts'
import type { Term } from './types.ts'

/** Bounds the reports of publications that have not been read again yet. */
const MAX_EARLY = 8_192

export interface WindowRead {
  readonly publications: readonly StoredPublication[]
  /** By how much `missed` has grown. */
  readonly evicted: number
}

/**
 * It begins with the publications that an earlier dispatcher left unfinished.
 *
 * Invariant: once the next `takeProgress` is committed, the consumer's `read`, `open`, `early` and `missed` equal the fields here.
 */
export class QueueWindow {
  readonly consumer: Consumer
  readonly charges: QueueCharges
  /** The members with this pattern that have called the dispatcher. */
  readonly members = new Set<string>()
  /** The dispatcher's work items that were read through this window. */
  readonly loaded = { messages: 0, bytes: 0 }
  /** The part of `missed` that replies have carried to members. */
  reportedMissed = 0
  readonly #term: Term
  readonly #wants: Selector
  readonly #unfinished: Set<number>
  /** The unfinished publications that must be read again, the oldest last. */
  #reread: number[]
  /** They join `#reread` between reads, because a read takes every number below its end for evicted unless it has it. */
  #released: number[] = []
  #isRereading = false
  /** The unfinished publications that match no member. While there are some, the window reads no new ones. */
  readonly #parked = new Set<number>()
  /** Publications above `#read` that members have finished for an earlier dispatcher. */
  readonly #early: Set<number>
  readonly #opened = new Set<number>()
  #closed: number[] = []
  #newlyEarly: number[] = []
  #missed: number
  #read: number
  #committedRead: number
  /** Whether a publication has been finished, or a gap found or reported, since the last commit. */
  hasProgress = false
  /** Why `missed` has last grown. It is not replicated. */
  gapReason: 'evicted' | 'lost' = 'evicted'

  constructor(term: Term, consumer: Consumer) {
    const { pattern, queue, read, open, early, missed } = consumer
    this.#term = term
    this.consumer = consumer
    this.charges = new QueueCharges(term, consumer)
    this.#wants = selectorOf(pattern, queue, sinceOf(consumer))
    this.#unfinished = new Set(open)
    this.#reread = [...open].sort((a, b) => b - a)
    this.#early = new Set(early)
    this.#missed = missed
    this.#read = this.#committedRead = read
  }

  /** The evicted publications that no member's application has been told about. */
  get missed(): number {
    return this.#missed
  }

  set missed(messages: number) {
    this.hasProgress ||= messages !== this.#missed
    this.#missed = messages
  }

  get #hasNew(): boolean {
    return this.#parked.size === 0 && this.#read < this.#term.state.table.log.head
  }

  get hasMore(): boolean {
    return this.#reread.length + this.#released.length > 0 || this.#hasNew
  }

  /** Whether this position has finished the publication, provided that it matches the pattern. */
  hasPassed(sequence: number): boolean {
    if (sequence > this.#read) return this.#early.has(sequence)
    return sequence > this.consumer.start && !this.#unfinished.has(sequence)
  }

  readAgain(sequences: Iterable<number>): void {
    for (const sequence of sequences) if (this.#unfinished.has(sequence)) this.#released.push(sequence)
  }

  park(sequence: number): void {
    if (this.#unfinished.has(sequence)) this.#parked.add(sequence)
  }

  unpark(): void {
    this.readAgain(this.#parked)
    this.#parked.clear()
  }

  /** Call it one at a time. Rejects with `ERR_STORAGE`. */
  async next(limit: FetchCapacity): Promise<WindowRead> {
    const { state } = this.#term
    if (this.#released.length > 0) this.#reread = this.#reread.concat(this.#released.splice(0)).sort((a, b) => b - a)
    // Old and new publications take turns, so that held ones do not delay the others for long.
    this.#isRereading = this.#reread.length > 0 && (!this.#isRereading || !this.#hasNew)
    if (this.#isRereading) return this.#nextUnfinished(limit)
    const { after, gap } = state.table.log.skipEvicted(this.#read, this.#wants)
    const read = await state.read(after, this.#wants, limit)
    const publications = read.publications.filter(({ sequence }) => !this.#early.delete(sequence))
    for (const { sequence } of publications) {
      this.#unfinished.add(sequence)
      this.#opened.add(sequence)
    }
    this.#read = read.to
    for (const sequence of this.#early) if (sequence <= read.to) this.#early.delete(sequence)
    this.hasProgress ||= publications.length < read.publications.length
    return this.#miss(read, publications, (gap?.messages ?? 0) + (read.gap?.messages ?? 0))
  }

  async #nextUnfinished(limit: FetchCapacity): Promise<WindowRead> {
    const { state } = this.#term
    const start = state.table.log.first - 1
    const oldest = this.#reread.at(-1)!
    const read = oldest <= start ? { to: start, publications: [] } : await state.read(oldest - 1, this.#wants, limit)
    const due = new Set<number>()
    while (this.#reread.length > 0 && this.#reread.at(-1)! <= read.to) due.add(this.#reread.pop()!)
    const publications = read.publications.filter(
      ({ sequence }) => due.delete(sequence) && this.#unfinished.has(sequence)
    )
    return this.#miss(read, publications, [...due].filter((sequence) => this.finish(sequence)).length)
  }

  #miss({ gap }: ReadResult, publications: readonly StoredPublication[], evicted: number): WindowRead {
    if (evicted > 0) this.gapReason = gap?.reason === 'lost' ? 'lost' : 'evicted'
    this.missed += evicted
    return { publications, evicted }
  }

  /** Notes that a member has finished a publication which this window may not have read yet. */
  finishEarly(sequence: number): void {
    if (sequence <= this.#read || this.#early.size >= MAX_EARLY || this.#early.has(sequence)) return
    this.#early.add(sequence)
    this.#newlyEarly.push(sequence)
    this.hasProgress = true
  }

  /** Returns whether the publication was unfinished. */
  finish(sequence: number): boolean {
    if (!this.#unfinished.delete(sequence)) return false
    this.#parked.delete(sequence)
    if (!this.#opened.delete(sequence)) this.#closed.push(sequence)
    return (this.hasProgress = true)
  }

  /** Returns the changes since the last call. The caller must commit them at once. */
  takeProgress(): Section[] {
    if (!this.hasProgress && this.#read === this.#committedRead) return []
    const changes = { opened: [...this.#opened], closed: this.#closed, early: this.#newlyEarly }
    this.#opened.clear()
    this.#closed = []
    this.#newlyEarly = []
    this.#committedRead = this.#read
    this.hasProgress = false
    return [{ kind: 'progress', consumer: this.consumer.key, read: this.#read, missed: this.#missed, ...changes }]
  }
}
