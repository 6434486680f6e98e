/** The CRDT behind gossip maps and sets. */

import { BUCKETS, MAX_KEYS, MAX_MAP_BYTES, MAX_SIBLINGS, MAX_WRITERS } from '../../../protocols/gossip/constants.ts'
import type { Cell, Dot, MapCensus, MapChange, MapDigest, Seen } from '../../../protocols/gossip/messages.ts'
import { RangeSet } from '../../base/core/collections/range-set.ts'
import { fingerprint, withMember, withoutMember } from '../../base/core/fingerprint.ts'
import { LastWriterWins } from '../../base/core/last-writer-wins.ts'
import { SeenWrites } from './seen-writes.ts'

/** The writes seen from one writer, and how many of them are still live. */
interface Writer {
  readonly seen: SeenWrites
  liveCount: number
}

/** Called when the live writes of a key change. The key's value may be the same as before. */
export type Changed = (key: string, now: Cell | undefined, before: Cell | undefined) => void

/**
 * Observed-remove map, based on Bieniusa et al., "An Optimized Conflict-free Replicated Set" (2012), and replicated by
 * deltas (Almeida, Shoker and Baquero, "Delta State Replicated Data Types", 2018). Each write has a unique dot, and
 * seen dots are stored as ranges per writer. A dot that was seen and is not live has been removed, so deletions need no
 * tombstones.
 *
 * A write replaces the writes that it has observed, regardless of clocks. Concurrent writes all stay live, and the
 * latest is the key's value. A wrong clock therefore wins only against concurrent writes, and only until the next
 * write.
 *
 * Invariants: every live dot has been seen, and `#sums` covers exactly the live dots.
 */
export class ObservedRemoveMap {
  /** The winning cells, in buckets that replicas compare separately. */
  readonly #buckets = new Map<number, LastWriterWins<Cell>>()
  /** The losing concurrent writes of each key, latest first. */
  readonly #siblings = new Map<string, Cell[]>()
  readonly #sums: number[] = new Array(BUCKETS).fill(0)
  readonly #writers = new Map<string, Writer>()
  readonly #changed: Changed
  readonly #capacity: { readonly writes: number; readonly bytes: number }
  /**
   * Set once a write did not fit. Peers' seen ranges are then no longer merged, since they would mark it as removed.
   */
  #isPartial = false
  /** The number of live writes. */
  #liveWrites = 0
  /** The number of keys. */
  size = 0
  /** The total size of keys and values. */
  bytes = 0

  /** The default capacity is twice the limit for local writes, to allow for concurrent remote writes. */
  constructor(changed: Changed = () => {}, capacity = { writes: 2 * MAX_KEYS, bytes: 2 * MAX_MAP_BYTES }) {
    this.#changed = changed
    this.#capacity = capacity
  }

  get(key: string): Cell | undefined {
    return this.#buckets.get(bucketOf(key))?.winners.get(key)
  }

  /** The winning cell of each key, unordered. */
  *cells(): Generator<Cell> {
    for (const { winners } of this.#buckets.values()) yield* winners.values()
  }

  /** The live writes of the key, winner first. */
  liveWrites(key: string): readonly Cell[] {
    const winner = this.get(key)
    return winner === undefined ? [] : [winner, ...(this.#siblings.get(key) ?? [])]
  }

  /** Applies a local write, or a deletion if `value` is undefined. Returns undefined if there was nothing to delete. */
  write(writer: string, key: string, value: Uint8Array | undefined, time: number): MapChange | undefined {
    const over = this.liveWrites(key).map(({ writer, number }) => ({ writer, number }))
    if (value === undefined && over.length === 0) return undefined
    const number = this.lastOf(writer) + 1
    const change = { key, cell: value && { key, writer, number, time, value }, over }
    this.join(change)
    return change
  }

  /** The highest write number seen from `writer`, or 0. */
  lastOf(writer: string): number {
    return this.#writers.get(writer)?.seen.last ?? 0
  }

  hasCapacityFor(writer: string): boolean {
    if (this.#liveWrites >= this.#capacity.writes || this.bytes >= this.#capacity.bytes) return false
    return this.#writers.has(writer) || this.#writers.size < MAX_WRITERS || this.#idleWriter() !== undefined
  }

  /** Merges a change. Merging is idempotent, and never revives a removed write. */
  join({ key, cell, over }: MapChange): void {
    const before = this.get(key)
    let isChanged = false
    for (const dot of over) {
      this.#writer(dot.writer)?.seen.add(dot.number)
      isChanged = this.#drop(key, dot) || isChanged
    }
    if (cell !== undefined && !this.#writers.get(cell.writer)?.seen.has(cell.number)) {
      const hasCapacity = this.hasCapacityFor(cell.writer)
      if (hasCapacity) this.#put(cell)
      else this.#isPartial = true
      isChanged ||= hasCapacity
    }
    if (isChanged) this.#changed(key, this.get(key), before)
  }

  /** A fingerprint that is equal on replicas with the same live writes. */
  get sum(): number {
    return this.#sums.reduce(withMember)
  }

  digest(): Pick<MapDigest, 'sums' | 'seen'> {
    return { sums: [...this.#sums], seen: this.seen() }
  }

  seen(): Seen {
    return Array.from(this.#writers, ([writer, { seen }]) => [writer, seen.bounds] as const)
  }

  /**
   * Returns the cells that the digest's sender lacks, and the live dots of each differing bucket. The result exceeds
   * `bytes` by at most one bucket.
   */
  answer(
    digest: Pick<MapDigest, 'sums' | 'seen'>,
    bytes: number
  ): Pick<MapCensus, 'buckets' | 'whole'> & { cells: Cell[] } {
    const theirs = new Map(digest.seen.map(([writer, ranges]) => [writer, new RangeSet([...ranges])]))
    const cells: Cell[] = []
    const buckets: { bucket: number; dots: Dot[] }[] = []
    let left = bytes
    for (const [bucket, sum] of this.#sums.entries()) {
      if (sum === digest.sums[bucket]) continue
      if (left <= 0) return { cells, buckets, whole: false }
      const dots: Dot[] = []
      for (const cell of this.#cellsIn(bucket)) {
        dots.push(cell)
        if (theirs.get(cell.writer)?.has(cell.number)) continue
        cells.push(cell)
        left -= sizeOf(cell)
      }
      buckets.push({ bucket, dots })
    }
    return { cells, buckets, whole: true }
  }

  /** Removes the cells that the peer has seen but no longer lists. The census's cells must be merged first. */
  take({ seen, buckets, whole }: Pick<MapCensus, 'seen' | 'buckets' | 'whole'>): void {
    const theirs = new Map(seen.map(([writer, ranges]) => [writer, new RangeSet([...ranges])]))
    for (const { bucket, dots } of buckets) {
      const named = new Map<string, Set<number>>()
      for (const { writer, number } of dots) named.set(writer, (named.get(writer) ?? new Set<number>()).add(number))
      for (const cell of this.#cellsIn(bucket)) {
        if (named.get(cell.writer)?.has(cell.number) || !theirs.get(cell.writer)?.has(cell.number)) continue
        const before = this.get(cell.key)
        this.#drop(cell.key, cell)
        this.#changed(cell.key, this.get(cell.key), before)
      }
    }
    // Every write that the peer has seen is now either live here or removed.
    if (whole && !this.#isPartial) this.restore(seen)
  }

  /** Marks writes as seen. Those that are not live count as removed. */
  restore(seen: Seen): void {
    for (const [writer, ranges] of seen) this.#writer(writer)?.seen.cover(ranges)
  }

  /** Returns a copy, so the caller may remove cells while iterating. */
  #cellsIn(bucket: number): Cell[] {
    const cells: Cell[] = []
    for (const winner of this.#buckets.get(bucket)?.winners.values() ?? []) {
      cells.push(winner)
      const siblings = this.#siblings.get(winner.key)
      if (siblings !== undefined) cells.push(...siblings)
    }
    return cells
  }

  /** Returns undefined if the writer table is full. */
  #writer(writer: string): Writer | undefined {
    let known = this.#writers.get(writer)
    if (known === undefined) {
      if (this.#writers.size >= MAX_WRITERS) {
        const idle = this.#idleWriter()
        if (idle === undefined) return undefined
        this.#writers.delete(idle)
      }
      known = { seen: new SeenWrites(), liveCount: 0 }
      this.#writers.set(writer, known)
    }
    return known
  }

  /** The oldest writer without live writes. Once it is evicted, a long-absent replica could revive its writes. */
  #idleWriter(): string | undefined {
    return this.#writers.entries().find(([, { liveCount }]) => liveCount === 0)?.[0]
  }

  #put(cell: Cell): void {
    const writer = this.#writer(cell.writer)!
    writer.seen.add(cell.number)
    writer.liveCount++
    this.#liveWrites++
    const bucket = bucketOf(cell.key)
    let cells = this.#buckets.get(bucket)
    if (cells === undefined) {
      cells = new LastWriterWins(outranks)
      this.#buckets.set(bucket, cells)
    }
    this.#sums[bucket] = withMember(this.#sums[bucket]!, fingerprintOf(cell))
    this.bytes += sizeOf(cell)
    const loser = cells.put(cell)
    if (loser === undefined) this.size++
    else this.#addSibling(loser)
  }

  #addSibling(loser: Cell): void {
    const siblings = this.#siblings.get(loser.key)
    if (siblings === undefined) {
      this.#siblings.set(loser.key, [loser])
      return
    }
    const after = siblings.findIndex((sibling) => outranks(loser, sibling))
    siblings.splice(after < 0 ? siblings.length : after, 0, loser)
    // Too many concurrent writes: treat the lowest-ranked one as deleted.
    if (siblings.length >= MAX_SIBLINGS) this.#drop(loser.key, siblings.at(-1)!)
  }

  /** Returns false if the dot is not live. */
  #drop(key: string, dot: Dot): boolean {
    const bucket = bucketOf(key)
    const cell = this.#take(key, dot, this.#buckets.get(bucket))
    if (cell === undefined) return false
    this.#writers.get(dot.writer)!.liveCount--
    this.#liveWrites--
    this.#sums[bucket] = withoutMember(this.#sums[bucket]!, fingerprintOf(dot))
    this.bytes -= sizeOf(cell)
    return true
  }

  /** Removes a cell. If it was the winner, the next sibling replaces it. */
  #take(key: string, dot: Dot, cells: LastWriterWins<Cell> | undefined): Cell | undefined {
    const winner = cells?.winners.get(key)
    if (winner === undefined) return undefined
    const siblings = this.#siblings.get(key)
    let taken: Cell | undefined = winner
    if (isSame(winner, dot)) {
      cells!.delete(key)
      const next = siblings?.shift()
      if (next === undefined) this.size--
      else cells!.put(next)
    } else {
      const at = siblings?.findIndex((sibling) => isSame(sibling, dot)) ?? -1
      taken = at < 0 ? undefined : siblings!.splice(at, 1)[0]
    }
    if (siblings?.length === 0) this.#siblings.delete(key)
    return taken
  }
}

function bucketOf(key: string): number {
  return fingerprint(key) % BUCKETS
}

function fingerprintOf({ writer, number }: Dot): number {
  return fingerprint(`${writer} ${number}`)
}

/** The later write wins. Ties are broken by writer and number, so all replicas agree. */
function outranks(a: Cell, b: Cell): boolean {
  if (a.time !== b.time) return a.time > b.time
  return a.writer === b.writer ? a.number > b.number : a.writer > b.writer
}

function isSame(a: Dot, b: Dot): boolean {
  return a.number === b.number && a.writer === b.writer
}

function sizeOf({ key, value }: Cell): number {
  return key.length + value.length
}
