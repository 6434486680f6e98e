/** Decides what a log must keep for its cursors, and when a publication has to wait for them. */

import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { TopicCache } from '../../core/cache.ts'
import type { LogNeeds } from '../../log/core/compacted-log.ts'
import type { Cursor, Hold } from './cursor.ts'

/**
 * A cursor's backlog may be this many times the free part of the log. Alone it gets 4/5 of the log, and it always
 * leaves room for the others (Choudhury and Hahne, "Dynamic Queue Length Thresholds", 1998).
 */
const SHARE = 4
/** A handler may be working off the backlog that blocks its own publication, so it may go on to 16/17. */
const HANDLER_SHARE = 16
/** Holds are merged up to this weight, which is the error of a backlog. */
const MAX_HOLD_WEIGHT = 1 / 512

/** Weights are fractions of the log's limits. */
export class CursorTable implements LogNeeds {
  /** The weight of the entries that some cursor needs. */
  weight = 0
  /** Incremented whenever `match` may change. */
  generation = 0
  readonly #patterns = new PatternTrie<Set<Cursor>>()
  readonly #matches: TopicCache<readonly Cursor[]>
  readonly #weightOf: (size: number) => number
  /** The cursors with a hold. */
  readonly #holding = new Set<Cursor>()

  constructor(cachedTopics: number, weightOf: (size: number) => number) {
    this.#matches = new TopicCache(cachedTopics)
    this.#weightOf = weightOf
  }

  get holding(): ReadonlySet<Cursor> {
    return this.#holding
  }

  /** The cursors whose patterns match the topic. */
  match(topic: string): readonly Cursor[] {
    const known = this.#matches.get(topic, this.generation)
    if (known !== undefined) return known
    const sets = this.#patterns.match(topic, [])
    const found = sets.length === 1 ? sets[0]! : new Set(sets.flatMap((set) => [...set]))
    return this.#matches.set(topic, this.generation, [...found])
  }

  add(cursor: Cursor, pattern: string): void {
    const cursors = this.#patterns.get(pattern)
    if (cursors === undefined) this.#patterns.set(pattern, new Set([cursor]))
    else cursors.add(cursor)
    cursor.patterns.add(pattern)
    this.generation++
  }

  removePattern(cursor: Cursor, pattern: string): void {
    const cursors = this.#patterns.get(pattern)
    if (cursors?.delete(cursor) && cursors.size === 0) this.#patterns.delete(pattern)
    cursor.patterns.delete(pattern)
    this.generation++
    // Stale matches would keep a closed subscription alive.
    this.#matches.clear()
  }

  remove(cursor: Cursor): void {
    for (const pattern of cursor.patterns) this.removePattern(cursor, pattern)
    this.unpin(cursor)
  }

  /** Returns the cursor that an entry of this size has to wait for, if any. A log without a backlog takes any size. */
  blocker(cursors: readonly Cursor[], size: number, isFromHandler: boolean): Cursor | undefined {
    if (this.#holding.size === 0) return undefined
    const weight = this.#weightOf(size)
    const limit = (isFromHandler ? HANDLER_SHARE : SHARE) * (1 - this.weight - weight) - weight
    let largest: Cursor | undefined
    for (const one of cursors) if (one.isPinning && one.backlog > (largest?.backlog ?? limit)) largest = one
    if (largest === undefined || largest.backlog > 0) return largest
    return this.#holding.values().reduce((a, b) => (b.backlog > a.backlog ? b : a))
  }

  /** Records a new entry that the cursors match. */
  hold(cursors: readonly Cursor[], sequence: number, size: number): void {
    let isAll = true
    for (const cursor of cursors) {
      cursor.last = sequence
      isAll &&= cursor.isPinning
    }
    this.#hold(isAll ? cursors : cursors.filter(({ isPinning }) => isPinning), 'holds', sequence, size, true)
  }

  needs(topic: string, sequence: number): boolean {
    for (const { isPinning, position } of this.match(topic)) if (isPinning && position < sequence) return true
    return false
  }

  weigh(topic: string, sequence: number, size: number): void {
    const needing = this.match(topic).filter(({ isPinning, position }) => isPinning && position < sequence)
    const uncounted = needing.filter(({ countedAfter }) => sequence <= countedAfter)
    this.#hold(uncounted, 'earlyHolds', sequence, size, uncounted.length === needing.length)
  }

  #hold(
    cursors: readonly Cursor[],
    list: 'holds' | 'earlyHolds',
    sequence: number,
    size: number,
    isCharged: boolean
  ): void {
    if (cursors.length === 0) return
    const weight = this.#weightOf(size)
    let hold = cursors[0]![list].at(-1)
    let isShared =
      hold?.cursors === cursors.length && hold.weight + weight <= MAX_HOLD_WEIGHT && hold.isCharged === isCharged
    for (const cursor of cursors) {
      cursor.backlog += weight
      isShared &&= cursor[list].at(-1) === hold
    }
    if (hold === undefined || !isShared) {
      hold = { first: sequence, last: sequence, weight: 0, messages: 0, isCharged, cursors: cursors.length }
      for (const cursor of cursors) {
        cursor[list].push(hold)
        this.#holding.add(cursor)
      }
    }
    hold.last = Math.max(hold.last, sequence)
    hold.weight += weight
    hold.messages++
    if (isCharged) this.weight += weight
  }

  /** The cursor no longer needs the entries up to `position`. */
  advance(cursor: Cursor, position: number): void {
    if (position <= cursor.position) return
    cursor.position = position
    this.#release(cursor, position)
  }

  /** No entry above `sent` matches after all, for example because a pattern was removed. */
  caughtUp(cursor: Cursor): void {
    cursor.last = cursor.sent
    this.#release(cursor, cursor.position)
  }

  /** The cursor needs the entries above `position` again. `newest` is the end of the log. */
  rewind(cursor: Cursor, position: number, newest: number): void {
    if (cursor.isPinning && position >= cursor.position) {
      this.advance(cursor, position)
      return
    }
    const through = cursor.isPinning ? cursor.position : newest
    cursor.exposedThrough = Math.max(cursor.exposedThrough, through)
    cursor.countedAfter = Math.max(cursor.countedAfter, through)
    cursor.position = position
    cursor.isPinning = true
  }

  /** The log stops keeping entries for the cursor, until `rewind`. */
  unpin(cursor: Cursor): void {
    cursor.isPinning = false
    this.#release(cursor, Number.POSITIVE_INFINITY)
  }

  #release(cursor: Cursor, position: number): void {
    const { holds, earlyHolds } = cursor
    const through = position >= cursor.last ? Number.POSITIVE_INFINITY : position
    const isOver = (hold: Hold): boolean => {
      if (hold.last > through) return false
      cursor.backlog -= hold.weight
      if (--hold.cursors === 0 && hold.isCharged) this.weight -= hold.weight
      return true
    }
    let count = 0
    while (count < holds.length && isOver(holds[count]!)) count++
    if (count > 0) holds.splice(0, count)
    if (holds[0]?.cursors === 1 && holds[0].first <= through) this.#shorten(cursor, holds[0], through)
    if (earlyHolds.length > 0) cursor.earlyHolds = earlyHolds.filter((hold) => !isOver(hold))
    if (holds.length + cursor.earlyHolds.length > 0) return
    // Sums of fractions leave rounding errors.
    cursor.backlog = 0
    this.#holding.delete(cursor)
    if (this.#holding.size === 0) this.weight = 0
  }

  /** Frees a hold in proportion, so that a slow reader makes room with each entry. */
  #shorten(cursor: Cursor, hold: Hold, position: number): void {
    const part = (position + 1 - hold.first) / (hold.last + 1 - hold.first)
    const weight = hold.weight * part
    hold.first = position + 1
    hold.messages = Math.max(1, Math.round(hold.messages * (1 - part)))
    hold.weight -= weight
    cursor.backlog -= weight
    this.weight -= weight
  }
}
