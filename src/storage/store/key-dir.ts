/**
 * The store's in-memory index from key to value location: Bitcask's keydir (Sheehy and Smith, "Bitcask: A
 * Log-Structured Hash Table for Fast Key/Value Data", 2010).
 */

import type { Segment } from '../log/segment.ts'

const INITIAL_ROWS = 1_024
/** A smaller map is rebuilt after this many insertions, which costs at most one extra insertion per key. */
const REBUILD_AFTER = 4_096

export interface ValueLocation {
  readonly segment: Segment
  /** Where its record begins in the segment. */
  readonly record: number
  /** Bytes of the record's payload. */
  readonly length: number
  /** Where the value begins in the payload. */
  readonly offset: number
  /** Bytes of the value. */
  readonly size: number
}

/** A segment with the number of live keys in it. */
interface SegmentUsage {
  readonly segment: Segment
  keys: number
  /** Their share of `KeyDir.bytes`. */
  bytes: number
}

/** Locations are stored in typed-array columns, and a map gives each key's row. This avoids one object per key. */
export class KeyDir {
  #rows = new Map<string, number>()
  /** Insertions since the last rebuild. */
  #inserted = 0
  readonly #free: number[] = []
  #used = 0
  #segment = new Uint32Array(INITIAL_ROWS)
  #record = new Uint32Array(INITIAL_ROWS)
  #length = new Uint32Array(INITIAL_ROWS)
  #offset = new Uint32Array(INITIAL_ROWS)
  #size = new Uint32Array(INITIAL_ROWS)
  #version = new Float64Array(INITIAL_ROWS)
  /** The segments that have live values, by number. */
  readonly #segments = new Map<number, SegmentUsage>()
  /** The most recently written segment. */
  #entered: SegmentUsage | undefined
  #bytes = 0

  /** The estimated size of the live data, including record headers. */
  get bytes(): number {
    return this.#bytes
  }

  keys(): IterableIterator<string> {
    return this.#rows.keys()
  }

  /** How many keys have their value in a segment. */
  keysIn(segment: Segment): number {
    return this.#segments.get(segment.number)?.keys ?? 0
  }

  /** Bytes that copying a segment's current values would take. */
  bytesIn(segment: Segment): number {
    return this.#segments.get(segment.number)?.bytes ?? 0
  }

  /** The total number of keys. */
  get size(): number {
    return this.#rows.size
  }

  /** The live keys in a segment. Scans the whole index. */
  in(segment: Segment): string[] {
    const found: string[] = []
    for (const [key, row] of this.#rows) if (this.#segment[row] === segment.number) found.push(key)
    return found
  }

  /** 0 if the key does not exist. */
  version(key: string): number {
    const row = this.#rows.get(key)
    return row === undefined ? 0 : this.#version[row]!
  }

  find(key: string): ValueLocation | undefined {
    const row = this.#rows.get(key)
    if (row === undefined) return undefined
    const { segment } = this.#segments.get(this.#segment[row]!)!
    return {
      segment,
      record: this.#record[row]!,
      length: this.#length[row]!,
      offset: this.#offset[row]!,
      size: this.#size[row]!
    }
  }

  /** Whether the key's current value is at this location. */
  isAt(key: string, segment: Segment, record: number, offset: number): boolean {
    const row = this.#rows.get(key)
    return (
      row !== undefined &&
      this.#segment[row] === segment.number &&
      this.#record[row] === record &&
      this.#offset[row] === offset
    )
  }

  set(
    key: string,
    version: number,
    segment: Segment,
    record: number,
    length: number,
    offset: number,
    size: number
  ): void {
    let row = this.#rows.get(key)
    if (row === undefined) {
      row = this.#free.pop() ?? this.#used++
      if (row >= this.#version.length) this.#grow()
      if (++this.#inserted >= REBUILD_AFTER) this.#renew()
      this.#rows.set(key, row)
      this.#enter(segment, weight(key, size))
    } else {
      this.#enter(segment, weight(key, size))
      this.#leave(this.#segment[row]!, weight(key, this.#size[row]!))
    }
    this.#segment[row] = segment.number
    this.#record[row] = record
    this.#length[row] = length
    this.#offset[row] = offset
    this.#size[row] = size
    this.#version[row] = version
  }

  delete(key: string): void {
    const row = this.#rows.get(key)
    if (row === undefined) return
    this.#leave(this.#segment[row]!, weight(key, this.#size[row]!))
    this.#rows.delete(key)
    this.#free.push(row)
  }

  /**
   * Rebuilds the map. A long-lived V8 map with high churn keeps deleted keys alive (see `IdTable`), here one per
   * message. A large map is left alone, because copying it would stall the event loop.
   */
  #renew(): void {
    this.#inserted = 0
    if (this.#rows.size < REBUILD_AFTER) this.#rows = new Map(this.#rows)
  }

  #enter(segment: Segment, bytes: number): void {
    const { number } = segment
    // This is nearly always the active segment.
    let known = this.#entered?.segment === segment ? this.#entered : this.#segments.get(number)
    if (known === undefined || known.keys === 0) this.#segments.set(number, (known = { segment, keys: 0, bytes: 0 }))
    known.keys++
    known.bytes += bytes
    this.#bytes += bytes
    this.#entered = known
  }

  #leave(number: number, bytes: number): void {
    const known = this.#segments.get(number)!
    known.bytes -= bytes
    this.#bytes -= bytes
    if (--known.keys === 0) this.#segments.delete(number)
  }

  #grow(): void {
    const rows = 2 * this.#version.length
    this.#segment = widened(this.#segment, rows)
    this.#record = widened(this.#record, rows)
    this.#length = widened(this.#length, rows)
    this.#offset = widened(this.#offset, rows)
    this.#size = widened(this.#size, rows)
    const version = new Float64Array(rows)
    version.set(this.#version)
    this.#version = version
  }
}

/** Bytes that a key and its value take in a record of their own, its header included. */
function weight(key: string, size: number): number {
  return 32 + key.length + size
}

function widened(column: Uint32Array<ArrayBuffer>, rows: number): Uint32Array<ArrayBuffer> {
  const wider = new Uint32Array(rows)
  wider.set(column)
  return wider
}
