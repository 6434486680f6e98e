/** A queue group's cursor in this node's log. It fills the group's backlog, and advances as members finish the entries. */

import { type Head, join } from '../../../protocols/envelope/header/head.ts'
import type { CursorNotice } from '../../../protocols/publish-subscribe/messages.ts'
import { PatternTrie } from '../../base/core/collections/pattern-trie.ts'
import type { Timer } from '../../base/ports.ts'
import type { QueueInterest } from '../core/interest.ts'
import { Cursor, type LocalReader } from '../cursor/core/cursor.ts'
import { keyOf, type StoredCursor } from '../cursor/cursor-records.ts'
import type { Cursors } from '../cursor/cursors.ts'
import { FinishedEntries } from '../subscription/core/finished-entries.ts'
import type { WayContext } from '../way.ts'

export interface QueueCursorPorts {
  isFull(): boolean
  hasMembers(): boolean
  /** Undefined for an at-most-once group, whose cursor is not stored. */
  kind(): 'log' | 'replicated' | undefined
  take(topic: string, bytes: Uint8Array, sequence: number): void
  /** Entries that may match the patterns are lost. */
  lost(patterns: string[]): void
}

/** The group wants a pattern's entries in `(after, to]`. The cursor has offered it those up to `read`. */
interface Range {
  readonly pattern: string
  readonly after: number
  read: number
  to: number
}

/** A pattern's latest range, and its unread entries in `(floor, start]`, which a member that is heard of late may be owed. */
interface PatternState {
  ranges: Range[]
  current: Range
  floor: number
  start: number
}

const OPEN_ENDED = Number.POSITIVE_INFINITY
/** Bounds the ranges that are remembered for patterns which the group no longer wants. */
const MAX_ENDED_RANGES = 4_096
/** A record lists all patterns. Each multiple of this number delays the storing of mere progress by one more interval. */
const PATTERNS_PER_INTERVAL = 256

/** Queue groups and subscriptions of this node share one sender, and subscriptions count their ids upwards from 1. */
let lastId = 0

/**
 * One cursor has all patterns of the group. The group gets an entry when the first range that contains it is read, so an
 * entry is assigned once, even if it matches several patterns or the cursor rewinds.
 *
 * Invariant: an entry that a range has read is open or finished, and the position is below every open entry.
 */
export class QueueCursor implements LocalReader {
  readonly #c: WayContext
  readonly #cursors: Cursors
  readonly #ports: QueueCursorPorts
  readonly #cursor: Cursor
  readonly #patterns = new PatternTrie<PatternState>()
  /** The patterns that the group no longer wants, and whose last entries the cursor has yet to read. */
  readonly #ending = new Set<PatternState>()
  /** The last ranges of such patterns once they are read, oldest first. */
  readonly #ended = new Set<Range>()
  /** The end of the ranges that the cursor has rewound for. */
  #rereadThrough = 0
  #isRewinding = false
  /** The entries that are in the group. */
  readonly #open = new Set<number>()
  /** What an earlier process has finished. */
  readonly #inherited: FinishedEntries
  #lastRead = 0
  #lastFinished = 0
  /** Nothing records which of the entries up to this one the group has had, so the cursor never rewinds for them. */
  #floor: number
  /** The floor of a pattern that this process adds. An earlier process may have assigned its entries under another pattern. */
  #newFloor = 0
  #savedKind: ReturnType<QueueCursorPorts['kind']>
  #advanceTimer: Timer | undefined
  #saveTimer: Timer | undefined
  #isClosed = false
  /** The number of members whose clocks are being read. */
  #locating = 0

  constructor(
    context: WayContext,
    cursors: Cursors,
    queue: string,
    ports: QueueCursorPorts,
    origin: { stored: [Cursor, StoredCursor] } | { servedThrough: number }
  ) {
    const { self, clock } = (this.#c = context)
    const { newest } = cursors.log
    const owner = { kind: 'log', peer: self, agent: '', queue, pattern: '>', seeks: false } as const
    const [cursor, stored] = 'stored' in origin ? origin.stored : [new Cursor(owner, newest, clock.monotonic())]
    this.#cursors = cursors
    this.#ports = ports
    this.#cursor = cursor
    this.#floor = 'stored' in origin ? cursors.unjoinedAfter : origin.servedThrough
    // A crash may have shortened the log, and new entries then reuse the numbers.
    this.#inherited = new FinishedEntries(
      stored?.finished && { ...stored.finished, to: Math.min(stored.finished.to, newest) }
    )
    for (const pattern of cursor.patterns) {
      this.#begin(pattern, cursor.position)
      this.#patterns.get(pattern)!.start = Math.min(stored?.start ?? 0, cursor.position)
    }
    if (stored !== undefined) this.#newFloor = newest
    cursors.attach(Object.assign(cursor, { id: --lastId, local: this, state: 'live' }))
    if (stored !== undefined) cursors.rewind(cursor, cursor.position, true)
  }

  get isFull(): boolean {
    return this.#ports.isFull()
  }

  /** The entries that wait in the log for room in the backlog. After a rewind, it is an upper bound. */
  get unread(): number {
    return this.#cursor.state === 'live' ? 0 : this.#cursor.unsent
  }

  /** Whether the start of a member is still being determined. */
  get isSeeking(): boolean {
    return this.#locating > 0 || this.#isRewinding
  }

  entry(sequence: number, _time: number, topic: string, bytes: Uint8Array, head: Head | undefined): void {
    let [isWanted, wasRead] = [false, this.#inherited.has(sequence)]
    for (const { ranges } of this.#patterns.match(topic, [])) {
      for (const range of ranges) {
        if (sequence <= range.after || sequence > range.to) continue
        isWanted = true
        wasRead ||= sequence <= range.read
        range.read = Math.max(range.read, sequence)
      }
    }
    this.#lastRead = Math.max(this.#lastRead, sequence)
    if (isWanted && !wasRead) {
      this.#open.add(sequence)
      this.#ports.take(topic, join(head, bytes), sequence)
    } else this.#advanceSoon()
  }

  /** A rewind also passes evicted entries that the group has finished. They are no loss. */
  notice({ kind, to }: CursorNotice): void {
    const { topics } = this.#cursors.log
    const isLost = ({ pattern, read, to: end }: Range): boolean => {
      const { lost, last } = topics.find(pattern)
      // Damage on disk leaves no mark in the index.
      const newest = Math.max(lost, topics.unknownThrough, to <= this.#rereadThrough ? 0 : last)
      return read < Math.min(newest, end, to)
    }
    const ranges = kind === 'at' ? [] : [...this.#patterns.values()].flatMap(({ ranges }) => ranges.filter(isLost))
    if (ranges.length > 0) this.#ports.lost(ranges.map(({ pattern }) => pattern))
    this.#advanceSoon()
  }

  /** The entry has been processed, dead-lettered or dropped. */
  finish(sequence: number): void {
    this.#open.delete(sequence)
    this.#lastFinished = Math.max(this.#lastFinished, sequence)
    this.#advanceSoon()
  }

  /** The backlog has room. */
  resume(): void {
    if (this.#cursor.state === 'paused') this.#cursors.senderOf(this.#cursor).resume(this.#cursor)
  }

  /** The last member has left, so the retention of a durable group begins. */
  vacated(): void {
    this.#cursor.movedAt = this.#c.clock.monotonic()
  }

  /** Finding the lowest open entry takes time in proportion to the backlog. */
  #advanceSoon(): void {
    const { clock, limits } = this.#c
    if (this.#isClosed) return
    this.#advanceTimer ??= clock.after(limits.log.cursor, () => {
      const delay = limits.log.cursor * Math.floor(this.#cursor.patterns.size / PATTERNS_PER_INTERVAL)
      this.#advanceTimer = undefined
      this.#cursors.advance(this.#cursor, this.#position)
      for (const state of this.#ending) if (state.current.to <= this.#scanned) this.#end(state)
      if (this.#cursor.state === 'behind') this.#advanceSoon()
      if (delay === 0) this.save(false)
      else this.#saveTimer ??= clock.after(delay, () => this.save(false))
    })
  }

  /** The cursor has passed the entries up to this one. */
  get #scanned(): number {
    const { state, scanned } = this.#cursor
    return state === 'live' ? this.#cursors.log.newest : scanned
  }

  get #position(): number {
    return this.#open.values().reduce((lowest, sequence) => Math.min(lowest, sequence - 1), this.#scanned)
  }

  get #isRereading(): boolean {
    return this.#rereadThrough > this.#scanned
  }

  /** A change `isNeeded` if a crash without it could lose entries. A durable publication then waits for the write. */
  save(isNeeded = true): void {
    this.#saveTimer?.cancel()
    this.#saveTimer = undefined
    this.#savedKind = this.#ports.kind()
    if (this.#savedKind !== undefined && !this.#isClosed)
      this.#cursors.records?.changed(keyOf(this.#cursor.owner), () => this.#record(), isNeeded)
  }

  #record(): StoredCursor | undefined {
    const { owner, movedAt } = this.#cursor
    const kind = this.#ports.kind()
    const patterns = [...this.#cursor.patterns].filter((pattern) => !this.#ending.has(this.#patterns.get(pattern)!))
    if (kind === undefined || patterns.length === 0) return undefined
    const position = this.#position
    const to = Math.max(this.#lastFinished, this.#inherited.inheritedTo)
    const unread = this.#inherited.open.filter((sequence) => sequence > this.#lastRead)
    const open = [...this.#open, ...unread].filter((sequence) => sequence <= to).sort((a, b) => a - b)
    const finished = to > position && !this.#isRereading ? { to, open } : undefined
    const idle = this.#ports.hasMembers() ? 0 : this.#c.clock.monotonic() - movedAt
    const starts = [...this.#patterns.values()].flatMap(({ start, ranges }) => [
      start,
      ...ranges.map(({ after }) => after)
    ])
    const start = this.#floor > this.#cursors.unjoinedAfter ? 0 : starts.reduce((a, b) => Math.min(a, b), position)
    return { owner: { ...owner, kind }, patterns, position, idle, finished, start }
  }

  /** The group wants the pattern's publications from now on. */
  add(pattern: string): void {
    if (this.#patterns.get(pattern)?.current.to === OPEN_ENDED) return
    const { log, table } = this.#cursors
    this.#begin(pattern, log.newest)
    table.add(this.#cursor, pattern)
    // An old position would hold the pattern's earlier entries.
    if (this.#cursor.position < log.newest) this.#advanceSoon()
    this.save()
  }

  #begin(pattern: string, after: number): void {
    const current = { pattern, after, read: after, to: OPEN_ENDED }
    const state = this.#patterns.get(pattern)
    if (state === undefined)
      this.#patterns.set(pattern, { ranges: [current], current, floor: this.#newFloor, start: after })
    else {
      this.#ended.add(state.current)
      this.#ending.delete(state)
      Object.assign(state, { ranges: [...state.ranges, current], current, floor: state.current.to, start: after })
    }
  }

  /** The cursor still reads the pattern's earlier entries, so that the group can count them as dropped. */
  remove(pattern: string): void {
    const state = this.#patterns.get(pattern)
    if (state?.current.to !== OPEN_ENDED) return
    state.current.to = this.#cursors.log.newest
    if (state.current.to <= this.#scanned) this.#end(state)
    else this.#ending.add(state)
    this.#advanceSoon()
    this.save(false)
  }

  #end(state: PatternState): void {
    this.#ending.delete(state)
    this.#cursors.table.removePattern(this.#cursor, state.current.pattern)
    this.#c.routes.invalidate()
    this.#ended.add(state.current)
    for (const range of this.#ended) {
      if (this.#ended.size <= MAX_ENDED_RANGES || range.to > this.#scanned) break
      const owner = this.#patterns.get(range.pattern)!
      this.#ended.delete(range)
      this.#floor = Math.max(this.#floor, range.read)
      owner.ranges = owner.ranges.filter(({ to }) => to > range.to)
      if (owner.current === range) this.#patterns.delete(range.pattern)
    }
  }

  /** Rewinds for the publications that a member was owed before this node heard of it. */
  joined(peer: string, { pattern, created, delivery }: QueueInterest): void {
    const { view, steady, peerClocks } = this.#c
    const { log } = this.#cursors
    const state = this.#patterns.get(pattern)!
    const floor = (): number => Math.max(this.#floor, state.floor, delivery === 'at-least-once' ? 0 : log.began)
    if (this.#savedKind !== this.#ports.kind()) this.save()
    if (created === undefined || state.start <= floor() || log.topics.find(pattern).last <= floor()) return
    const sequenceAt = (time: number): number => Math.min(state.start, log.cutAt(time).after)
    const mayBeOwed = delivery === 'at-least-once' && view.mayBeLate(peer)
    const located = (time: number | undefined): void => {
      this.#locating--
      if (this.#isClosed || this.#c.stopped.aborted || state.current.to !== OPEN_ENDED) return
      // Without an answer, the member may be of any age.
      if (time === undefined && mayBeOwed) this.#reread(state, floor())
      if (time !== undefined && view.learnsLate(peer, steady.fromMonotonic(time)))
        this.#reread(state, Math.max(floor(), sequenceAt(time)))
    }
    this.#locating++
    peerClocks.locate(peer, created, { sequenceAt, located })
  }

  #reread(state: PatternState, after: number): void {
    if (after >= state.start) return
    const cursor = this.#cursor
    const range = { pattern: state.current.pattern, after, read: after, to: state.start }
    state.ranges.push(range)
    state.start = after
    this.#rereadThrough = Math.max(this.#isRereading ? this.#rereadThrough : 0, range.to)
    // The log has not kept these entries for the cursor.
    cursor.exposedThrough = Math.max(cursor.exposedThrough, range.to)
    this.#cursors.senderOf(cursor).suspend(cursor, 'unplaced')
    cursor.scanned = Math.min(cursor.scanned, after)
    // A rewind visits every pattern, so the members that are located in one event-loop iteration share it.
    if (this.#isRewinding) return
    this.#isRewinding = true
    this.#c.clock.endOfIteration(() => {
      this.#isRewinding = false
      if (!this.#isClosed) this.#cursors.rewind(cursor, cursor.scanned, true)
      this.save()
    })
  }

  /** Stops reading. The stored cursor stays for the next process, unless it has no pattern left. */
  close(): void {
    const record = this.#record()
    this.#isClosed = true
    this.#advanceTimer?.cancel()
    this.#saveTimer?.cancel()
    if (this.#ports.kind() !== undefined) this.#cursors.records?.changed(keyOf(this.#cursor.owner), () => record)
    this.#cursors.detach(this.#cursor, record !== undefined && this.#cursors.log.durable)
  }
}
