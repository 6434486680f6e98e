/** The durable key-value store: an append-only log with an in-memory index, after Bitcask. */

import type { Change } from '../../base/core/change.ts'
import type { Disk } from '../../base/ports.ts'
import { closedError, storageError } from '../errors.ts'
import { openLog } from '../log/open-log.ts'
import { type Cost, Reserve } from '../log/reserve.ts'
import type { Segment } from '../log/segment.ts'
import type { SegmentLog } from '../log/segment-log.ts'
import type { StorageReport, Store, StoreSpace, WriteKind } from '../types.ts'
import { eachChange, encodeBatch } from './batch.ts'
import { Compaction } from './compaction.ts'
import { KeyDir, type ValueLocation } from './key-dir.ts'
import { readValue, readValues } from './read-value.ts'
import { CACHED_VALUE_BYTES, ValueCache } from './value-cache.ts'
import { WriteBuffer } from './write-buffer.ts'

/** Smaller than the log's default, because compaction tolerates two segments of garbage. */
const SEGMENT_BYTES = 16_777_216
/** Batch size for the reads of `entries`. */
const READ_KEYS = 1_024

/**
 * Small batches are merged into records up to this size. They share a checksum, but reading one value reads the whole
 * record.
 */
const RECORD_BYTES = 4_096

/** A record that is not on disk yet. */
interface Placed {
  readonly index: number
  /** Where it begins in the group. */
  readonly at: number
  /** Bytes of its payload. */
  length: number
}

/** A change that is not on disk yet. */
interface Pending {
  readonly key: string
  /** Undefined deletes the key. */
  readonly value: Uint8Array | undefined
  /** 0 for a copy made by compaction, which keeps the key's version. */
  readonly version: number
  readonly record: Placed
  /** Where it begins in the record's payload. */
  readonly offset: number
}

type OnLost = (changes: readonly Change[]) => void

/** Deletes a key that is never used, for when the log needs a write. */
const NO_CHANGE: readonly Change[] = [{ key: '\0', value: undefined }]

/** Scratch space for the value offsets of one batch. It is never held across an await. */
const offsets: number[] = []

export interface StoreOptions {
  /** From the folder's manifest. A store without one has an id of zeros. */
  readonly id?: string | undefined
  /** Called after each group commit, with the name of its file and the file's synced length. */
  readonly onWritten?: ((name: string, syncedBytes: number) => void) | undefined
  /** Receives damage reports. */
  readonly report?: StorageReport | undefined
  /** Lets the store drain on a full disk. It must be open; the store sets its size. */
  readonly reserve?: Reserve | undefined
  /** Default 16 MiB. */
  readonly segmentBytes?: number | undefined
}

/**
 * Opens the store of a folder, or creates one. Rejects with `ERR_STORAGE` naming `dataDir` where the folder cannot be
 * read or written, or holds a newer version's store, and with `ERR_CORRUPT` where it is damaged.
 *
 * @example
 * const store = await openStore(new FileDisk('./data/store'), { report: (event) => console.warn(event) })
 * await store.write([{ key: 'state/worker/total', value }, { key: 'inbox/12D3…', value: done }])
 */
export async function openStore(disk: Disk, options: StoreOptions = {}): Promise<Store> {
  const directory = new KeyDir()
  let version = 0
  let store: LogStore | undefined
  const log = await openLog(disk, {
    segmentBytes: options.segmentBytes ?? SEGMENT_BYTES,
    report: options.report,
    reserve: options.reserve,
    beforeWrite: (cost) => store!.prepare(cost),
    visit({ offset: record, payload }, segment) {
      version++
      eachChange(payload, (key, offset, size) => {
        if (size === undefined) directory.delete(key)
        else directory.set(key, version, segment, record, payload.length, offset, size)
      })
    },
    onWritten(segment, base, last) {
      store!.written(segment, base, last)
      options.onWritten?.(segment.name, segment.end)
    },
    onFailed: () => store!.failed()
  })
  await options.reserve?.refill(Reserve.sizeFor(directory.size, directory.bytes))
  store = new LogStore(options.id ?? '0'.repeat(32), disk, log, directory, version, options.reserve)
  return store
}

class LogStore implements Store {
  readonly id: string
  readonly durable = true
  beforeWrite: (() => void) | undefined
  readonly #disk: Disk
  readonly #log: SegmentLog
  /** The index of committed values. */
  readonly #directory: KeyDir
  /** Uncommitted values. Readers see these first. */
  readonly #writeBuffer = new WriteBuffer<Pending>()
  readonly #cache = new ValueCache()
  readonly #compaction: Compaction
  #pending: Pending[] = []
  readonly #reserve: Reserve | undefined
  /** The reserve's size at the last intake. Draining adds keys for a moment, which must not grow the reserve. */
  #intakeReserve: number
  /** Deferred batches whose callers want to hear of a failure, with the index of their record. */
  #watched: { readonly index: number; readonly changes: readonly Change[]; readonly onLost: OnLost }[] = []
  /** The free space at the last measurement, plus the size of the store's files then. */
  #available: number | undefined
  #version: number
  #closed = false

  constructor(
    id: string,
    disk: Disk,
    log: SegmentLog,
    directory: KeyDir,
    version: number,
    reserve: Reserve | undefined
  ) {
    this.id = id
    this.#disk = disk
    this.#log = log
    this.#directory = directory
    this.#version = version
    this.#reserve = reserve
    this.#intakeReserve = Reserve.sizeFor(directory.size, directory.bytes)
    this.#compaction = new Compaction({
      log,
      directory,
      reserve,
      space: () => this.space,
      isPending: (key) => this.#writeBuffer.has(key),
      copy: (changes) => this.#place(changes, 0, 'drain'),
      rollOver: () => {
        log.rollOver()
        return this.write(NO_CHANGE, 'drain')
      },
      freed: async () => {
        const size = this.#reserveSize()
        if (reserve !== undefined && (reserve.low || reserve.size > size + SEGMENT_BYTES / 8))
          await reserve.resize(size).catch(() => {})
      }
    })
    this.#compaction.consider()
  }

  get full(): boolean {
    return this.#reserve?.low ?? false
  }

  get space(): StoreSpace | undefined {
    if (this.#available === undefined) return undefined
    const { bytes, openBytes } = this.#log
    const free = Math.max(0, this.#available - this.#fileBytes - openBytes)
    const live = this.#directory.bytes + openBytes
    const garbage = Math.max(0, bytes - this.#directory.bytes)
    const isBehind = garbage > free && this.#compaction.running
    return { free, live, capacity: live + free + (isBehind ? garbage : Math.min(garbage, free)), isBehind }
  }

  get #fileBytes(): number {
    return this.#log.bytes + (this.#reserve?.size ?? 0)
  }

  async measure(): Promise<void> {
    const before = this.#fileBytes
    const free = await this.#disk.free?.()
    // Files may have changed meanwhile. Too low an estimate would evict data for nothing.
    this.#available = free === undefined ? undefined : free + Math.max(before, this.#fileBytes)
    if (free === undefined) return
    // Deferred deletions free their space only once they are written.
    if (free < 4 * this.#log.bytes) await this.sync().catch(() => {})
    this.#compaction.consider()
  }

  async reclaimSpace(bytes: number): Promise<void> {
    // Deferred deletions free their space only once they are written.
    await this.sync().catch(() => {})
    await this.#compaction.finish()
    await this.#reserve?.resize(this.#reserveSize(bytes), bytes).catch((cause: unknown) => {
      throw storageError('The disk is full. Free some space, or let the stored messages drain', cause)
    })
  }

  /** Grows the reserve before a group is written. A backlog grows only if the space to drain it is set aside. */
  prepare(cost: Cost): Promise<void> | undefined {
    const reserve = this.#reserve
    if (reserve === undefined || cost.intake + cost.normal === 0) return undefined
    const live = this.#directory.bytes + cost.intake
    if (cost.intake > 0) {
      this.#intakeReserve = Reserve.sizeFor(this.#directory.size + this.#pending.length, live)
      this.#compaction.splitBacklog()
    }
    const size = this.#reserveSize(cost.intake)
    // A disk that is full of outdated records has no reason to refuse messages: compaction pays the reserve back.
    if (this.#log.bytes > 2 * live && live < reserve.size / 2) {
      cost.normal += cost.intake
      cost.intake = 0
    }
    if (size <= reserve.size && !reserve.low) return undefined
    return reserve.resize(Math.max(size, reserve.size)).catch((error: unknown) => {
      if (cost.intake > 0) throw error
    })
  }

  #reserveSize(moreBytes = 0): number {
    const { size, bytes } = this.#directory
    const live = bytes + moreBytes
    const forBacklog = Math.min(this.#intakeReserve, Reserve.sizeFor(size + this.#pending.length, live))
    return Math.max(forBacklog, Reserve.sizeFor(0, live))
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    if (this.#closed) throw closedError()
    const pending = this.#writeBuffer.get(key)
    if (pending !== undefined) return pending.value
    return this.#cache.get(key) ?? this.#read(key)
  }

  async prefetch(keys: readonly string[]): Promise<void> {
    if (this.#closed) return
    const wanted = keys.flatMap((key) => {
      const place = this.#directory.find(key)
      const isWanted = place !== undefined && place.size <= CACHED_VALUE_BYTES && this.#cache.get(key) === undefined
      return isWanted ? [{ key, place, version: this.#directory.version(key) }] : []
    })
    const values = await readValues(wanted.map(({ place }) => place)).catch(() => [])
    for (const [i, value] of values.entries()) {
      const { key, version } = wanted[i]!
      if (this.#directory.version(key) === version) this.#cache.add(key, value)
    }
  }

  version(key: string): number {
    const pending = this.#writeBuffer.get(key)
    if (pending === undefined) return this.#directory.version(key)
    return pending.value === undefined ? 0 : pending.version
  }

  write(changes: readonly Change[], kind?: WriteKind): Promise<void> {
    if (this.#closed) return Promise.reject(closedError())
    this.beforeWrite?.()
    this.#place(changes, ++this.#version, kind ?? kindOf(changes))
    return this.#log.sync()
  }

  writeLater(changes: readonly Change[], kind: WriteKind = kindOf(changes), onLost?: OnLost): void {
    if (this.#closed) return
    if (kind !== 'drain') this.beforeWrite?.()
    this.#place(changes, ++this.#version, kind)
    if (onLost !== undefined) this.#watched.push({ index: this.#log.last, changes, onLost })
  }

  sync(): Promise<void> {
    if (this.#closed) return Promise.reject(closedError())
    this.beforeWrite?.()
    return this.#log.sync()
  }

  keys(prefix: string): string[] {
    const found = new Set<string>()
    for (const key of this.#directory.keys()) if (key.startsWith(prefix)) found.add(key)
    for (const key of this.#writeBuffer.keys()) if (key.startsWith(prefix)) found.add(key)
    return [...found].filter((key) => this.version(key) !== 0)
  }

  async *entries(prefix: string): AsyncGenerator<readonly [string, Uint8Array]> {
    if (this.#closed) throw closedError()
    const keys = this.keys(prefix).sort()
    for (let from = 0; from < keys.length; from += READ_KEYS)
      yield* await this.#values(keys.slice(from, from + READ_KEYS))
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    await this.#compaction.stop()
    await this.#log.close()
  }

  /** Moves the changes up to record `last` from the write buffer to the index. */
  written(segment: Segment, base: number, last: number): void {
    const pending = this.#pending
    let count = 0
    for (; count < pending.length && pending[count]!.record.index <= last; count++) {
      this.#settle(pending[count]!, segment, base)
    }
    this.#pending = pending.slice(count)
    this.#watched = this.#watched.filter(({ index }) => index > last)
    this.#writeBuffer.written(this.#pending.length === 0)
    if (segment.end >= this.#compaction.segmentBytes) this.#log.rollOver()
    this.#compaction.consider()
  }

  /** Discards all uncommitted changes after a failed write. */
  failed(): void {
    this.#pending = []
    this.#writeBuffer.clear()
    for (const { changes, onLost } of this.#watched.splice(0)) onLost(changes)
    // The log accepts writes again once this call has returned.
    if (this.full && !this.#compaction.running) queueMicrotask(() => this.#compaction.consider())
  }

  async #read(key: string): Promise<Uint8Array | undefined> {
    const place = this.#directory.find(key)
    if (place === undefined) return undefined
    const version = this.#directory.version(key)
    const value = await readValue(place)
    // Do not cache a value that was overwritten during the read.
    if (this.#directory.version(key) === version) this.#cache.add(key, value)
    return value
  }

  #place(changes: readonly Change[], version: number, kind: WriteKind): void {
    if (changes.length === 0) return
    const batch = encodeBatch(changes, offsets)
    const from = this.#log.extend(batch, RECORD_BYTES)
    let record = this.#pending.at(-1)?.record
    if (from < 0 || record === undefined) {
      const at = this.#log.place(batch)
      if (at === 0) this.#writeBuffer.begin()
      record = { index: this.#log.last, at, length: 0 }
    }
    record.length += batch.length
    this.#log.charge(kind, batch.length)
    for (let i = 0; i < changes.length; i++) {
      const { key, value } = changes[i]!
      const pending = { key, value, version, record, offset: Math.max(0, from) + offsets[i]! }
      this.#pending.push(pending)
      // Readers can still find a compacted value at its old location.
      if (version !== 0) this.#writeBuffer.add(pending)
    }
  }

  #settle({ key, value, version, record, offset }: Pending, segment: Segment, base: number): void {
    const directory = this.#directory
    if (value === undefined) directory.delete(key)
    else {
      const { at, length } = record
      directory.set(key, version || directory.version(key), segment, base + at, length, offset, value.length)
    }
    this.#cache.update(key, value)
  }

  /** Reads the current values, omitting keys that have been deleted. */
  async #values(keys: readonly string[]): Promise<(readonly [string, Uint8Array])[]> {
    const values = new Map<string, Uint8Array | undefined>()
    const places: ValueLocation[] = []
    const stored: string[] = []
    for (const key of keys) {
      const pending = this.#writeBuffer.get(key)
      const place = pending === undefined ? this.#directory.find(key) : undefined
      values.set(key, pending?.value)
      if (place === undefined) continue
      places.push(place)
      stored.push(key)
    }
    const read = await readValues(places)
    for (const [i, key] of stored.entries()) values.set(key, read[i])
    return [...values].filter((entry): entry is [string, Uint8Array] => entry[1] !== undefined)
  }
}

function kindOf(changes: readonly Change[]): WriteKind {
  return changes.every(({ value }) => value === undefined) ? 'drain' : 'normal'
}
