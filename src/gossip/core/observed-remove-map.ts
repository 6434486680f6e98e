/** The CRDT behind gossip maps and sets. */

import {
  BUCKETS,
  MAX_KEYS,
  MAX_MAP_BYTES,
  MAX_NAMED_WRITERS,
  MAX_SIBLINGS
} from '../../../protocols/gossip/constants.ts'
import type { Cell, Dot, MapCensus, MapChange, MapDigest } from '../../../protocols/gossip/messages.ts'
import { fingerprint, summand, withMember, withoutMember } from '../../base/core/fingerprint.ts'
import { CausalContext, generationOf, rangesOf } from './causal-context.ts'
import { LastWriterWins } from './last-writer-wins.ts'

type Digest = Pick<MapDigest, 'sums' | 'floor' | 'seen' | 'rest'>
type Census = Pick<MapCensus, 'buckets' | 'extent' | 'floor' | 'seen'>

/** Called when the live writes of a key change. The key's value may be the same as before. */
export type Changed = (key: string, now: Cell | undefined, before: Cell | undefined) => void

/**
 * Observed-remove map, based on Bieniusa et al., "An Optimized Conflict-free Replicated Set" (2012), and replicated by
 * deltas (Almeida, Shoker and Baquero, "Delta State Replicated Data Types", 2018). Each write has a unique dot, and
 * the causal context holds the seen dots. A dot that was seen and is not live has been removed, so deletions need no
 * tombstones.
 *
 * A write replaces the writes that it has observed, regardless of clocks. Concurrent writes all stay live, and the
 * latest is the key's value. A wrong clock therefore wins only against concurrent writes, and only until the next
 * write.
 *
 * Invariants: every live dot has been seen, and `#sums` covers exactly the live dots.
 */
export class ObservedRemoveMap {
  readonly context: CausalContext
  /** The winning cells, in buckets that replicas compare separately. */
  readonly #buckets = new Map<number, LastWriterWins<Cell>>()
  /** The losing concurrent writes of each key, latest first. */
  readonly #siblings = new Map<string, Cell[]>()
  readonly #sums: number[] = new Array(BUCKETS).fill(0)
  readonly #changed: Changed
  readonly #capacity: { readonly writes: number; readonly bytes: number }
  /** True from a remote write that did not fit, until the replica has room and has merged all keys of a peer. */
  isOverfull = false
  /** The number of live writes. */
  #liveWrites = 0
  /** The number of keys. */
  size = 0
  /** The total size of keys and values. */
  bytes = 0

  /** The default capacity is twice the limit for local writes, to allow for concurrent remote writes. */
  constructor(
    changed: Changed = () => {},
    capacity = { writes: 2 * MAX_KEYS, bytes: 2 * MAX_MAP_BYTES },
    context: CausalContext = new CausalContext()
  ) {
    this.context = context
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

  /**
   * Applies a local write, or a deletion if `value` is undefined. It replaces all live writes of the key, or only
   * those given. Returns undefined if there was nothing to delete.
   */
  write(
    writer: string,
    key: string,
    value: Uint8Array | undefined,
    time: number,
    replaced: readonly Dot[] = this.liveWrites(key)
  ): MapChange | undefined {
    const over = replaced.map(({ writer, number }) => ({ writer, number }))
    if (value === undefined && over.length === 0) return undefined
    const number = this.context.lastOf(writer) + 1
    // A deletion takes a dot that is never live, so the causal context shows which replicas have it.
    if (value === undefined) over.push({ writer, number })
    const change = { key, cell: value && { key, writer, number, time, value }, over }
    this.join(change)
    return change
  }

  get hasCapacity(): boolean {
    return this.#liveWrites < this.#capacity.writes && this.bytes < this.#capacity.bytes
  }

  /** Merges a change. Merging is idempotent, and never revives a removed write. */
  join({ key, cell, over }: MapChange): void {
    const before = this.get(key)
    let isChanged = false
    for (const dot of over) {
      this.context.add(dot)
      isChanged = this.#drop(key, dot) || isChanged
    }
    if (cell !== undefined && !this.context.has(cell)) {
      const { hasCapacity } = this
      if (hasCapacity) this.#put(cell)
      else this.isOverfull = true
      isChanged ||= hasCapacity
    }
    if (isChanged) this.#changed(key, this.get(key), before)
  }

  /** A fingerprint that is equal on replicas with the same live writes and the same causal context. */
  get sum(): number {
    return this.#sums.reduce(withMember, this.context.sum)
  }

  digest(isDetailed: boolean): Digest {
    return { sums: [...this.#sums], ...this.context.digest(isDetailed) }
  }

  /**
   * Returns the cells that the digest's sender may lack, the live dots of each differing bucket, and the differing rows
   * of the causal context. The cells exceed `bytes` by at most one bucket. `random` is from 0 to 1.
   */
  answer(digest: Digest, bytes: number, random: number): Census & { cells: Cell[] } {
    const { floor } = this.context
    const cells: Cell[] = []
    const buckets: { bucket: number; dots: Dot[] }[] = []
    const difference = this.context.compare(digest, random)
    if (difference === undefined) return { cells, buckets, floor, seen: [], extent: 'none' }
    const { seen, isWhole, peerHas } = difference
    const writers = new Set<string>()
    let left = bytes
    for (const [bucket, sum] of this.#sums.entries()) {
      if (sum === digest.sums[bucket]) continue
      if (left <= 0 || writers.size >= MAX_NAMED_WRITERS) return { cells, buckets, floor, seen, extent: 'some-keys' }
      const dots = this.#cellsIn(bucket)
      for (const cell of dots) {
        writers.add(cell.writer)
        if (peerHas(cell)) continue
        cells.push(cell)
        left -= sizeOf(cell)
      }
      buckets.push({ bucket, dots })
    }
    return { cells, buckets, floor, seen, extent: isWhole ? 'whole' : 'all-keys' }
  }

  /**
   * Removes the cells that the peer has seen but no longer lists. The census's cells must be merged first. Returns
   * whether this replica now has all of the peer's state.
   *
   * The peer's floor also covers cells that never reached it. `rescue` may replace such a cell before it is removed.
   */
  take({ seen, floor, buckets, extent }: Census, rescue: (cell: Cell) => void = () => {}): boolean {
    const { context } = this
    const theirs = rangesOf(seen)
    let hasAllKeys = extent === 'all-keys' || extent === 'whole'
    context.heardFloor(floor)
    for (const { bucket, dots } of buckets) {
      const named = new Map<string, Set<number>>()
      for (const dot of dots) {
        named.set(dot.writer, (named.get(dot.writer) ?? new Set<number>()).add(dot.number))
        hasAllKeys &&= context.has(dot)
      }
      for (const cell of this.#cellsIn(bucket)) {
        if (named.get(cell.writer)?.has(cell.number)) continue
        if (floor > 0 && generationOf(cell.writer) < floor) rescue(cell)
        else if (!theirs.get(cell.writer)?.has(cell.number)) continue
        const before = this.get(cell.key)
        if (this.#drop(cell.key, cell)) this.#changed(cell.key, this.get(cell.key), before)
      }
    }
    if (!hasAllKeys) return false
    // Every write that the peer has seen is now either live here or removed.
    context.merge(seen, floor)
    if (this.hasCapacity) this.isOverfull = false
    return extent === 'whole'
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

  #put(cell: Cell): void {
    const sum = fingerprintOf(cell)
    this.context.add(cell)
    this.context.countLive(cell.writer, withMember, sum, sizeOf(cell))
    this.#liveWrites++
    const bucket = bucketOf(cell.key)
    let cells = this.#buckets.get(bucket)
    if (cells === undefined) {
      cells = new LastWriterWins(outranks)
      this.#buckets.set(bucket, cells)
    }
    this.#sums[bucket] = withMember(this.#sums[bucket]!, sum)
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
    const sum = fingerprintOf(dot)
    this.context.countLive(dot.writer, withoutMember, sum, -sizeOf(cell))
    this.#liveWrites--
    this.#sums[bucket] = withoutMember(this.#sums[bucket]!, sum)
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
  return summand(`${writer} ${number}`)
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
