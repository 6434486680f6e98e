/** The append-only log of this node's publications. */

import { type Head, joinedLength } from '../../../protocols/envelope/header/head.ts'
import { decodeRecord } from '../../../protocols/publish-subscribe/log-codec.ts'
import type { LogEntry, LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { Clock, Disk, Timer } from '../../base/ports.ts'
import { storageError } from '../../storage/errors.ts'
import { openLog } from '../../storage/log/open-log.ts'
import { HEADER_BYTES } from '../../storage/log/record.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { StorageReport } from '../../storage/types.ts'
import type { LogLimits } from '../common/limits.ts'
import { CompactedScan, logEntryOf } from './compacted-scan.ts'
import type { EvictedTopics } from './core/evicted-topics.ts'
import { LogTail } from './core/log-tail.ts'
import { cutAfter, type LogCut, LogTimeline } from './core/log-timeline.ts'
import { MemoryCompactor } from './core/memory-compactor.ts'
import { PublishedTopics } from './core/published-topics.ts'
import { Retention } from './core/retention.ts'
import { DiskCompactor } from './disk-compactor.ts'
import { readLogId } from './log-id.ts'
import type { PackIndex } from './pack-codec.ts'
import { PackFiles } from './pack-files.ts'
import { DefiningRecords, RecordWriter } from './records.ts'
import { DiskScan, TailScan } from './scan.ts'
import type { Compactor, LogScan, ReadableLog } from './types.ts'

/** Estimated size of a record's header and topic. */
const RECORD_OVERHEAD_BYTES = 64

export interface PublicationLogComponents {
  clock: Clock
  limits: LogLimits
  /** The ID of a new log: this node's incarnation. */
  logId: number
  /** Returns a random id for this process run. Called at the first publication. */
  newRun(): number
  report: StorageReport
  /** Called when more entries become readable. */
  grown(): void
  /** Called when the write buffer has capacity again. */
  open(): void
  /**
   * Called with the number of latest publications that could not be written, and with how many of them on each
   * topic have no caller that is told.
   */
  failed(messages: number, topics: Map<string, number>): void
}

/**
 * Entries are numbered from 1. The tail is in memory; with a data folder, the log is also on disk within
 * `limits.retention`. Older entries of quiet topics outlast a flood in a `CompactedLog`.
 *
 * Invariant: readers never see an entry above `last`, because its number may be reused until it is on disk.
 */
export class PublicationLog implements ReadableLog {
  readonly #c: PublicationLogComponents
  readonly #recent: LogTail
  readonly #retention: Retention
  readonly topics = new PublishedTopics()
  readonly #inMemory: MemoryCompactor
  #onDisk: DiskCompactor | undefined
  #disk: SegmentLog | undefined
  #records: RecordWriter | undefined
  logId: number
  /** The last sequence number assigned. */
  #newest = 0
  last = 0
  /** The last sequence number written by a previous run. */
  began = 0
  /** The last entry's timestamp. It never decreases, even if the clock does. */
  #time = 0
  readonly #timeline = new LogTimeline()
  /** The wall-clock ms of the timeline's last span. The monotonic clock is read only once in each. */
  #spanTime: number | undefined
  readonly #started: { wall: number; monotonic: number }
  #run: number | undefined
  readonly #history: { run: number; sequence: number }[] = []
  /** The number of publications on each topic that wait in `confirm`. */
  readonly #confirming = new Map<string, number>()
  /** Bytes awaiting a write. */
  #unwritten = 0
  #timer: Timer | undefined
  #due = false
  /** Set while there are readers, so that entries are written without delay. */
  eager = false

  constructor(components: PublicationLogComponents) {
    this.#c = components
    this.logId = components.logId
    this.#started = { wall: components.clock.now(), monotonic: components.clock.monotonic() }
    this.#recent = new LogTail(components.limits.recent)
    this.#retention = new Retention(components.limits.retention)
    this.#inMemory = new MemoryCompactor({ ...components.limits.recent, age: components.limits.retention.age })
    this.#recent.evictor = this.#inMemory
  }

  /** Returns the compactor, after it has evicted what has expired. */
  #compactor(): Compactor {
    const compactor = this.#onDisk ?? this.#inMemory
    compactor.expire(this.#c.clock.now())
    return compactor
  }

  get evicted(): EvictedTopics {
    return this.#compactor().log.evicted
  }

  get durable(): boolean {
    return this.#disk !== undefined
  }

  get history(): LogHistory {
    return this.#history
  }

  get newest(): number {
    return this.#newest
  }

  get first(): number {
    return this.#compactor().log.first
  }

  /** Whether publishers must wait for the disk. */
  get full(): boolean {
    return this.#unwritten >= this.#c.limits.unwritten || this.#onDisk?.isBehind === true
  }

  /** Opens or creates the log on disk. Rejects with `ERR_STORAGE`. */
  async open(disk: Disk): Promise<void> {
    const { clock, limits, report, logId, open: progressed } = this.#c
    this.logId = await readLogId(disk, logId)
    const files = new PackFiles(disk, report)
    try {
      let index = await files.readIndex()
      const segments = await this.#openSegments(disk, index?.through)
      // The index is of another log, or of a later state than a restored one.
      if (index !== undefined && (index.logId !== this.logId || index.through > segments.last)) {
        await files.removeIndex()
        index = undefined
      }
      const retention = this.#retention
      const compactor = new DiskCompactor({ clock, limits, owner: this, segments, retention, files, progressed })
      await compactor.open(index, ({ topic, sequence }) => this.topics.note(topic, sequence))
      if (index !== undefined) this.#restoreHistory(index)
      this.#onDisk = compactor
      compactor.trim()
    } catch (cause) {
      throw storageError('the publication log cannot be opened', cause)
    }
  }

  /** Adds the runs whose segments are gone, so that their readers do not take the log for a restored one. */
  #restoreHistory({ history }: PackIndex): void {
    const [oldest] = this.#history
    const isEarlier = ({ run, sequence }: LogHistory[number]): boolean =>
      oldest === undefined || (run !== oldest.run && sequence < oldest.sequence)
    this.#history.unshift(...history.filter(isEarlier))
  }

  async #openSegments(disk: Disk, compactedThrough = 0): Promise<SegmentLog> {
    const { limits, report } = this.#c
    const defining = new DefiningRecords()
    const log = await openLog(disk, {
      // Trimming drops whole segments, so small ones keep disk use close to the limit.
      segmentBytes: Math.ceil(limits.retention.bytes / 16),
      report,
      visit: ({ index, payload }) => {
        const record = decodeRecord(index, payload)
        const { time, run = 0 } = record
        const topic = defining.of(record)?.topic
        if (topic === undefined) return
        if (this.last <= compactedThrough && index > compactedThrough) this.#retention.seal()
        // Entries that were deleted or damaged may have had any topic.
        if (index > this.last + 1) this.topics.unknownThrough = index - 1
        this.topics.note(topic, index)
        this.#time = Math.max(time, this.#time)
        this.#advance(run, index)
        this.#retention.add(index, this.#time, topic, HEADER_BYTES + payload.length)
      },
      onWritten: (_segment, _base, last) => this.#written(last),
      onFailed: (last) => this.#lost(last)
    })
    this.#disk = log
    this.#records = new RecordWriter(log)
    if (log.last > this.last) this.topics.unknownThrough = log.last
    this.#newest = this.last = this.began = this.#recent.base = log.last
    this.#recent.evictor = undefined
    return log
  }

  /** Makes a run's entries readable up to `sequence`. */
  #advance(run: number, sequence: number): void {
    if (sequence <= this.last) return
    this.last = sequence
    const mark = this.#history.at(-1)
    if (mark?.run === run) mark.sequence = sequence
    else this.#history.push({ run, sequence })
  }

  /** Returns the entry's sequence number. With a `head`, `bytes` are the rest of the message. */
  append(topic: string, bytes: Uint8Array, head?: Head): number {
    const now = Math.floor(this.#c.clock.now())
    const time = (this.#time = Math.max(this.#time, now))
    const sequence = ++this.#newest
    if (now !== this.#spanTime) {
      this.#spanTime = now
      this.#timeline.add(sequence, this.#c.clock.monotonic() + 1)
    }
    const run = (this.#run ??= this.#c.newRun())
    this.#recent.push(sequence, time, topic, bytes, head)
    this.topics.note(topic, sequence)
    if (this.#records === undefined) {
      this.#advance(run, sequence)
      if (this.eager) this.#schedule()
      return sequence
    }
    const size = this.#records.append(time, run, topic, bytes, head)
    this.#unwritten += joinedLength(head, bytes) + RECORD_OVERHEAD_BYTES
    this.#retention.add(sequence, time, topic, size)
    if (this.eager || this.#unwritten >= this.#c.limits.group) this.#schedule()
    else this.#timer ??= this.#c.clock.after(this.#c.limits.writeDelay, () => this.#write())
    return sequence
  }

  /** Batches the writes and reader notifications of one event-loop iteration. */
  #schedule(): void {
    if (this.#due) return
    this.#due = true
    this.#c.clock.endOfIteration(() => {
      this.#due = false
      if (this.#disk === undefined) this.#c.grown()
      else this.#write()
    })
  }

  #write(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    // Failures are reported through `synced` and `failed`.
    this.#disk!.sync().catch(() => {})
  }

  /** Resolves once all appended entries are on disk. Rejects with `ERR_STORAGE`. */
  async synced(): Promise<void> {
    await this.#disk?.sync()
  }

  /** Like `synced`, for a publication whose caller is told of a failure. Its readers then are not. */
  async confirm(topic: string): Promise<void> {
    const count = (change: number): void => {
      const waiting = (this.#confirming.get(topic) ?? 0) + change
      if (waiting === 0) this.#confirming.delete(topic)
      else this.#confirming.set(topic, waiting)
    }
    count(1)
    try {
      await this.#disk?.sync()
    } finally {
      count(-1)
    }
  }

  #written(last: number): void {
    this.#advance(this.#run!, last)
    if (last === this.#newest) this.#unwritten = 0
    else this.#unwritten = this.#recent.sizeAbove(last, RECORD_OVERHEAD_BYTES)
    this.#c.grown()
    this.#onDisk?.trim()
    this.#c.open()
  }

  #lost(last: number): void {
    const lost = this.#recent.between(Math.max(last, this.#recent.base), this.#newest, Number.POSITIVE_INFINITY)
    const unreported = new Map<string, number>()
    for (const { topic } of lost)
      unreported.set(topic, (unreported.get(topic) ?? -(this.#confirming.get(topic) ?? 0)) + 1)
    this.#c.failed(this.#newest - last, new Map(unreported.entries().filter(([, count]) => count > 0)))
    this.#newest = last
    this.#unwritten = 0
    this.#recent.truncate(last)
    this.#timeline.truncate(last)
    this.#spanTime = undefined
    this.#retention.truncate(last)
    this.#onDisk?.trim()
    this.#c.open()
  }

  end(): number | Promise<number> {
    const newest = this.#newest
    if (this.last === newest) return newest
    // After a failed write, the lost numbers are reused.
    const reached = () => Math.min(newest, this.last)
    return this.synced().then(reached, reached)
  }

  cutAt(time: number): LogCut {
    const { wall, monotonic } = this.#started
    if (time > monotonic) return cutAfter(this.#timeline.before(time) ?? this.#newest)
    return { after: 0, time: Math.floor(wall - (monotonic - time)), timedThrough: this.began }
  }

  before(time: number): number {
    const { log } = this.#compactor()
    return log.before(time) ?? Math.max(log.through, this.#retention.before(time))
  }

  /**
   * Returns the entries in memory above `after`, unless none can match the pattern. `evictedTopic` is set if such
   * entries may have matched and are no longer in memory.
   */
  recentSince(pattern: string, after: number): { entries: LogEntry[]; evictedTopic?: string | undefined } {
    if (!this.topics.mayMatch(pattern, after, this.#newest)) return { entries: [] }
    const { base } = this.#recent
    const entries = this.#recent.between(Math.max(after, base), this.#newest, Number.POSITIVE_INFINITY)
    if (this.durable) return { entries, evictedTopic: this.topics.find(pattern, after, base) }
    const lost = this.evicted.of(pattern)
    const older = this.#inMemory.log.packs
      .flatMap((pack) => this.#inMemory.read(pack))
      .filter(({ sequence, topic }) => sequence > after && matches(pattern, topic))
    const evictedTopic = lost.through > after ? lost.topic : undefined
    return { entries: [...older.map(logEntryOf), ...entries], evictedTopic }
  }

  scan(after: number, pattern = '>'): LogScan {
    const compactor = this.#compactor()
    return new CompactedScan(compactor, pattern, after, this.#recent, (at) => {
      const recent = new TailScan(this, this.#recent, at)
      return this.#disk === undefined ? recent : new DiskScan(compactor.log, this.#recent, this.#disk, recent)
    })
  }

  async close(): Promise<void> {
    this.#timer?.cancel()
    await this.#onDisk?.close()
    await this.#disk?.close()
  }
}
