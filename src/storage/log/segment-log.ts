/** A segmented append-only log with group commit. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Disk, DiskFile } from '../../base/ports.ts'
import { closedError, corruptError, storageError } from '../errors.ts'
import type { StorageReport, WriteKind } from '../types.ts'
import { CommitGroup } from './commit-group.ts'
import { damageEvent } from './damage.ts'
import type { DamageHandler, RecordVisitor } from './recovery.ts'
import type { Cost, Reserve } from './reserve.ts'
import { type Gap, scan } from './scan.ts'
import type { Segment } from './segment.ts'
import { Segments } from './segments.ts'

export interface LogOptions {
  /** The size at which a new segment begins. Default 64 MiB. */
  readonly segmentBytes?: number | undefined
  readonly report?: StorageReport | undefined
  /** Decides on damage that is found at opening. By default, unrepaired damage is `ERR_CORRUPT`. */
  readonly onDamage?: DamageHandler | undefined
  /** Space for writes that find the disk full. Records count as `drain` unless they are charged otherwise. */
  readonly reserve?: Reserve | undefined
  /** Runs before each group is written. A rejection fails the group. */
  readonly beforeWrite?: ((cost: Cost) => Promise<void> | undefined) | undefined
  /** Receives each existing record in order when the log opens. */
  readonly visit?: RecordVisitor | undefined
  /** Called before waiters resume. The group that ends with record `last` starts at offset `base` of `segment`. */
  readonly onWritten?: ((segment: Segment, base: number, last: number) => void) | undefined
  /** Called before waiters are rejected. All records above `last` have been discarded. */
  readonly onFailed?: ((last: number, error: MeshError) => void) | undefined
}

const ignore = (): void => {}

const SEGMENT_BYTES = 67_108_864
/** Records that no caller waits for are written once they reach this size. */
const WRITE_BYTES = 262_144

/**
 * Records have consecutive indexes, and the oldest segments can be dropped. One write and fdatasync is in flight at a
 * time. All records appended meanwhile share the next one.
 *
 * After a failed write or fdatasync, the file's content is unknown. A second fdatasync proves nothing, because the
 * kernel may have marked the lost pages clean (Rebello et al., "Can Applications Recover from fsync Failures?", USENIX
 * ATC 2020). The log therefore ends the segment at its last synced record, starts a new one and rejects the waiters.
 *
 * @example
 * const log = await openLog(disk)
 * const index = log.append(record)
 * await log.sync()
 * for await (const [index, record] of log.read(1)) …
 */
export class SegmentLog {
  readonly #disk: Disk
  readonly #options: LogOptions
  /** The size at which a new segment begins. */
  readonly segmentBytes: number
  readonly #segments: Segments
  /** The active segment. Undefined after a failure, until a new one is created. */
  #current: Segment | undefined
  #last: number
  /** Every record up to here is on disk. */
  #written: number
  /** The group that accepts appends. */
  #open = new CommitGroup()
  /** The group being written. Empty if there is none. */
  #inFlight = new CommitGroup()
  #running: Promise<void> | undefined
  #closed = false
  /** The next write begins a new segment. */
  #rollOver = false
  /** Damaged ranges that were reported, as `<segment>:<offset>`. */
  readonly #reported = new Set<string>()

  constructor(disk: Disk, options: LogOptions, segments: Segment[], last: number) {
    this.#disk = disk
    this.#options = options
    this.segmentBytes = options.segmentBytes ?? SEGMENT_BYTES
    this.#segments = new Segments(disk, segments)
    this.#current = segments.at(-1)
    this.#last = last
    this.#written = last
  }

  /** Index of the oldest retained record. It exceeds `last` if the log is empty. */
  get first(): number {
    return this.segments[0]!.first
  }

  /** Index of the newest record, including unsynced ones. 0 before the first append. */
  get last(): number {
    return this.#last
  }

  /** The total size of all segments. */
  get bytes(): number {
    return this.#segments.bytes
  }

  /** The size of the group that the next record joins. A group is written to one segment. */
  get openBytes(): number {
    return this.#open.size
  }

  /** Oldest first. The last is the active segment. */
  get segments(): readonly Segment[] {
    return this.#segments.all
  }

  /** Copies a record into the log and returns its index. Call `sync` to make it durable. */
  append(record: Uint8Array): number {
    this.place(record)
    return this.#last
  }

  /** Like `append`, but returns the record's offset in its group. `onWritten` reports the group's position. */
  place(record: Uint8Array): number {
    if (this.#closed) throw closedError()
    const index = ++this.#last
    const at = this.#open.add(index, index - this.#written, record)
    if (this.#due) this.#run()
    return at
  }

  /** Appends to the newest record if it is still open and fits. Returns the offset in its payload, or -1. */
  extend(payload: Uint8Array, maxBytes: number): number {
    const at = this.#open.extend(payload, maxBytes)
    if (at >= 0 && this.#due) this.#run()
    return at
  }

  /** Declares the kind of the bytes that were just appended. */
  charge(kind: WriteKind, bytes: number): void {
    if (kind === 'intake') this.#open.cost.intake += bytes
    else if (kind === 'normal') this.#open.cost.normal += bytes
  }

  /** Makes the next write begin a new segment, so that the current one can be dropped. */
  rollOver(): void {
    this.#rollOver = true
  }

  /**
   * Resolves once all records appended so far are on disk. Rejects with `ERR_STORAGE` if a write fails. All unsynced
   * records are then discarded, and their indexes are reused.
   */
  sync(): Promise<void> {
    if (this.#closed) return Promise.reject(closedError())
    if (!this.#open.isEmpty) {
      const { ended } = this.#open
      this.#run()
      return ended
    }
    return this.#inFlight.isEmpty ? Promise.resolve() : this.#inFlight.ended
  }

  /**
   * The records from an index on, up to the last that was appended when it was asked for. Damaged records are reported
   * and skipped, so the indexes have a hole. With `strict`, unrepaired damage is `ERR_CORRUPT`.
   */
  async *read(from: number, strict = false): AsyncGenerator<readonly [index: number, record: Uint8Array]> {
    await this.sync()
    const to = this.#written
    let due = from
    for (
      let segment = this.#segments.after(undefined);
      segment !== undefined;
      segment = this.#segments.after(segment)
    ) {
      const fence = Math.min(this.#segments.after(segment)?.first ?? Number.POSITIVE_INFINITY, to + 1)
      due = Math.max(due, segment.first)
      if (due >= fence) continue
      const gaps: Gap[] = []
      const release = segment.hold()
      try {
        for await (const records of scan(segment.file, segment.before(due), (gap) => gaps.push(gap), segment.end)) {
          for (const { index, offset, payload } of records) {
            if (index < due) continue
            if (index >= fence) break
            if (index > due)
              this.#skipped(
                segment,
                gaps.findLast((gap) => gap.offset < offset),
                strict
              )
            due = index + 1
            // Yield a copy, so that the record does not retain the whole read buffer.
            yield [index, new Uint8Array(payload)]
          }
        }
        if (due < fence) this.#skipped(segment, gaps.at(-1), strict)
      } finally {
        release()
      }
    }
  }

  /** `gap` is undefined if the file ends too early. */
  #skipped(segment: Segment, gap: Gap | undefined, strict: boolean): void {
    const lost = gap ?? { offset: segment.end, bytes: 0 }
    this.reportDamage(segment, lost)
    if (strict && !segment.repaired.has(lost.offset)) throw corruptError(segment.path, lost.offset)
  }

  /** Deletes the segments that contain only records before `index`. */
  async dropBefore(index: number): Promise<void> {
    while (this.segments.length > 1 && this.segments[1]!.first <= index) await this.dropOldest()
  }

  /** Deletes the oldest segment unless it is active. Calls must not overlap. */
  dropOldest(): Promise<void> {
    return this.#segments.dropOldest()
  }

  /** Reports each unrepaired range once. */
  reportDamage(segment: Segment, gap: Gap): void {
    const id = `${segment.number}:${gap.offset}`
    if (segment.repaired.has(gap.offset) || this.#reported.has(id)) return
    this.#reported.add(id)
    this.#options.report?.(damageEvent(this.#disk, segment, gap))
  }

  async close(): Promise<void> {
    if (this.#closed) return
    const ended = this.sync().catch(() => {})
    this.#closed = true
    await ended
    await this.#running
    await this.#markEnd()
    await this.#segments.close()
  }

  /**
   * Marks a clean shutdown with an empty segment, which proves that all earlier records were synced. It also overrides
   * the records of a failed write.
   */
  async #markEnd(): Promise<void> {
    if (this.#current?.isEmpty !== true) await this.#begin(this.#written + 1).catch(ignore)
  }

  /** True if a caller waits for the open group or it is large enough to write. */
  get #due(): boolean {
    return this.#open.awaited || this.#open.size >= WRITE_BYTES
  }

  #run(): void {
    this.#running ??= this.#writeAll()
  }

  async #writeAll(): Promise<void> {
    // Let synchronous appends join the group.
    await undefined
    while (this.#due) {
      const group = this.#open
      this.#open = this.#inFlight
      this.#inFlight = group
      try {
        await this.#write(group)
        this.#written = group.last
        group.end()
      } catch (cause) {
        await this.#giveUp(cause)
      }
    }
    this.#running = undefined
  }

  async #write(group: CommitGroup): Promise<void> {
    const { reserve, beforeWrite } = this.#options
    const prepared = beforeWrite?.(group.cost)
    if (prepared !== undefined) await prepared
    try {
      await this.#put(group)
    } catch (error) {
      if (reserve === undefined) throw error
      // Unlike a second fdatasync, this is safe: it writes every byte of the group again.
      await reserve.retry(error, group.size, group.cost, () => this.#put(group))
    }
  }

  async #put(group: CommitGroup): Promise<void> {
    if (this.#current === undefined || this.#rollOver || this.#current.end >= this.segmentBytes) {
      await this.#begin(group.first)
    }
    const segment = this.#current!
    const base = segment.end
    await writeThrough(segment.file, group.bytes, base)
    segment.end = base + group.size
    segment.mark(group.first, base)
    this.#options.onWritten?.(segment, base, group.last)
  }

  async #begin(first: number): Promise<void> {
    this.#current = undefined
    this.#rollOver = false
    this.#current = await this.#segments.add(first)
  }

  /**
   * Discards all unsynced records before rejecting their waiters. Truncation works on a full disk, and a new segment
   * fences them off even if the kernel has lost pages. If both fail, rejected records can reappear after a crash, until
   * a later write succeeds.
   */
  async #giveUp(cause: unknown): Promise<void> {
    if (this.#current !== undefined) {
      await cutBack(this.#current).catch(ignore)
      await this.#begin(this.#written + 1).catch(ignore)
    }
    this.#last = this.#written
    const error = storageError('cannot write to the data folder', cause)
    this.#options.onFailed?.(this.#written, error)
    this.#inFlight.end(error)
    this.#open.end(error)
  }
}

function writeThrough(file: DiskFile, bytes: Uint8Array, at: number): Promise<void> {
  return file.writeThrough?.(bytes, at) ?? writeAndSync(file, bytes, at)
}

async function writeAndSync(file: DiskFile, bytes: Uint8Array, at: number): Promise<void> {
  await file.write(bytes, at)
  await file.sync()
}

async function cutBack({ file, end }: Segment): Promise<void> {
  await file.truncate(end)
  await file.sync()
}
