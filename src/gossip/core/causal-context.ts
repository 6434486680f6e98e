/** The set of writes that a replica of a map has seen. */

import { BUCKETS, MAX_NAMED_WRITERS, MAX_WRITERS } from '../../../protocols/gossip/constants.ts'
import type { Dot, MapDigest, Seen } from '../../../protocols/gossip/messages.ts'
import { RangeSet } from '../../base/core/collections/range-set.ts'
import { fingerprint, summand, withMember, withoutMember } from '../../base/core/fingerprint.ts'
import { SeenWrites } from './seen-writes.ts'

type ContextDigest = Pick<MapDigest, 'floor' | 'seen' | 'rest'>

/** What a peer's digest shows. */
interface Difference {
  /** The rows that may differ. `isWhole` is false if some did not fit. */
  readonly seen: Seen
  readonly isWhole: boolean
  /** Whether the peer has certainly seen a dot that this replica has seen. */
  peerHas(dot: Dot): boolean
}

interface Row {
  readonly writer: string
  /** The fingerprint of `writer`. */
  readonly hash: number
  readonly bucket: number
  readonly seen: SeenWrites
  /** The fingerprint and the size of the writer's live cells. */
  liveSum: number
  liveBytes: number
  /** The row's share of its bucket's fingerprint. It is out of date while the row is in `#stale`. */
  sum: number
}

/** A digest lists up to this many rows for each of two rounds, and as many rows of large writers. */
const MAX_LISTED = 512
/** A detailed digest lists the writers with this much live data, so that the peer does not send it again. */
const LARGE_BYTES = 16 * 1_024

/**
 * Causal context with one row of ranges per writer. It remembers deletions, because a dot that was seen and is not live
 * has been removed. Replicas compare rows by fingerprint and list only the active ones, so past writers add no traffic.
 *
 * Each writer ID ends in a generation above all that its node knew. Every dot of a generation below the floor counts as
 * seen and needs no row. The floor rises only when there are too many rows, so no clock can raise it.
 */
export class CausalContext {
  floor = 0
  /** The lowest generation that a new writer may have. */
  nextGeneration = 1
  /** Counts the changes of the context and of the live cells. */
  changes = 0
  /** The number of seen dots, without those below the floor. */
  size = 0
  /** Called when the row of a writer has changed or is gone. */
  onChange: (writer: string) => void = () => {}
  readonly #maxRows: number
  readonly #rows = new Map<string, Row>()
  readonly #buckets = new Map<number, Set<Row>>()
  readonly #sums: number[] = new Array(BUCKETS).fill(0)
  readonly #stale = new Set<Row>()
  /** The rows whose cells have changed in this round and in the previous one. */
  #active = new Set<Row>()
  #wasActive = new Set<Row>()
  #rowsAdded = 0
  #highestFloor = 0

  constructor(maxRows: number = MAX_WRITERS) {
    this.#maxRows = maxRows
  }

  /**
   * Changes long before the floor can reach a new writer. A writer takes a new ID then, so that the floor never covers
   * a write that is still on its way.
   */
  get era(): number {
    return Math.floor((4 * this.#rowsAdded) / this.#maxRows) + this.#highestFloor
  }

  has({ writer, number }: Dot): boolean {
    return this.#rows.get(writer)?.seen.has(number) ?? this.isBelowFloor(writer)
  }

  isBelowFloor(writer: string): boolean {
    return this.floor > 0 && generationOf(writer) < this.floor
  }

  /** The highest write number seen from `writer`, or 0. */
  lastOf(writer: string): number {
    return this.#rows.get(writer)?.seen.last ?? 0
  }

  /** The number of dots seen from the writer whose ID has this fingerprint. It is 0 if the writer has no row. */
  countOf(hash: number): number {
    for (const row of this.#buckets.get(hash % BUCKETS) ?? []) if (row.hash === hash) return sizeOf(row.seen.bounds)
    return 0
  }

  /** Undefined if the writer has no row. */
  rangesOf(writer: string): readonly number[] | undefined {
    return this.#rows.get(writer)?.seen.bounds
  }

  writers(): Iterable<string> {
    return this.#rows.keys()
  }

  add({ writer, number }: Dot): void {
    const row = this.#row(writer)
    if (row === undefined || row.seen.has(number)) return
    row.seen.add(number)
    this.size++
    this.#touch(row)
    this.onChange(writer)
  }

  /** A row's fingerprint covers its live cells, so that a deletion makes the row differ. */
  countLive(writer: string, combine: (sum: number, member: number) => number, member: number, bytes: number): void {
    this.changes++
    const row = this.#rows.get(writer)
    if (row === undefined) return
    row.liveSum = combine(row.liveSum, member)
    row.liveBytes += bytes
    this.#touch(row)
  }

  /** Marks writes as seen. Those that are not live count as removed. */
  merge(seen: Seen, floor: number): void {
    this.#raiseFloor(floor)
    for (const [writer, ranges] of seen) {
      const row = this.#row(writer)
      if (row === undefined) continue
      const before = row.seen.bounds
      row.seen.cover(ranges)
      if (row.seen.bounds === before) continue
      this.size += sizeOf(row.seen.bounds) - sizeOf(before)
      this.changes++
      this.#stale.add(row)
      this.onChange(writer)
    }
  }

  /** Keeps new writers above a peer's floor, which this replica takes only with all of the peer's keys. */
  heardFloor(floor: number): void {
    this.#highestFloor = Math.max(this.#highestFloor, floor)
    this.nextGeneration = Math.max(this.nextGeneration, floor)
  }

  /** Raises the floor above the oldest writers if there are too many. It frees an eighth, since it sorts all rows. */
  compact(): void {
    if (this.#rows.size <= this.#maxRows) return
    const generations = Float64Array.from(this.#rows.keys(), generationOf).sort()
    this.#raiseFloor(generations[this.#rows.size - Math.ceil((7 * this.#maxRows) / 8) - 1]! + 1)
  }

  /** Call once per round. */
  age(): void {
    this.#wasActive = this.#active
    this.#active = new Set()
  }

  get sum(): number {
    return this.#sumsWithout([]).reduce(withMember, summand(`${this.floor}`))
  }

  digest(isDetailed: boolean): ContextDigest {
    const listed = new Set([...this.#active, ...this.#wasActive])
    if (isDetailed) {
      const large = this.#rows.values().filter(({ liveBytes }) => liveBytes >= LARGE_BYTES)
      for (const row of large.take(MAX_LISTED)) listed.add(row)
    }
    const sums = this.#sumsWithout(listed)
    return { floor: this.floor, seen: Array.from(listed, entryOf), rest: isDetailed ? sums : [sums.reduce(withMember)] }
  }

  /**
   * Returns undefined if the answer needs a detailed digest. `random` picks the first bucket, so that repeated answers
   * reach all rows.
   */
  compare({ floor, seen, rest }: ContextDigest, random: number): Difference | undefined {
    const theirs = rangesOf(seen)
    const listed = new Set(seen.flatMap(([writer]) => this.#rows.get(writer) ?? []))
    const sums = this.#sumsWithout(listed)
    const isSame = rest.length === 1 && rest[0] === sums.reduce(withMember)
    if (rest.length === 1 && !isSame && rest[0] !== 0) return undefined
    const differs = (bucket: number): boolean => !isSame && sums[bucket] !== (rest[bucket] ?? 0)
    const rows = [...listed]
    const first = Math.floor(random * BUCKETS)
    for (let i = 0; i < BUCKETS && rows.length <= MAX_NAMED_WRITERS; i++) {
      const bucket = (first + i) % BUCKETS
      if (differs(bucket)) for (const row of this.#buckets.get(bucket) ?? []) if (!listed.has(row)) rows.push(row)
    }
    const peerHas = ({ writer, number }: Dot): boolean => {
      if (floor > 0 && generationOf(writer) < floor) return true
      const row = this.#rows.get(writer)
      return theirs.get(writer)?.has(number) ?? (row !== undefined && !differs(row.bucket))
    }
    return { seen: rows.slice(0, MAX_NAMED_WRITERS).map(entryOf), isWhole: rows.length <= MAX_NAMED_WRITERS, peerHas }
  }

  /** Returns undefined for a writer below the floor. */
  #row(writer: string): Row | undefined {
    let row = this.#rows.get(writer)
    if (row !== undefined || this.isBelowFloor(writer)) return row
    const hash = fingerprint(writer)
    const bucket = hash % BUCKETS
    row = { writer, hash, bucket, seen: new SeenWrites(), liveSum: 0, liveBytes: 0, sum: 0 }
    this.#rows.set(writer, row)
    this.#buckets.set(bucket, (this.#buckets.get(bucket) ?? new Set<Row>()).add(row))
    this.#rowsAdded++
    this.nextGeneration = Math.max(this.nextGeneration, generationOf(writer) + 1)
    return row
  }

  #touch(row: Row): void {
    this.changes++
    this.#stale.add(row)
    if (this.#active.size < MAX_LISTED) this.#active.add(row)
  }

  #raiseFloor(floor: number): void {
    if (floor <= this.floor) return
    this.floor = floor
    this.heardFloor(floor)
    this.changes++
    for (const row of this.#rows.values()) {
      if (!this.isBelowFloor(row.writer)) continue
      this.#rows.delete(row.writer)
      this.size -= sizeOf(row.seen.bounds)
      for (const set of [this.#buckets.get(row.bucket)!, this.#stale, this.#active, this.#wasActive]) set.delete(row)
      this.#sums[row.bucket] = withoutMember(this.#sums[row.bucket]!, row.sum)
      this.onChange(row.writer)
    }
  }

  /** The fingerprint of each bucket without the given rows. */
  #sumsWithout(rows: Iterable<Row>): number[] {
    for (const row of this.#stale) {
      const sum = withMember(summand(`${row.writer} ${row.seen.bounds}`), row.liveSum)
      this.#sums[row.bucket] = withMember(withoutMember(this.#sums[row.bucket]!, row.sum), sum)
      row.sum = sum
    }
    this.#stale.clear()
    const sums = [...this.#sums]
    for (const { bucket, sum } of rows) sums[bucket] = withoutMember(sums[bucket]!, sum)
    return sums
  }
}

/** The last part of `<PeerId>/<incarnation>/<generation>`, or 0 if there is no valid one. */
export function generationOf(writer: string): number {
  return Math.min(Number(/\/.*\/(\d+)$/.exec(writer)?.[1] ?? 0), Number.MAX_SAFE_INTEGER - 1)
}

export function rangesOf(seen: Seen): Map<string, RangeSet> {
  return new Map(seen.map(([writer, ranges]) => [writer, new RangeSet([...ranges])]))
}

function sizeOf(bounds: readonly number[]): number {
  let size = 0
  for (let i = 0; i < bounds.length; i += 2) size += bounds[i + 1]! - bounds[i]! + 1
  return size
}

function entryOf({ writer, seen }: Row): Seen[number] {
  return [writer, seen.bounds]
}
