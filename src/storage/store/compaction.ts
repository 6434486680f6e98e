/** Reclaims the store's log space by copying the oldest segment's live values to the end and deleting the segment. */

import type { Change } from '../../base/core/change.ts'
import { HEADER_BYTES } from '../log/record.ts'
import type { Reserve } from '../log/reserve.ts'
import { scan } from '../log/scan.ts'
import type { Segment } from '../log/segment.ts'
import type { SegmentLog } from '../log/segment-log.ts'
import type { StoreSpace } from '../types.ts'
import { eachChange } from './batch.ts'
import type { KeyDir } from './key-dir.ts'
import { readValues } from './read-value.ts'

/** Target size of a copied record. Reading one value reads its whole record. */
const COPY_BYTES = 4_096
/** A segment with few live keys is copied by key instead of scanned, if the index is small enough to search quickly. */
const FEW_KEYS = 64
const MAX_SEARCHED_KEYS = 8_192
/** Those keys may occupy at most 1/16 of a segment, which by default is one scan chunk. */
const FEW_SHARE = 16
/** Small segments that restarts may leave behind before they trigger compaction. */
const SPARE_SEGMENTS = 16
/** A growing backlog starts a new segment after this share of its size, or `BACKLOG_SEGMENT_BYTES` if larger. */
const BACKLOG_SHARE = 1 / 8
const BACKLOG_SEGMENT_BYTES = 1_048_576
/** On a full disk: the minimum garbage worth compacting, in bytes and as a share of the live bytes. */
const MIN_GARBAGE_BYTES = 16_384
const MIN_GARBAGE_SHARE = 1 / 8
/** The share of the reserve that one segment's copy may take. The rest is for deliveries meanwhile. */
const RESERVE_SHARE = 0.6

/** On a small disk a segment has this share of the capacity, so that there is room to copy it. */
const SEGMENT_SHARE = 1 / 32

/** What compaction needs from the store. */
export interface Compacted {
  readonly log: SegmentLog
  readonly directory: KeyDir
  readonly reserve: Reserve | undefined
  space(): StoreSpace | undefined
  /** Begins a new segment. */
  rollOver(): Promise<void>
  /** Called after a segment was deleted. */
  freed(): Promise<void>
  /** Whether a newer value of the key is being written. */
  isPending(key: string): boolean
  /** Rewrites values without changing their versions. */
  copy(changes: readonly Change[]): void
}

/**
 * Always compacts the oldest segment. Its deletion records can be dropped safely, because no older value remains that
 * could reappear. After a crash, each value is in the old segment, in the new one, or in both.
 */
export class Compaction {
  readonly #store: Compacted
  #running: Promise<void> | undefined
  #stopped = false
  /** On a full disk: the last segment that the current run may compact, which bounds the run. */
  #urgentUpTo = 0
  /** A segment with current values that cannot be read. It stays, or their keys would silently disappear. */
  #damaged: Segment | undefined

  constructor(store: Compacted) {
    this.#store = store
  }

  get running(): boolean {
    return this.#running !== undefined
  }

  /** The size at which a segment should end on this disk. */
  get segmentBytes(): number {
    return Math.max(MIN_GARBAGE_BYTES, SEGMENT_SHARE * (this.#store.space()?.capacity ?? Infinity))
  }

  /** Starts a background run if one is due. A failed run is retried after the next successful write. */
  consider(): void {
    if (this.#running !== undefined || this.#stopped) return
    const { reserve, log } = this.#store
    this.#urgentUpTo = reserve?.low ? log.segments.at(-1)!.number : 0
    if (!this.#isDue()) return
    this.#running = this.#run()
      .catch(() => {})
      .finally(() => {
        this.#running = undefined
      })
  }

  /** Spreads a growing backlog over several segments, so that its space comes back while it drains. */
  splitBacklog(): void {
    const { log, directory } = this.#store
    if (2 * directory.bytes < log.bytes) return
    if (log.segments.at(-1)!.end >= Math.max(BACKLOG_SEGMENT_BYTES, BACKLOG_SHARE * directory.bytes)) log.rollOver()
  }

  /** Compacts what is due, and resolves when that is done. */
  async finish(): Promise<void> {
    await this.#running
    this.consider()
    await this.#running
  }

  async stop(): Promise<void> {
    this.#stopped = true
    await this.#running
  }

  /** Normally due if the oldest segment has no live key, or if garbage exceeds the live data by two segments. */
  #isDue(): boolean {
    const { log, directory } = this.#store
    const { segments, segmentBytes } = log
    const oldest = segments[0]!
    if (segments.length > 1 && directory.keysIn(oldest) === 0) return true
    if (oldest === this.#damaged) return false
    if (oldest.number <= this.#urgentUpTo) return this.#isUrgent(oldest)
    if (segments.length < 2 || this.#store.reserve?.low) return false
    const isTight = 2 * (log.bytes - directory.bytes) > (this.#store.space()?.free ?? Infinity)
    if (isTight && this.#isUrgent(oldest)) return true
    // A few long-lived keys must not hold back the segments of a backlog that has drained.
    const drained =
      oldest.end >= BACKLOG_SEGMENT_BYTES &&
      directory.keysIn(oldest) <= FEW_KEYS &&
      directory.bytesIn(oldest) < oldest.end / FEW_SHARE
    if (drained && segments.length > 2) return true
    if (log.bytes > 2 * (directory.bytes + segmentBytes)) return true
    const allowed = SPARE_SEGMENTS + (2 * log.bytes) / segmentBytes
    const small = Math.min(BACKLOG_SEGMENT_BYTES, this.segmentBytes / 2)
    return segments.length > allowed && segments.filter(({ end }) => end < small).length > allowed
  }

  /** On a full disk less garbage is worth a copy, but only a copy that fits: half of one would free nothing. */
  #isUrgent(oldest: Segment): boolean {
    const { log, directory, reserve } = this.#store
    const live = directory.bytesIn(oldest)
    if (live > RESERVE_SHARE * (reserve?.size ?? 0) + (this.#store.space()?.free ?? 0)) return false
    if (oldest.end - live > Math.max(MIN_GARBAGE_BYTES, live)) return true
    return log.bytes - directory.bytes > Math.max(MIN_GARBAGE_BYTES, MIN_GARBAGE_SHARE * directory.bytes)
  }

  async #run(): Promise<void> {
    const { log, directory } = this.#store
    while (!this.#stopped && this.#isDue()) {
      const oldest = log.segments[0]!
      if (log.segments.length === 1) await this.#store.rollOver()
      if (directory.keysIn(oldest) > 0 && !(await this.#copyFew(oldest))) await this.#copy(oldest)
      if (this.#stopped) return
      if (directory.keysIn(oldest) > 0) continue
      await log.dropOldest()
      await this.#store.freed()
    }
  }

  /**
   * Copies a nearly empty segment by key, which is much cheaper than a scan. Returns false without copying if it has
   * too much live data or a value is unreadable.
   */
  async #copyFew(oldest: Segment): Promise<boolean> {
    const { log, directory } = this.#store
    if (directory.keysIn(oldest) > FEW_KEYS || directory.size > MAX_SEARCHED_KEYS) return false
    const keys = directory.in(oldest)
    const places = keys.map((key) => directory.find(key)!)
    if (places.reduce((sum, { size }) => sum + size, 0) > log.segmentBytes / FEW_SHARE) return false
    let values: Uint8Array[]
    try {
      values = await readValues(places)
    } catch {
      return false
    }
    const changes: Change[] = []
    for (const [i, key] of keys.entries()) {
      const { record, offset } = places[i]!
      if (this.#isCurrent(key, oldest, record, offset)) changes.push({ key, value: values[i] })
    }
    this.#store.copy(changes)
    await log.sync()
    return true
  }

  /**
   * Copies one chunk at a time, so that it takes a bounded share of each group commit. Keys in damaged ranges are not
   * moved.
   */
  async #copy(oldest: Segment): Promise<void> {
    const { log, directory } = this.#store
    const gaps: { offset: number; bytes: number }[] = []
    for await (const records of scan(oldest.file, HEADER_BYTES, (gap) => gaps.push(gap), oldest.end)) {
      let changes: Change[] = []
      let bytes = 0
      for (const { payload, offset: record } of records) {
        eachChange(payload, (key, offset, size) => {
          if (size === undefined || !this.#isCurrent(key, oldest, record, offset)) return
          changes.push({ key, value: payload.subarray(offset, offset + size) })
          bytes += size
        })
        if (bytes < COPY_BYTES) continue
        this.#store.copy(changes)
        changes = []
        bytes = 0
      }
      if (changes.length > 0) this.#store.copy(changes)
      // This also syncs the newer values for which keys were skipped.
      await log.sync()
      if (this.#stopped) return
    }
    await log.sync()
    if (directory.keysIn(oldest) === 0) return
    this.#damaged = oldest
    if (gaps.length === 0) gaps.push({ offset: oldest.end, bytes: 0 })
    for (const gap of gaps) log.reportDamage(oldest, gap)
  }

  #isCurrent(key: string, segment: Segment, record: number, offset: number): boolean {
    return this.#store.directory.isAt(key, segment, record, offset) && !this.#store.isPending(key)
  }
}
