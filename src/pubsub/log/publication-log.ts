/** The append-only log of this node's publications. */

import { type Head, joinedLength } from '../../../protocols/envelope/header/head.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { decodeRecord } from '../../../protocols/publish-subscribe/log-codec.ts'
import type { LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import type { Clock, Disk, Timer } from '../../base/ports.ts'
import { storageError } from '../../storage/errors.ts'
import { openLog } from '../../storage/log/open-log.ts'
import { HEADER_BYTES } from '../../storage/log/record.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { StorageReport } from '../../storage/types.ts'
import type { LogLimits } from '../common/limits.ts'
import type { LogNeeds } from './core/compacted-log.ts'
import { LogTail } from './core/log-tail.ts'
import { cutAfter, type LogCut, LogTimeline } from './core/log-timeline.ts'
import { MemoryCompactor } from './core/memory-compactor.ts'
import { Retention, type RetentionBounds, weightOf } from './core/retention.ts'
import { TopicIndex } from './core/topic-index.ts'
import { DiskCompactor } from './disk-compactor.ts'
import { readLogId } from './log-id.ts'
import type { PackIndex } from './pack-codec.ts'
import { PackFiles } from './pack-files.ts'
import { DefiningRecords, RecordWriter } from './records.ts'
import { type Compactor, LogScan } from './scan.ts'

/** Estimated size of a record's header and topic. */
export const RECORD_OVERHEAD_BYTES = 64
/** The most that cursors may hold in memory, whatever the limit for a disk is. */
const MAX_MEMORY_BYTES = 64 * 2 ** 20
const RETRY_MS = 1_000

export interface PublicationLogComponents {
  clock: Clock
  limits: LogLimits
  /** The ID of a new log: this node's incarnation. */
  logId: number
  cursors: LogNeeds
  /** Returns a random id for this process run. Called at the first publication. */
  newRun(): number
  report: StorageReport
  /** Called when `full` may have become false. */
  open(): void
  /** Called when writes begin to fail, with the number of entries that are only in memory. */
  failed(messages: number): void
}

/**
 * Entries are numbered from 1. The tail is in memory. With a data folder, the log is also on disk within
 * `limits.retention`. It never evicts an entry that a cursor needs.
 *
 * Readers see entries before they are written. A crash may lose those and reuse their numbers, which `history` reveals.
 */
export class PublicationLog {
  readonly #c: PublicationLogComponents
  readonly #recent: LogTail
  readonly #retention: Retention
  readonly topics = new TopicIndex()
  #compactor: Compactor
  #onDisk: DiskCompactor | undefined
  #disk: SegmentLog | undefined
  #records: RecordWriter | undefined
  /** The limits that cursors share. */
  bounds: RetentionBounds
  logId: number
  /** The last sequence number assigned, the last one on disk, and the last one that a previous run wrote. */
  newest = 0
  written = 0
  began = 0
  /** The last entry's timestamp. It never decreases, even if the clock does. */
  time = 0
  /** Set while writes fail. The log then takes no entries, and keeps the unwritten ones in memory for a retry. */
  failure: MeshError | undefined
  readonly #timeline = new LogTimeline()
  /** The wall-clock ms of the timeline's last span. The monotonic clock is read only once in each. */
  #spanTime: number | undefined
  readonly #started: { wall: number; monotonic: number }
  #run: number | undefined
  readonly #history: { run: number; sequence: number }[] = []
  /** Bytes awaiting a write. */
  #unwritten = 0
  #timer: Timer | undefined
  #isClosed = false

  constructor(components: PublicationLogComponents) {
    const { clock, limits, logId, cursors } = (this.#c = components)
    this.logId = logId
    this.#started = { wall: clock.now(), monotonic: clock.monotonic() }
    this.#retention = new Retention(limits.retention)
    this.bounds = { ...limits.retention, bytes: Math.min(limits.retention.bytes, MAX_MEMORY_BYTES) }
    const inMemory = (this.#compactor = new MemoryCompactor(this.bounds, limits.recent, this.topics, cursors))
    this.#recent = new LogTail(limits.recent, (block, bytes) =>
      this.durable ? block.last <= this.written : inMemory.evict(block, bytes)
    )
  }

  get durable(): boolean {
    return this.#disk !== undefined
  }

  get history(): LogHistory {
    return this.#history
  }

  /** The oldest retained entry, after those that are too old have been evicted. */
  get first(): number {
    this.#compactor.expire(this.#c.clock.now())
    return this.#compactor.log.first
  }

  /** Only entries up to this one may have been evicted. */
  get compactedThrough(): number {
    return this.durable ? Math.min(this.#compactor.log.through, this.#recent.base) : this.#recent.base
  }

  /** Whether publishers must wait for the disk. */
  get full(): boolean {
    return this.#unwritten >= this.#c.limits.unwritten || this.#onDisk?.isBehind === true
  }

  /** Opens or creates the log on disk. `identified` is awaited before the entries are read. Rejects with `ERR_STORAGE`. */
  async open(disk: Disk, identified?: () => Promise<void>): Promise<void> {
    const { limits, report, logId, cursors, open: progressed } = this.#c
    this.logId = await readLogId(disk, logId)
    this.bounds = limits.retention
    await identified?.()
    const files = new PackFiles(disk, report)
    try {
      let index = await files.readIndex()
      const segments = await this.#openSegments(disk, index?.through)
      // The index is of another log, or of a later state than a restored one.
      if (index !== undefined && (index.logId !== this.logId || index.through > segments.last)) {
        await files.removeIndex()
        index = undefined
      }
      const parts = { segments, files, progressed, cursors, retention: this.#retention, topics: this.topics }
      const compactor = new DiskCompactor({ ...this.#c, ...parts, owner: this })
      await compactor.open(index)
      if (index !== undefined) this.#restoreHistory(index)
      this.#compactor = this.#onDisk = compactor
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
    const { limits, report, cursors } = this.#c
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
        if (this.newest <= compactedThrough && index > compactedThrough) this.#retention.seal()
        // Damaged entries may have had any topic.
        if (index > Math.max(this.newest, compactedThrough) + 1) this.topics.evictUnknown(index - 1)
        this.time = Math.max(time, this.time)
        this.#advance(run, index)
        this.#retention.add(index, this.time, topic, HEADER_BYTES + payload.length)
        if (index <= compactedThrough) return
        this.topics.add(topic, index, weightOf(HEADER_BYTES + payload.length, this.bounds))
        cursors.weigh(topic, index, HEADER_BYTES + payload.length)
      },
      onWritten: (_segment, _base, last) => this.#onWritten(last),
      onFailed: (_last, error) => this.#onFailed(error)
    })
    this.#disk = log
    this.#records = new RecordWriter(log)
    if (log.last > Math.max(this.newest, compactedThrough)) this.topics.evictUnknown(log.last)
    this.newest = this.written = this.began = this.#recent.base = log.last
    return log
  }

  #advance(run: number, sequence: number): void {
    this.newest = sequence
    const mark = this.#history.at(-1)
    if (mark?.run === run) mark.sequence = sequence
    else this.#history.push({ run, sequence })
  }

  /** Returns the entry's sequence number. With a `head`, `bytes` are the rest of the message. Requires no `failure`. */
  append(topic: string, bytes: Uint8Array, head?: Head): number {
    const { clock, limits } = this.#c
    const now = Math.floor(clock.now())
    const time = (this.time = Math.max(this.time, now))
    const sequence = this.newest + 1
    if (now !== this.#spanTime) {
      this.#spanTime = now
      this.#timeline.add(sequence, clock.monotonic() + 1)
    }
    const run = (this.#run ??= this.#c.newRun())
    const size = joinedLength(head, bytes)
    const stored = this.#records?.append(time, run, topic, bytes, head)
    this.#advance(run, sequence)
    this.topics.add(topic, sequence, weightOf(stored ?? size, this.bounds))
    this.#recent.push(sequence, time, topic, bytes, head)
    if (stored === undefined) return sequence
    this.#retention.add(sequence, time, topic, stored)
    this.#unwritten += size + RECORD_OVERHEAD_BYTES
    if (this.full) this.#write()
    else this.#timer ??= clock.after(limits.writeDelay, this.#write)
    return sequence
  }

  readonly #write = (): void => {
    this.#timer?.cancel()
    this.#timer = undefined
    // Failures are reported through `failure`.
    this.synced().catch(() => {})
  }

  /** Resolves once all appended entries are on disk. Rejects with `ERR_STORAGE`. */
  async synced(): Promise<void> {
    if (this.#disk === undefined) return
    // A failed write has discarded its records.
    for (const { time, topic, bytes, head } of this.#recent.above(this.#disk.last, Number.POSITIVE_INFINITY))
      this.#records!.append(time, this.#run!, topic, bytes, head)
    await this.#disk.sync()
  }

  #onWritten(last: number): void {
    this.written = last
    this.#unwritten = last === this.newest ? 0 : this.#recent.sizeAbove(last, RECORD_OVERHEAD_BYTES)
    this.failure = undefined
    this.#onDisk?.trim()
    this.#c.open()
  }

  #onFailed(error: MeshError): void {
    if (this.failure === undefined) this.#c.failed(this.newest - this.written)
    this.failure = error
    this.#timer?.cancel()
    if (!this.#isClosed) this.#timer = this.#c.clock.after(RETRY_MS, this.#write)
    this.#onDisk?.trim()
    this.#c.open()
  }

  /** Frees the memory that cursors have given up. */
  trim(): void {
    this.#recent.trim()
  }

  /** Locates a monotonic time in the log. It may be too early, but is never too late. */
  cutAt(time: number): LogCut {
    const { wall, monotonic } = this.#started
    if (time > monotonic) return cutAfter(this.#timeline.before(time) ?? this.newest)
    return { after: 0, time: Math.floor(wall - (monotonic - time)), timedThrough: this.began }
  }

  /** Returns a sequence number below all entries published at or after `time` (wall-clock ms). */
  before(time: number): number {
    const { log } = this.#compactor
    return log.before(time) ?? Math.max(log.through, this.#retention.before(time))
  }

  scan(): LogScan {
    return new LogScan(this.#compactor, this.#recent, this.#disk)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#timer?.cancel()
    if (this.failure !== undefined) await this.synced().catch(() => {})
    await this.#onDisk?.close()
    await this.#disk?.close()
  }
}
