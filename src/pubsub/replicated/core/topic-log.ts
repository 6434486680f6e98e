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
  Section,
  TopicRetention,
  TopicSpan
} from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { matches } from '../../../base/core/topic-pattern.ts'

/** The publications of one call, which are section `item` of `page`. */
export interface StoredBatch {
  readonly page: number
  readonly item: number
  readonly first: number
  /** Its sequence numbers, including those of evicted publications. */
  readonly count: number
  readonly time: number
  /** What it is charged against the retention. */
  readonly size: number
  /** The log's `addedBytes` minus the disk space of this batch and all later ones. */
  offset: number
  readonly spans: readonly TopicSpan[]
}

/** What a batch takes on disk beyond its bytes. Its charged size also counts memory. */
const PAGE_OVERHEAD = 256

/** In version 2 a leader limits the fingerprints that it has added. The table has room for those of this many leaders. */
const MAX_INHERITED = 3

/** The last evicted publication of some topics, and the log's count of evictions before their last one. */
export interface Loss {
  readonly last: number
  readonly at: number
}

/** Whether a reader wants the publications with this `TopicSpan.key`. */
export interface Selector {
  (key: string): boolean
  /** Every wanted key starts with it. */
  readonly prefix?: string
  /** See `Cursor.since`. */
  readonly since?: number
}

/** A replayed dead letter is selected only for its own queue group. */
export function selectorOf(pattern: string, queue?: string, since = 0): Selector {
  let last = ''
  let wanted = false
  const wants = (key: string): boolean => {
    if (key === last) return wanted
    const space = key.indexOf(' ')
    last = key
    wanted = space < 0 ? matches(pattern, key) : key.slice(space + 1) === queue && matches(pattern, key.slice(0, space))
    return wanted
  }
  return Object.assign(wants, { prefix: pattern.split(/[*>]/, 1)[0]!, since })
}

/**
 * Publications are numbered from 1 across all topics. Version 1 evicts the oldest first. In version 2 the log has holes.
 *
 * Invariant: the sequence numbers and times of the batches never decrease. In version 1, nor do their pages.
 */
export class TopicLog {
  /** The rules that it applies. Version 1 lasts until the first `evict` or `forget` section, and serves old logs. */
  version = 1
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
  /** The last evicted publication. */
  evictedTo = 0
  /** The batches that were evicted or moved in version 2. */
  evictions = 0
  /** The commands that have made holes. Not replicated. */
  thinnings = 0
  readonly evicted = new Map<string, Loss>()
  /** What has overflowed from `evicted`, by the topic up to its first digit. */
  readonly floors = new Map<string, Loss>()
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
  /** Set while `#batches` has emptied batches and outdated offsets. */
  #isThinned = false
  /** The number of batches in each page. */
  readonly #pages = new Map<number, number>()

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
    const { publisher, session, serial, spans, fingerprints } = section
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
    const stored = this.add({ page, item, time, size: sizeOf(section), spans })
    this.runs.set((this.run = run), this.head)
    return stored
  }

  /** The publication that one with this fingerprint would repeat. An idle log still has expired fingerprints. */
  originalOf(fingerprint: string, now: number): number | undefined {
    const stored = this.fingerprints.get(fingerprint)
    return stored !== undefined && now - stored.time < DUPLICATE_WINDOW_MS ? stored.sequence : undefined
  }

  /** Indexes the next batch. `count` is given if some of its publications are evicted. */
  add(
    { page, item, time, size, spans }: Omit<StoredBatch, 'first' | 'count' | 'offset'>,
    count: number = countOf(spans)
  ): StoredBatch {
    const stored = { page, item, first: this.head + 1, count, time, size, offset: this.addedBytes, spans }
    this.#batches.push(stored)
    this.head += count
    this.addedBytes += diskSizeOf(stored)
    this.#charge(stored, 1)
    return stored
  }

  #charge({ page, size }: StoredBatch, sign: 1 | -1): void {
    const batches = (this.#pages.get(page) ?? 0) + sign
    this.bytes += sign * size
    if (batches > 0) this.#pages.set(page, batches)
    else if (this.#pages.delete(page)) this.onReleased(page)
  }

  /** Applies a section of version 2, which is section `item` of `page`. Call `evict` before the log is read again. */
  thin(section: Extract<Section, { kind: 'evict' | 'forget' }>, page: number, item: number): undefined {
    this.version = 2
    if (section.kind === 'forget') {
      for (const fingerprint of section.fingerprints) this.fingerprints.delete(fingerprint)
      return
    }
    const at = this.#search(({ first }) => first >= section.first)
    const old = this.#batches[at]
    // It has reached its age meanwhile.
    if (old?.first !== section.first || old.spans.length === 0) return
    const { spans } = section
    const moved = (this.#batches[at] = { ...old, page, item, spans, size: sizeOf(section) })
    if (spans.length > 0) this.#charge(moved, 1)
    this.#remove(old, spans)
    this.#isThinned = true
  }

  /** Notes the loss of the batch's publications, except for those in `kept`. */
  #remove(batch: StoredBatch, kept: readonly TopicSpan[] = []): void {
    const keys = new Set(kept.map(({ key }) => key))
    for (const { key, last } of batch.spans) {
      if (keys.has(key)) continue
      mark(this.evicted, key, { last: batch.first + last, at: this.evictions })
      this.evictedTo = Math.max(this.evictedTo, batch.first + last)
      this.evictedAt = Math.max(this.evictedAt, batch.time)
    }
    if (this.version > 1) this.evictions++
    this.#charge(batch, -1)
  }

  /**
   * Evicts the oldest batches. In version 2 only their age counts, because the leader evicts for size. The newest batch is
   * never evicted for its size, so that any accepted publication can be read.
   */
  evict({ age, bytes }: TopicRetention): void {
    if (this.#isThinned) this.#compact()
    for (let oldest = this.#batches[this.#start]; oldest !== undefined; oldest = this.#batches[this.#start]) {
      const fits = this.bytes <= bytes || this.version > 1 || this.#start + 1 === this.#batches.length
      if (this.time - oldest.time < age && fits) break
      this.#start++
      this.#remove(oldest)
    }
    if (this.#start > 0 && 8 * this.#start >= this.#batches.length) {
      this.#batches = this.#batches.slice(this.#start)
      this.#start = 0
    }
    this.#trimMaps()
  }

  #compact(): void {
    this.#batches = this.#batches.filter(({ spans }, at) => at >= this.#start && spans.length > 0)
    this.#start = 0
    this.#isThinned = false
    this.thinnings++
    this.#batches.reduceRight((end, batch) => (batch.offset = end - diskSizeOf(batch)), this.addedBytes)
  }

  /** Finding a `Map`'s first entry is slow after many deletions, so they are trimmed once for each command. */
  #trimMaps(): void {
    const { fingerprints, evicted, floors, version } = this
    const most = version === 1 ? MAX_FINGERPRINTS : MAX_INHERITED * MAX_FINGERPRINTS
    for (const [fingerprint, { time }] of fingerprints) {
      if (this.time - time < DUPLICATE_WINDOW_MS && fingerprints.size <= most) break
      fingerprints.delete(fingerprint)
    }
    for (const [key, loss] of evicted.size > MAX_EVICTED_TOPICS ? evicted : []) {
      if (evicted.size <= MAX_EVICTED_TOPICS) break
      evicted.delete(key)
      const prefix = /^[^\d ]*\d?/.exec(key)![0]
      if (version > 1 && (floors.size < MAX_EVICTED_TOPICS || floors.has(prefix))) mark(floors, prefix, loss)
      else this.evictedFloor = Math.max(this.evictedFloor, loss.last)
    }
  }

  /** The batches that have a publication above `after`. The log must not change during the iteration. */
  *batchesAfter(after: number): Generator<StoredBatch> {
    const batches = this.#batches
    for (let at = this.#search(({ first, count }) => first + count - 1 > after); at < batches.length; at++)
      yield batches[at]!
  }

  hasPage(page: number): boolean {
    return this.#pages.has(page)
  }

  /** The sequence number before the first retained publication that was stored at or after `time`. */
  before(time: number): number {
    return (this.#batches[this.#search((batch) => batch.time >= time)]?.first ?? this.head + 1) - 1
  }

  /** Like `before`, but the evicted publications that may have been stored at or after `time` follow the result. */
  owedAfter(time: number): number {
    const at = this.#search((batch) => batch.time >= time)
    const older = at > this.#start ? this.#batches[at - 1] : undefined
    return time > this.evictedAt ? this.before(time) : older ? older.first + older.count - 1 : 0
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

  /** Passes the evicted start of the log. If the reader has also lost later publications, `TopicState.read` does it. */
  skipEvicted(after: number, wants: Selector): { after: number; gap: Gap | undefined } {
    const start = this.first - 1
    const last = after < start ? this.lastEvicted(after, wants) : Number.POSITIVE_INFINITY
    if (last > start) return { after, gap: undefined }
    return { after: start, gap: last > after ? { reason: 'evicted', messages: start - after } : undefined }
  }

  /** The last publication that a reader may have lost, or `after` if it has lost none above that. */
  lastEvicted(after: number, wants: Selector): number {
    if (after >= this.evictedTo) return after
    const { prefix = '', since = 0 } = wants
    let to = Math.max(after, this.evictedFloor)
    for (const [key, { last, at }] of this.evicted) if (last > to && at >= since && wants(key)) to = last
    for (const [key, { last, at }] of this.floors)
      if (last > to && at >= since && (key.startsWith(prefix) || prefix.startsWith(key))) to = last
    return to
  }

  /** The evicted publications in `(after, to]`. It may be too high if the range has only a part of a thinned batch. */
  countEvicted(after: number, to: number): number {
    let evicted = to - after
    for (const { first, count, spans } of evicted > 0 ? this.batchesAfter(after) : []) {
      if (first > to) break
      const overlap = Math.min(to, first + count - 1) - Math.max(after, first - 1)
      evicted -= Math.max(0, overlap - (count - countOf(spans)))
    }
    return Math.max(0, evicted)
  }
}

function mark(losses: Map<string, Loss>, key: string, loss: Loss): void {
  const { last, at } = losses.get(key) ?? loss
  losses.delete(key)
  losses.set(key, { last: Math.max(last, loss.last), at: Math.max(at, loss.at) })
}

function countOf(spans: readonly TopicSpan[]): number {
  return spans.reduce((sum, span) => sum + span.count, 0)
}

function sizeOf({ spans, batch }: Pick<BatchSection, 'spans' | 'batch'>): number {
  return spans.reduce((sum, { key }) => sum + key.length + TOPIC_OVERHEAD, batch.length + BATCH_OVERHEAD)
}

export function diskSizeOf({ size, spans }: StoredBatch): number {
  return size - BATCH_OVERHEAD - spans.length * TOPIC_OVERHEAD + PAGE_OVERHEAD
}

/** Splits a `TopicSpan.key`. The queue group is empty unless the publication is a replayed dead letter. */
export function splitKey(key: string): [topic: string, queue: string] {
  const space = key.indexOf(' ')
  return space < 0 ? [key, ''] : [key.slice(0, space), key.slice(space + 1)]
}

export function producerKey(publisher: string, session: number): string {
  return `${publisher} ${session}`
}

/** Whether the batch has a wanted publication above `after`. */
export function hasWanted({ first, spans }: StoredBatch, after: number, wants: Selector): boolean {
  for (const { key, last } of spans) if (first + last > after && wants(key)) return true
  return false
}
