/** The index of the replicated publications. Their bytes stay in pages. */

import {
  BATCH_OVERHEAD,
  DUPLICATE_WINDOW_MS,
  MAX_EVICTED_TOPICS,
  MAX_FINGERPRINTS,
  MAX_PRODUCERS,
  MAX_RUNS,
  TOPIC_OVERHEAD
} from '../../../../protocols/replicated-topics/constants.ts'
import type {
  BatchSection,
  Cursor,
  Gap,
  TopicRetention,
  TopicSpan
} from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap } from '../../../base/core/bounded-map.ts'
import { matches } from '../../../base/core/topic-pattern.ts'

/** The publications of one call, which are section `item` of `page`. */
export interface StoredBatch {
  readonly page: number
  readonly item: number
  readonly first: number
  readonly count: number
  readonly time: number
  /** What it is charged against the retention. */
  readonly size: number
  /** The log's `addedBytes` before this batch. */
  readonly offset: number
  readonly spans: readonly TopicSpan[]
}

/** What a batch takes on disk beyond its bytes. Its charged size also counts memory. */
const PAGE_OVERHEAD = 256

/** Whether a reader wants the publications with this `TopicSpan.key`. */
export type Selector = (key: string) => boolean

/** A replayed dead letter is selected only for its own queue group. */
export function selectorOf(pattern: string, queue?: string): Selector {
  let last = ''
  let wanted = false
  return (key) => {
    if (key === last) return wanted
    const space = key.indexOf(' ')
    last = key
    wanted = space < 0 ? matches(pattern, key) : key.slice(space + 1) === queue && matches(pattern, key.slice(0, space))
    return wanted
  }
}

/**
 * Publications are numbered from 1 across all topics, and evicted oldest first.
 *
 * Invariant: the batches cover `[first, head]` without a hole, and their times and pages never decrease.
 */
export class TopicLog {
  head = 0
  /** The charged size of the batches. */
  bytes = 0
  /** The estimated disk space of all batches that this replica has added, evicted or not. Not replicated. */
  addedBytes = 0
  /** The time of the last command. It never decreases, even if a leader's clock is behind. */
  time = 0
  /** The time of the newest evicted batch. */
  evictedAt = 0
  /** Any topic may have had an evicted publication up to this one, because `evicted` has overflowed. */
  evictedFloor = 0
  /** The last evicted publication of each topic. */
  readonly evicted = new Map<string, number>()
  /** The last call of each publishing process, and the sequence number that it began at. */
  readonly producers = new BoundedMap<string, { readonly serial: number; readonly first: number }>(MAX_PRODUCERS)
  readonly fingerprints = new Map<string, { readonly sequence: number; readonly time: number }>()
  /** The last publication that each run stored, oldest first. */
  readonly runs = new BoundedMap<number, number>(MAX_RUNS)
  /** The last run that stored a publication, or 0. */
  run = 0
  onReleased: (page: number) => void = () => {}
  /** The batches before `#start` are evicted. */
  #batches: StoredBatch[] = []
  #start = 0

  /** The oldest retained sequence number, or `head + 1`. */
  get first(): number {
    return this.#batches[this.#start]?.first ?? this.head + 1
  }

  get diskBytes(): number {
    return this.addedBytes - (this.#batches[this.#start]?.offset ?? this.addedBytes)
  }

  /** The time of the oldest batch, or Infinity. */
  get oldestTime(): number {
    return this.#batches[this.#start]?.time ?? Number.POSITIVE_INFINITY
  }

  /** Returns the stored batch, or undefined if the call was stored before or has no publications. */
  append(section: BatchSection, page: number, item: number, run: number): StoredBatch | undefined {
    const { publisher, session, serial, spans, fingerprints, batch } = section
    const producer = producerKey(publisher, session)
    if (serial <= (this.producers.get(producer)?.serial ?? 0)) return undefined
    const { time } = this
    const first = this.head + 1
    this.producers.touch(producer, { serial, first })
    if (spans.length === 0) return undefined
    for (const [index, fingerprint] of fingerprints) {
      this.fingerprints.delete(fingerprint)
      this.fingerprints.set(fingerprint, { sequence: first + index, time })
    }
    const size = spans.reduce((sum, { key }) => sum + key.length + TOPIC_OVERHEAD, batch.length + BATCH_OVERHEAD)
    const stored = this.add({ page, item, time, size, spans })
    this.runs.set((this.run = run), this.head)
    return stored
  }

  /** The publication that one with this fingerprint would repeat. An idle log still has expired fingerprints. */
  originalOf(fingerprint: string, now: number): number | undefined {
    const stored = this.fingerprints.get(fingerprint)
    return stored !== undefined && now - stored.time < DUPLICATE_WINDOW_MS ? stored.sequence : undefined
  }

  /** Indexes the next batch. */
  add({ page, item, time, size, spans }: Omit<StoredBatch, 'first' | 'count' | 'offset'>): StoredBatch {
    const count = spans.reduce((sum, span) => sum + span.count, 0)
    const stored = { page, item, first: this.head + 1, count, time, size, offset: this.addedBytes, spans }
    this.#batches.push(stored)
    this.head += count
    this.bytes += size
    this.addedBytes += size - BATCH_OVERHEAD - spans.length * TOPIC_OVERHEAD + PAGE_OVERHEAD
    return stored
  }

  /** The newest batch is never evicted for its size, so that any accepted publication can be read. */
  evict({ age, bytes }: TopicRetention): void {
    for (let oldest = this.#batches[this.#start]; oldest !== undefined; oldest = this.#batches[this.#start]) {
      const next = this.#batches[this.#start + 1]
      if (this.time - oldest.time < age && (this.bytes <= bytes || next === undefined)) break
      this.#start++
      this.bytes -= oldest.size
      this.evictedAt = oldest.time
      for (const { key, last } of oldest.spans) {
        this.evicted.delete(key)
        this.evicted.set(key, oldest.first + last)
      }
      if (next?.page !== oldest.page) this.onReleased(oldest.page)
    }
    if (this.#start > 0 && 8 * this.#start >= this.#batches.length) {
      this.#batches = this.#batches.slice(this.#start)
      this.#start = 0
    }
    this.#trimMaps()
  }

  /** Finding a `Map`'s first entry is slow after many deletions, so they are trimmed once for each command. */
  #trimMaps(): void {
    const { fingerprints, evicted } = this
    for (const [fingerprint, { time }] of fingerprints) {
      if (this.time - time < DUPLICATE_WINDOW_MS && fingerprints.size <= MAX_FINGERPRINTS) break
      fingerprints.delete(fingerprint)
    }
    for (const [key, last] of evicted.size > MAX_EVICTED_TOPICS ? evicted : []) {
      if (evicted.size <= MAX_EVICTED_TOPICS) break
      evicted.delete(key)
      this.evictedFloor = Math.max(this.evictedFloor, last)
    }
  }

  /** The batches that have a publication above `after`. The log must not change during the iteration. */
  *batchesAfter(after: number): Generator<StoredBatch> {
    const batches = this.#batches
    for (let at = this.#search(({ first, count }) => first + count - 1 > after); at < batches.length; at++)
      yield batches[at]!
  }

  hasPage(page: number): boolean {
    return this.#batches[this.#search((batch) => batch.page >= page)]?.page === page
  }

  /** The sequence number before the first retained publication that was stored at or after `time`. */
  before(time: number): number {
    return (this.#batches[this.#search((batch) => batch.time >= time)]?.first ?? this.head + 1) - 1
  }

  /** The time of the oldest batch among the last `bytes` on disk, or else of the newest. The log must not be empty. */
  timeKeeping(bytes: number): number {
    const batches = this.#batches
    return (batches[this.#search(({ offset }) => this.addedBytes - offset <= bytes)] ?? batches.at(-1)!).time
  }

  /** Binary search for the first batch that passes. */
  #search(passes: (batch: StoredBatch) => boolean): number {
    let [low, high] = [this.#start, this.#batches.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (passes(this.#batches[middle]!)) high = middle
      else low = middle + 1
    }
    return low
  }

  /** Whether the reader's publications up to `after` are this log's, and not those of a log that it has replaced. */
  continues({ after, run }: Cursor): boolean {
    if (after === 0) return true
    const end = this.runs.get(run)
    // A run that is too old to be remembered cannot be compared.
    return end === undefined ? this.runs.size === MAX_RUNS && after <= this.runs.values().next().value! : after <= end
  }

  /** Returns where a reader continues, and what it has missed. */
  resume(cursor: Cursor, wants: Selector): { after: number; gap: Gap | undefined } {
    if (this.continues(cursor)) return this.skipEvicted(cursor.after, wants)
    const shared = this.runs.get(cursor.run) ?? 0
    return { after: Math.max(shared, this.first - 1), gap: { reason: 'replaced', messages: cursor.after - shared } }
  }

  /** There is a gap only if a topic that the reader wants has lost publications. */
  skipEvicted(after: number, wants: Selector): { after: number; gap: Gap | undefined } {
    const start = this.first - 1
    if (after >= start) return { after, gap: undefined }
    const isMissed =
      after < this.evictedFloor || this.evicted.entries().some(([key, last]) => last > after && wants(key))
    return { after: start, gap: isMissed ? { reason: 'evicted', messages: start - after } : undefined }
  }
}

export function producerKey(publisher: string, session: number): string {
  return `${publisher} ${session}`
}

/** Whether the batch has a wanted publication above `after`. */
export function hasWanted({ first, spans }: StoredBatch, after: number, wants: Selector): boolean {
  for (const { key, last } of spans) if (first + last > after && wants(key)) return true
  return false
}
