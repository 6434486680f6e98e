/** A FIFO queue on disk for messages that overflow a mailbox or subscription. */

import type { MeshError } from '../../protocols/errors.ts'
import type { Disk } from '../base/ports.ts'
import { openLog } from './open-log.ts'
import { isDiskFull, type Reserve } from './reserve.ts'
import type { SegmentLog } from './segment-log.ts'
import type { StorageReport } from './types.ts'

/** The first byte of each record. */
const Mark = {
  /** The only copy of an item. It is delivered after a restart. */
  own: 0,
  /** The sender retries the item until it is acknowledged, so it is skipped after a restart. */
  guarded: 1,
  /** A checkpoint: all items up to the following index were delivered. */
  taken: 2
} as const

const TAKEN_BYTES = 9
/** Also bounds the disk space that a drained queue keeps. */
const SEGMENT_BYTES = 8 * 2 ** 20
/** Each guarded item keeps an object in memory, about 16 MB in total at this limit. */
const MAX_GUARDED = 65_536

export interface SpillHost<T> {
  /** The item is on disk, so its bytes can be released. */
  stored(item: T): void
  /** The item will never be delivered from this queue. */
  failed(item: T, error: MeshError): void
  /** These unguarded items were read but cannot be delivered, because the checkpoint could not be written. */
  lost(records: readonly Uint8Array[], error: MeshError): void
  /** The folder is open and contains `left` items from an earlier owner. */
  opened(left: number): void
  /** The folder is no longer usable. All guarded items were reported to `failed`. */
  broken(error: MeshError): void
}

export interface Spilled<T> {
  readonly bytes: Uint8Array
  /** The object passed to `push`, for guarded items only. */
  readonly item: T | undefined
}

/**
 * An item leaves memory once it is synced. Unguarded items survive a restart. A checkpoint is synced before each batch
 * is returned, so no item is delivered twice and a crash loses at most one batch.
 */
export class SpillQueue<T> {
  readonly #host: SpillHost<T>
  readonly #maxBytes: number
  readonly #guards = new Map<number, T>()
  #log: SegmentLog | undefined
  #opening: Promise<void> | undefined
  #broken: MeshError | undefined
  #closed = false
  #ended: Promise<void> | undefined
  /** Items pushed before the folder was open. */
  #early: { bytes: Uint8Array; item: T; guarded: boolean }[] = []
  #pending: { index: number; item: T; bytes: number }[] = []
  #flushing = false
  readonly #reserve: Reserve | undefined
  /** Pushes are refused, so that they cannot fail the write that hands items out on a full disk. */
  #paused = false
  #reader: AsyncGenerator<readonly [number, Uint8Array]> | undefined
  #taking: Promise<unknown> | undefined
  /** The index of the next record to read. */
  #next = 1
  #length = 0
  #bytes = 0

  /** `maxBytes` limits the queued bytes. `free` resolves when the previous owner has released the folder. */
  constructor(
    disk: Disk,
    maxBytes: number,
    report: StorageReport,
    host: SpillHost<T>,
    free?: Promise<void>,
    reserve?: Reserve
  ) {
    this.#reserve = reserve
    this.#host = host
    this.#maxBytes = maxBytes
    this.#opening = this.#open(disk, report, free)
  }

  get length(): number {
    return this.#length
  }

  /** True if the queue has items, or may have some because it is still opening. */
  get active(): boolean {
    return this.#length > 0 || this.#opening !== undefined
  }

  /** Queues a copy of the bytes. Returns false if the queue is full or unusable. */
  push(bytes: Uint8Array, item: T, guarded: boolean): boolean {
    if (this.#closed || this.#broken !== undefined || this.#bytes + bytes.length > this.#maxBytes) return false
    if (this.#paused || (guarded && this.#guards.size >= MAX_GUARDED)) return false
    this.#length++
    this.#bytes += bytes.length
    if (this.#log === undefined) this.#early.push({ bytes, item, guarded })
    else this.#append(this.#log, bytes, item, guarded)
    return true
  }

  /** Takes up to `count` items, stopping once they reach `bytes`. Calls must not overlap. Never rejects. */
  take(count: number, bytes: number): Promise<Spilled<T>[]> {
    const taken = this.#take(count, bytes)
    this.#taking = taken
    return taken
  }

  async #take(count: number, bytes: number): Promise<Spilled<T>[]> {
    await this.#opening
    const log = this.#log
    if (log === undefined) return []
    const taken: Spilled<T>[] = []
    const { first } = log
    try {
      await this.#retryAlone(() => this.#read(log, taken, count, bytes))
      if (taken.length === 0) return taken
      // The queue was closed during the read. Unguarded items stay on disk for the next owner.
      if (this.#closed) return taken.filter(({ item }) => item !== undefined)
      await this.#retryAlone(() => this.#markTaken(log))
      await log.dropBefore(this.#next)
      // The reserve gets back what it lent, as far as that is free now.
      if (this.#length === 0 || log.first > first) await this.#reserve?.refill()
      return taken
    } catch (error) {
      this.#fail(taken, error as MeshError)
      return taken.filter(({ item }) => item !== undefined)
    }
  }

  async #markTaken(log: SegmentLog): Promise<void> {
    const release = this.#length === 0 && this.#reserve?.low === true
    if (release) {
      // Only marks are left. The disk gets the last segment's space back once no reader holds it open.
      log.rollOver()
      this.#next = log.last + 1
    }
    log.append(takenUpTo(this.#next - 1))
    await log.sync()
    if (release) await this.#closeReader()
  }

  /** A step can fail because pushes in the same write did not fit. It is then repeated without them. */
  async #retryAlone(step: () => Promise<void>): Promise<void> {
    try {
      await step()
    } catch (error) {
      if (!isDiskFull(error)) throw error
      this.#paused = true
      await this.#closeReader()
      await this.#log!.sync().catch(() => {})
      await step()
    } finally {
      this.#paused = false
    }
  }

  async #closeReader(): Promise<void> {
    await this.#reader?.return(undefined)
    this.#reader = undefined
  }

  async #read(log: SegmentLog, taken: Spilled<T>[], count: number, bytes: number): Promise<void> {
    let size = 0
    while (taken.length < count && size < bytes && this.#next <= log.last) {
      const end = this.#reader === undefined ? log.last : 0
      this.#reader ??= log.read(this.#next, true)
      const { done, value } = await this.#reader.next()
      if (done) {
        // A new reader that finds nothing has only records ahead that a repair gave up.
        this.#next = Math.max(this.#next, end + 1)
        this.#reader = undefined
        continue
      }
      const [index, record] = value
      this.#next = index + 1
      if (record[0] === Mark.taken) continue
      const item = this.#guards.get(index)
      this.#guards.delete(index)
      if (record[0] === Mark.guarded && item === undefined) continue
      taken.push({ bytes: record.subarray(1), item })
      size += record.length - 1
      this.#length--
      this.#bytes = Math.max(0, this.#bytes - record.length + 1)
    }
  }

  /**
   * Stops the queue after a disk failure. Unguarded items stay on disk for the next start, and those already read are
   * reported as lost.
   */
  #fail(taken: readonly Spilled<T>[], error: MeshError): void {
    this.#broken = error
    this.#length = this.#bytes = 0
    const own = taken.filter(({ item }) => item === undefined).map(({ bytes }) => bytes)
    if (own.length > 0) this.#host.lost(own, error)
    for (const item of this.abandon()) this.#host.failed(item, error)
    this.#host.broken(error)
  }

  /** Removes and returns the guarded items, so that the closing owner can settle them. */
  abandon(): T[] {
    const guarded = [...this.#guards.values(), ...this.#early.filter((one) => one.guarded).map(({ item }) => item)]
    this.#guards.clear()
    return guarded
  }

  /** Drops all queued items. */
  async discard(): Promise<void> {
    await this.#opening
    const log = this.#log
    if (log === undefined || this.#length === 0) return
    log.append(takenUpTo(log.last))
    await log.sync()
    await log.dropBefore(log.last)
    this.#length = this.#bytes = 0
  }

  /** Resolves once all pushed items are on disk and the folder is released. Remaining items stay in it. */
  close(): Promise<void> {
    this.#ended ??= this.#close()
    return this.#ended
  }

  async #close(): Promise<void> {
    this.#closed = true
    await this.#opening
    // An unfinished reader would keep its segment open.
    await this.#taking
    await this.#closeReader()
    await this.#log?.close()
  }

  async #open(disk: Disk, report: StorageReport, free: Promise<void> | undefined): Promise<void> {
    try {
      await free
      const left: { index: number; bytes: number }[] = []
      let handedOut = 0
      const log = await openLog(disk, {
        segmentBytes: SEGMENT_BYTES,
        report,
        reserve: this.#reserve,
        visit: ({ index, payload }) => {
          if (payload[0] === Mark.own) left.push({ index, bytes: payload.length - 1 })
          if (payload[0] !== Mark.taken) return
          const upTo = Number(payload.readBigUInt64LE(1))
          while (handedOut < left.length && left[handedOut]!.index <= upTo) handedOut++
        }
      })
      left.splice(0, handedOut)
      this.#next = left[0]?.index ?? log.last + 1
      this.#length += left.length
      this.#bytes += left.reduce((sum, { bytes }) => sum + bytes, 0)
      this.#log = log
      this.#opening = undefined
      for (const { bytes, item, guarded } of this.#early.splice(0)) this.#append(log, bytes, item, guarded)
      this.#host.opened(left.length)
    } catch (error) {
      this.#broken = error as MeshError
      this.#opening = undefined
      const early = this.#early.splice(0)
      this.#length = this.#bytes = 0
      for (const { item } of early) this.#host.failed(item, this.#broken)
      this.#host.broken(this.#broken)
    }
  }

  #append(log: SegmentLog, bytes: Uint8Array, item: T, guarded: boolean): void {
    const record = Buffer.allocUnsafe(bytes.length + 1)
    record[0] = guarded ? Mark.guarded : Mark.own
    record.set(bytes, 1)
    const index = log.append(record)
    log.charge('intake', record.length)
    if (guarded) this.#guards.set(index, item)
    this.#pending.push({ index, item, bytes: bytes.length })
    if (!this.#flushing) void this.#flush(log)
  }

  async #flush(log: SegmentLog): Promise<void> {
    this.#flushing = true
    while (this.#pending.length > 0) {
      const pending = this.#pending
      this.#pending = []
      try {
        await log.sync()
        for (const { item } of pending) this.#host.stored(item)
      } catch (error) {
        // The failure also discarded the items appended during the write.
        for (const { index, item, bytes } of [...pending, ...this.#pending.splice(0)]) {
          this.#guards.delete(index)
          this.#length--
          this.#bytes -= bytes
          this.#host.failed(item, error as MeshError)
        }
      }
    }
    this.#flushing = false
  }
}

function takenUpTo(index: number): Uint8Array {
  const record = Buffer.alloc(TAKEN_BYTES)
  record[0] = Mark.taken
  record.writeBigUInt64LE(BigInt(index), 1)
  return record
}
