/** A member's key-value entries, ordered by version. */

import type { DeltaEntry } from '../../../../protocols/overlay/messages.ts'
import type { Entry } from '../types.ts'
import { estimateSize, utf8Length } from './encoded-size.ts'

/** Equals the default entry limit. Beyond it, the oldest tombstones expire early. */
const MAX_TOMBSTONES = 81_920

/**
 * Keeps only the newest entry of each key, so its size depends on the number of keys and not of updates. A deletion is
 * kept as a tombstone until it expires.
 */
export class EntryLog {
  /** Tombstones up to this version may have expired. A peer that is further behind needs the full log. */
  floor = 0
  /** Bytes of the live entries, estimated. */
  bytes = 0
  readonly #live = new Map<string, Entry>()
  /** Most members have none, and a view holds thousands of logs. */
  #tombstones: Map<string, { entry: Entry; at: number }> | undefined
  /** In version order while `#sorted` is true. Superseded entries are removed once they make up half of it. */
  #order: Entry[] = []
  #sorted = true

  /** Without tombstones. */
  get live(): ReadonlyMap<string, Entry> {
    return this.#live
  }

  /** Whether the log stays within both limits if `entry` replaces its key's current value. */
  fits(entry: Entry | DeltaEntry, maxEntries: number, maxBytes: number): boolean {
    const before = this.live.get(entry.key)
    if (before === undefined && this.live.size >= maxEntries) return false
    return this.bytes - (before === undefined ? 0 : sizeOf(before)) + sizeOf(entry) <= maxBytes
  }

  /** Stores the entry if it is the newest for its key. Otherwise returns undefined. */
  put(entry: Entry | DeltaEntry, now: number): { before: Entry | undefined } | undefined {
    const before = this.#live.get(entry.key)
    const latest = before ?? this.#tombstones?.get(entry.key)?.entry
    if (latest !== undefined && latest.version >= entry.version) return undefined
    this.#live.set(entry.key, entry)
    this.#tombstones?.delete(entry.key)
    if (before !== undefined) this.bytes -= sizeOf(before)
    if (entry.value === undefined) this.#addTombstone(entry, now)
    else this.bytes += sizeOf(entry)
    this.#append(entry)
    return { before }
  }

  /** Removes a key without leaving a tombstone. Used for keys missing from a full log transfer. */
  drop(key: string): Entry | undefined {
    const entry = this.live.get(key)
    if (entry !== undefined) this.bytes -= sizeOf(entry)
    this.#live.delete(key)
    this.#tombstones?.delete(key)
    return entry
  }

  /** The entries newer than `version`, tombstones included, oldest first. */
  *since(version: number): Generator<Entry> {
    for (let i = this.#firstAfter(version); i < this.#order.length; i++) {
      const entry = this.#order[i]!
      if (this.#isCurrent(entry)) yield entry
    }
  }

  /** Expires the tombstones created before `moment` (monotonic ms), and returns whether any remain. */
  forget(moment: number): boolean {
    for (const { entry, at } of this.#tombstones?.values() ?? []) {
      if (at >= moment) return true
      this.#forget(entry)
    }
    return false
  }

  #addTombstone(entry: Entry, now: number): void {
    this.#live.delete(entry.key)
    this.#tombstones ??= new Map()
    this.#tombstones.set(entry.key, { entry, at: now })
    if (this.#tombstones.size > MAX_TOMBSTONES) this.#forget(this.#tombstones.values().next().value!.entry)
  }

  #forget({ key, version }: Entry): void {
    this.#tombstones?.delete(key)
    this.floor = Math.max(this.floor, version)
  }

  #append(entry: Entry): void {
    const last = this.#order.at(-1)
    this.#order.push(entry)
    // A full log transfer can add thousands of older versions after newer ones, so sort lazily on read.
    if (last !== undefined && last.version > entry.version) this.#sorted = false
    const keys = this.live.size + (this.#tombstones?.size ?? 0)
    if (this.#order.length > 32 && this.#order.length > 2 * keys) {
      this.#order = this.#order.filter((e) => this.#isCurrent(e))
    }
  }

  #isCurrent(entry: Entry): boolean {
    return this.live.get(entry.key) === entry || this.#tombstones?.get(entry.key)?.entry === entry
  }

  #firstAfter(version: number): number {
    if (!this.#sorted) this.#order.sort((a, b) => a.version - b.version)
    this.#sorted = true
    let low = 0
    let high = this.#order.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#order[middle]!.version > version) high = middle
      else low = middle + 1
    }
    return low
  }
}

/** An upper bound on the bytes that an entry adds to a delta. */
export function sizeOf(entry: Entry): number {
  return 16 + utf8Length(entry.key) + estimateSize(entry.value)
}
