/** The stored record of which sequence numbers from one sender have been handled. */

import { Cursor, MAX_VARINT, writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { Store } from '../../storage/types.ts'
import { type DedupEntry, DedupWindow } from '../core/dedup-window.ts'

const PREFIX = 'inbox/'
/** Holds the format and the epoch fence of `RecordPruner`. Absent until a record has been deleted. */
const FENCE_KEY = 'inbox/forgotten/fence'
/** The format version of both parts. */
const FORMAT = 1
/** Beyond this many ranges, the older half moves to the old part. Twice what 256 messages in flight can produce. */
const MAX_YOUNG_RANGES = 256

/**
 * The record has two parts, so that the cost of a write does not grow with the number of gaps. Every write replaces the
 * young part. The old part holds the ranges below `split` and is written only when it changes. Fields are LEB128, and
 * ranges are delta-encoded:
 *
 * - `inbox/<peer>`: format, epoch, floor, split, ranges. Usually one range and 20 bytes.
 * - `inbox/<peer>/old`: format, epoch, ranges. Absent while `split` is 1.
 *
 * Invariant: a change to the old part is written atomically with the young part.
 */
export class DeliveryRecord {
  /** The store key of the recent, frequently rewritten part. */
  readonly key: string
  readonly #store: Store
  readonly #maxYoung: number
  #split = 1
  #epoch = 0
  /** The old part on disk may differ from memory. */
  #stale = false

  constructor(peer: string, store: Store, maxYoung = MAX_YOUNG_RANGES) {
    this.#maxYoung = maxYoung
    this.key = PREFIX + peer
    this.#store = store
  }

  /**
   * `entropy` is a secret hash key. `firstEpoch` is called if there is no record. Rejects with `ERR_STORAGE` or
   * `ERR_CORRUPT`.
   */
  async load<T extends DedupEntry>(entropy: number, firstEpoch?: () => Promise<number>): Promise<DedupWindow<T>> {
    const young = await this.#store.get(this.key)
    if (young === undefined) return new DedupWindow(entropy, await firstEpoch?.())
    const [epoch, floor, split, ...bounds] = numbersOf(young, 4)
    if (split! > 1) {
      const old = await this.#store.get(this.#oldKey)
      const [oldEpoch, ...older] = old === undefined ? [] : numbersOf(old, 2)
      if (oldEpoch !== epoch) throw unreadable()
      join(older, bounds)
    }
    this.#epoch = epoch!
    this.#split = split!
    return new DedupWindow(entropy, epoch, floor, bounds)
  }

  /** Rejects like `load`. */
  storedEpoch(): Promise<number> {
    return epochAt(this.#store, this.key)
  }

  /** The writes that delete the record. */
  deletions(): Change[] {
    return [this.key, this.#oldKey]
      .filter((key) => this.#store.version(key) !== 0)
      .map((key) => ({ key, value: undefined }))
  }

  /** The writes that record the deliveries in `done`. */
  changes({ epoch, floor, bounds }: DedupWindow<DedupEntry>, done: readonly DedupEntry[]): Change[] {
    let split = epoch !== this.#epoch || floor >= this.#split ? 1 : this.#split
    let at = bounds.length
    while (at > 0 && bounds[at - 2]! >= split) at -= 2
    if (bounds.length - at > 2 * this.#maxYoung) {
      at = bounds.length - 2 * Math.ceil(this.#maxYoung / 2)
      split = bounds[at]!
    }
    const stale = this.#stale || split !== this.#split || (split > 1 && done.some(({ number }) => number < split))
    this.#epoch = epoch
    this.#split = split
    const young = bounds.slice(at)
    // Closing a gap may have produced a range that spans the split.
    const across = at > 0 && bounds[at - 1]! >= split
    if (across) young.unshift(split, bounds[at - 1]!)
    const changes: Change[] = [{ key: this.key, value: bytesOf([FORMAT, epoch, floor, split], young) }]
    if (stale) {
      const old = bounds.slice(0, at)
      if (across) old[at - 1] = split - 1
      changes.push({ key: this.#oldKey, value: split === 1 ? undefined : bytesOf([FORMAT, epoch], old) })
    }
    return changes
  }

  /** Call once the latest changes are submitted to the store. */
  submitted(): void {
    this.#stale = false
  }

  /** Call after a failed write, which leaves the old part's state unknown. */
  failed(): void {
    this.#stale = true
  }

  get #oldKey(): string {
    return `${this.key}/old`
  }
}

/** The senders that have a record, least recently written first. After a restart, compaction counts as a write. */
export function recordedPeers(store: Store): string[] {
  return store
    .keys(PREFIX)
    .filter((key) => !key.includes('/', PREFIX.length))
    .map((key) => ({ key, version: store.version(key) }))
    .sort((a, b) => a.version - b.version)
    .map(({ key }) => key.slice(PREFIX.length))
}

/** Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
export async function loadFence(store: Store): Promise<number> {
  return store.version(FENCE_KEY) === 0 ? 0 : epochAt(store, FENCE_KEY)
}

export function fenceChange(epoch: number): Change {
  return { key: FENCE_KEY, value: bytesOf([FORMAT, epoch], []) }
}

async function epochAt(store: Store, key: string): Promise<number> {
  const bytes = await store.get(key)
  return bytes === undefined ? 0 : numbersOf(bytes, 2)[0]!
}

/** Prepends the older ranges, merging two that touch at the split. */
function join(older: readonly number[], bounds: number[]): void {
  if (older.length === 0) return
  if (older.at(-1)! + 1 === bounds[0]) bounds.splice(0, 1, ...older.slice(0, -1))
  else bounds.unshift(...older)
}

let scratch = new Uint8Array(1_024)

function bytesOf(head: readonly number[], bounds: readonly number[]): Uint8Array {
  const most = (head.length + bounds.length) * MAX_VARINT
  if (scratch.length < most) scratch = new Uint8Array(2 * most)
  let at = 0
  for (const number of head) at = writeVarint(scratch, at, number)
  let previous = 0
  for (const bound of bounds) {
    at = writeVarint(scratch, at, bound - previous)
    previous = bound
  }
  // Copy, because an in-memory store keeps the value and a view would pin its whole buffer.
  return scratch.slice(0, at)
}

/** Decodes the fields after the format version, and undoes the delta encoding. */
function numbersOf(bytes: Uint8Array, head: number): number[] {
  const numbers: number[] = []
  try {
    const cursor = new Cursor().open(bytes)
    if (cursor.varint() !== FORMAT) throw unreadable()
    for (let i = 1; i < head; i++) numbers.push(cursor.varint())
    for (let previous = 0; cursor.position < bytes.length; ) numbers.push((previous += cursor.varint()))
  } catch (cause) {
    throw unreadable(cause)
  }
  if ((numbers.length - head + 1) % 2 !== 0) throw unreadable()
  return numbers
}

function unreadable(cause?: unknown): MeshError {
  return new MeshError('ERR_CORRUPT', 'The stored delivery record of a peer is corrupt.', { cause })
}
