/** A FIFO queue on disk for messages that overflow a mailbox or subscription. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Disk, Timer } from '../../base/ports.ts'
import { storageError } from '../errors.ts'
import { openLog } from '../log/open-log.ts'
import { isDiskFull, type Reserve } from '../log/reserve.ts'
import type { SegmentLog } from '../log/segment-log.ts'
import type { StorageEvent, WriteFailedEvent } from '../types.ts'
import { isRetryableWrite, WRITE_RETRY_MS } from '../write-retry.ts'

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
/** How long a batch waits for a failing disk. After that the owner continues without the queue until it reopens. */
const TAKE_RETRY_MS = 30_000
/** Opening reads the whole queue, so the delay between attempts doubles up to this. */
const MAX_REOPEN_MS = 8_000

export interface SpillComponents {
  readonly clock: Clock
  /** The limit on queued bytes per queue. */
  readonly maxBytes: number
  readonly report: (event: StorageEvent | WriteFailedEvent) => void
  readonly reserve?: Reserve | undefined
}

export interface SpillHost<T> {
  /** The item is on disk, so its bytes can be released. */
  stored(item: T): void
  /** The item will never be delivered from this queue. */
  failed(item: T, error: MeshError): void
  /** These unguarded items were read but cannot be delivered, because the checkpoint could not be written. */
  lost(records: readonly Uint8Array[], error: MeshError): void
  /** The folder is open and contains `left` items from an earlier owner. */
  opened(left: number): void
  /** The folder is unusable. All guarded items were reported to `failed`. If `isRetryableWrite`, `opened` follows. */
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
 *
 * A disk fault delays a batch. If it lasts, or the folder cannot be opened, the queue counts as empty and refuses
 * pushes until it has reopened the folder. Only damage stops it for good.
 */
export class SpillQueue<T> {
  readonly #host: SpillHost<T>
  readonly #disk: Disk
  readonly #components: SpillComponents
  readonly #guards = new Map<number, T>()
  #log: SegmentLog | undefined
  #opening: Promise<void> | undefined
  #broken = false
  /** The disk fault was reported, and nothing has succeeded since. */
  #failing = false
  #reopening: Promise<void> | undefined
  /** The current delay before a retry, which `close` ends early. */
  #delay: { timer: Timer; end: () => void } | undefined
  #closed = false
  #ended: Promise<void> | undefined
  /** Items pushed before the folder was open. */
  #early: { bytes: Uint8Array; item: T; guarded: boolean }[] = []
  #pending: { index: number; item: T; bytes: number; guarded: boolean }[] = []
  #flushing = false
  /** Pushes are refused, so that they cannot fail the write that hands items out on a full disk. */
  #paused = false
  #reader: AsyncGenerator<readonly [number, Uint8Array]> | undefined
  #taking: Promise<unknown> | undefined
  /** The index of the next record to read. */
  #next = 1
  #length = 0
  #bytes = 0

  /** `free` resolves when the previous owner has released the folder. */
  constructor(disk: Disk, components: SpillComponents, host: SpillHost<T>, free?: Promise<void>) {
    this.#disk = disk
    this.#components = components
    this.#host = host
    this.#opening = this.#start(free)
  }

  get length(): number {
    return this.#length
  }

  /** True if no item is left, on disk either. */
  get drained(): boolean {
    return !this.active && !this.#broken
  }

  /** True if the queue has items, or may have some because it is still opening. */
  get active(): boolean {
    return this.#length > 0 || this.#opening !== undefined
  }

  /** Queues a copy of the bytes. Returns false if the queue is full or unusable. */
  push(bytes: Uint8Array, item: T, guarded: boolean): boolean {
    if (this.#closed || this.#broken || this.#bytes + bytes.length > this.#components.maxBytes) return false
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
      await this.#persist(() => this.#read(log, taken, count, bytes))
      if (taken.length === 0) return taken
      // The queue was closed during the read. Unguarded items stay on disk for the next owner.
      if (this.#closed) return taken.filter(({ item }) => item !== undefined)
      await this.#persist(() => this.#markTaken(log))
    } catch (error) {
      if (!this.#closed) this.#fail(taken, error as MeshError)
      return taken.filter(({ item }) => item !== undefined)
    }
    // The next batch makes up for a failure.
    await log.dropBefore(this.#next).catch(() => {})
    // The reserve gets back what it lent, as far as that is free now.
    if (this.#length === 0 || log.first > first) await this.#components.reserve?.refill()
    return taken
  }

  /** Repeats a step while the disk fails, for up to `TAKE_RETRY_MS`. Rejects with a `MeshError`. */
  async #persist(step: () => Promise<void>): Promise<void> {
    const { clock } = this.#components
    const deadline = clock.monotonic() + TAKE_RETRY_MS
    for (;;) {
      try {
        await this.#retryAlone(step)
        this.#failing = false
        return
      } catch (cause) {
        const error = storageError('a spill queue cannot be read', cause)
        await this.#closeReader()
        if (!isRetryableWrite(error) || clock.monotonic() >= deadline) throw error
        this.#reportFault(error)
        if (!(await this.#wait(WRITE_RETRY_MS))) throw error
      }
    }
  }

  /** Resolves with false as soon as the queue is closed. */
  async #wait(ms: number): Promise<boolean> {
    if (this.#closed) return false
    await new Promise<void>((end) => {
      this.#delay = { timer: this.#components.clock.after(ms, end), end }
    })
    this.#delay = undefined
    return !this.#closed
  }

  #reportFault({ code, message }: MeshError): void {
    if (!this.#failing) this.#components.report({ kind: 'storage-write-failed', code, message })
    this.#failing = true
  }

  async #markTaken(log: SegmentLog): Promise<void> {
    const release = this.#length === 0 && this.#components.reserve?.low === true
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
   * Stops the queue. Unguarded items stay on disk. After a disk fault they are read again when the folder reopens.
   * After damage, those already read are reported as lost.
   */
  #fail(taken: readonly Spilled<T>[], error: MeshError): void {
    const log = this.#log
    this.#log = undefined
    this.#broken = true
    this.#length = this.#bytes = 0
    const own = taken.filter(({ item }) => item === undefined).map(({ bytes }) => bytes)
    if (isRetryableWrite(error)) this.#reportFault(error)
    else if (own.length > 0) this.#host.lost(own, error)
    const early = this.#early.splice(0).map(({ item }) => item)
    for (const item of [...early, ...this.abandon()]) this.#host.failed(item, error)
    this.#reopening = this.#reopen(log, error)
    this.#host.broken(error)
  }

  async #reopen(former: SegmentLog | undefined, error: MeshError): Promise<void> {
    if (former !== undefined && isRetryableWrite(error)) await this.#overrideRefused(former)
    await former?.close()
    let failure: MeshError | undefined = error
    for (let ms = WRITE_RETRY_MS; failure && isRetryableWrite(failure); ms = Math.min(2 * ms, MAX_REOPEN_MS)) {
      if (!(await this.#wait(ms))) return
      failure = await this.#open()
      if (failure && !isRetryableWrite(failure)) this.#host.broken(failure)
    }
  }

  /** Refused records, such as a checkpoint, would be read back by the next open unless a later write succeeds. */
  async #overrideRefused(log: SegmentLog): Promise<void> {
    while (await this.#wait(WRITE_RETRY_MS)) {
      log.append(takenUpTo(0))
      try {
        return await log.sync()
      } catch {
        // The fault has been reported.
      }
    }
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
    this.#delay?.timer.cancel()
    this.#delay?.end()
    await this.#opening
    // An unfinished reader would keep its segment open.
    await this.#taking
    await this.#reopening
    await this.#closeReader()
    await this.#log?.close()
  }

  async #start(free: Promise<void> | undefined): Promise<void> {
    await free
    const failure = await this.#open()
    this.#opening = undefined
    if (failure !== undefined) this.#fail([], failure)
  }

  /** Resolves with the error if it fails. */
  async #open(): Promise<MeshError | undefined> {
    const { report, reserve } = this.#components
    try {
      const left: { index: number; bytes: number }[] = []
      let consumed = 0
      const log = await openLog(this.#disk, {
        segmentBytes: SEGMENT_BYTES,
        report,
        reserve,
        visit: ({ index, payload }) => {
          if (payload[0] === Mark.own) left.push({ index, bytes: payload.length - 1 })
          if (payload[0] !== Mark.taken) return
          const upTo = Number(payload.readBigUInt64LE(1))
          while (consumed < left.length && left[consumed]!.index <= upTo) consumed++
        }
      })
      left.splice(0, consumed)
      this.#next = left[0]?.index ?? log.last + 1
      this.#length += left.length
      this.#bytes += left.reduce((sum, { bytes }) => sum + bytes, 0)
      this.#log = log
      this.#opening = undefined
      this.#broken = this.#failing = false
      for (const { bytes, item, guarded } of this.#early.splice(0)) this.#append(log, bytes, item, guarded)
      this.#host.opened(left.length)
      return undefined
    } catch (error) {
      return error as MeshError
    }
  }

  #append(log: SegmentLog, bytes: Uint8Array, item: T, guarded: boolean): void {
    const record = Buffer.allocUnsafe(bytes.length + 1)
    record[0] = guarded ? Mark.guarded : Mark.own
    record.set(bytes, 1)
    const index = log.append(record)
    log.charge('intake', record.length)
    if (guarded) this.#guards.set(index, item)
    this.#pending.push({ index, item, bytes: bytes.length, guarded })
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
        for (const { index, item, bytes, guarded } of [...pending, ...this.#pending.splice(0)]) {
          const known = this.#guards.delete(index)
          // `#fail` has emptied the queue, and reported the guarded items.
          if (this.#log === log) {
            this.#length--
            this.#bytes -= bytes
          } else if (guarded && !known) continue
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
