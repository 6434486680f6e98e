/** The columns of the job table, and the linked lists that run through them. */

import { ID_BYTES } from '../../../protocols/replicated-jobs/constants.ts'

/** The end of a list, or no row. */
export const NONE = -1

/**
 * - `scheduled` is not due yet. `retrying` is the same after an attempt, and keeps the job's key.
 * - `blocked` waits for an earlier job with its key.
 * - `ready` and `running` are in the queue of their flow.
 */
export const Status = {
  free: 0,
  scheduled: 1,
  retrying: 2,
  blocked: 3,
  ready: 4,
  running: 5,
  succeeded: 6,
  failed: 7,
  cancelled: 8
} as const

const INITIAL_ROWS = 256
/** One page of memory. */
const ZEROS = new Uint8Array(4_096)

type Column = Float64Array | Uint32Array | Int32Array | Uint16Array | Uint8Array

/** One row per job, about 90 bytes. Typed arrays keep a million jobs out of the garbage collector's way. */
export class Rows {
  /** The order of submission. It is never used twice. */
  sequence = new Float64Array(INITIAL_ROWS)
  /** The fingerprint of the agent and id, in three parts. */
  hash = new Int32Array(3 * INITIAL_ROWS)
  status = new Uint8Array(INITIAL_ROWS)
  flow = new Uint16Array(INITIAL_ROWS)
  /** A number from `Owners`. */
  owner = new Uint32Array(INITIAL_ROWS)
  /** A number from the table's `tenants`, or 0. */
  tenant = new Uint32Array(INITIAL_ROWS)
  /** Where the submission is stored, and the latest update. An `updatePage` of 0 means none. */
  page = new Float64Array(INITIAL_ROWS)
  item = new Uint32Array(INITIAL_ROWS)
  updatePage = new Float64Array(INITIAL_ROWS)
  updateItem = new Uint32Array(INITIAL_ROWS)
  /** The size that counts towards the limits. */
  bytes = new Uint32Array(INITIAL_ROWS)
  dueAt = new Float64Array(INITIAL_ROWS)
  /** When an unfinished job expires, or when a finished one ended. */
  endsAt = new Float64Array(INITIAL_ROWS)
  /** The fingerprint of the agent and key, or 0. */
  key = new Float64Array(INITIAL_ROWS)
  /** The links of the list for the row's status. For a row in the `DueHeap`, `previous` is its index there. */
  previous = new Int32Array(INITIAL_ROWS)
  next = new Int32Array(INITIAL_ROWS)
  /** The links of all rows, in order of submission. */
  older = new Int32Array(INITIAL_ROWS)
  newer = new Int32Array(INITIAL_ROWS)
  oldest = NONE
  newest = NONE
  /** The rows in use, and one more than the highest row ever used. */
  size = 0
  end = 0
  #free = NONE

  /** Whether the job's record was evicted. The row then refers to no page, and every other row is larger. */
  hasOnlyId(row: number): boolean {
    return this.bytes[row] === ID_BYTES
  }

  /** Adds a row as the newest. */
  allocate(): number {
    let row = this.#free
    if (row === NONE) row = this.end++
    else this.#free = this.next[row]!
    if (row >= this.status.length) this.reserve(2 * row)
    this.older[row] = this.newest
    this.newer[row] = NONE
    if (this.newest === NONE) this.oldest = row
    else this.newer[this.newest] = row
    this.newest = row
    this.size++
    return row
  }

  /** The row must be in no list. */
  release(row: number): void {
    const older = this.older[row]!
    const newer = this.newer[row]!
    if (older === NONE) this.oldest = newer
    else this.newer[older] = newer
    if (newer === NONE) this.newest = older
    else this.older[newer] = older
    this.status[row] = Status.free
    this.sequence[row] = this.updatePage[row] = this.updateItem[row] = this.dueAt[row] = this.key[row] = 0
    this.next[row] = this.#free
    this.#free = row
    this.size--
  }

  reserve(rows: number): void {
    if (rows <= this.status.length) return
    const widened = <T extends Column>(column: T, width = 1): T => {
      const wider = new (column.constructor as new (length: number) => T)(rows * width)
      // Memory that is never written takes no space, and several columns are mostly zero.
      const old = column.buffer as ArrayBuffer
      for (let at = 0; at < old.byteLength; at += ZEROS.length) {
        const block = new Uint8Array(old, at, Math.min(ZEROS.length, old.byteLength - at))
        if (Buffer.compare(block, ZEROS) !== 0) new Uint8Array(wider.buffer).set(block, at)
      }
      // Free the old column now, or growing would need twice the table's memory until the next collection.
      old.transfer(0)
      return wider
    }
    this.sequence = widened(this.sequence)
    this.hash = widened(this.hash, 3)
    this.status = widened(this.status)
    this.flow = widened(this.flow)
    this.owner = widened(this.owner)
    this.tenant = widened(this.tenant)
    this.page = widened(this.page)
    this.item = widened(this.item)
    this.updatePage = widened(this.updatePage)
    this.updateItem = widened(this.updateItem)
    this.bytes = widened(this.bytes)
    this.dueAt = widened(this.dueAt)
    this.endsAt = widened(this.endsAt)
    this.key = widened(this.key)
    this.previous = widened(this.previous)
    this.next = widened(this.next)
    this.older = widened(this.older)
    this.newer = widened(this.newer)
  }
}

type Links = Pick<Rows, 'previous' | 'next'>

/** A doubly linked FIFO of rows. A row is in at most one list of the same links. */
export class RowList {
  head = NONE
  tail = NONE
  size = 0

  push({ previous, next }: Links, row: number): void {
    previous[row] = this.tail
    next[row] = NONE
    if (this.tail === NONE) this.head = row
    else next[this.tail] = row
    this.tail = row
    this.size++
  }

  /** Puts the row before the row `after`, or at the tail if that is `NONE`. */
  insert(links: Links, row: number, after: number): void {
    if (after === NONE) {
      this.push(links, row)
      return
    }
    const { previous, next } = links
    const before = (previous[row] = previous[after]!)
    next[row] = after
    previous[after] = row
    if (before === NONE) this.head = row
    else next[before] = row
    this.size++
  }

  *rowsIn({ next }: Rows): Generator<number> {
    for (let row = this.head; row !== NONE; row = next[row]!) yield row
  }

  remove({ previous, next }: Links, row: number): void {
    const before = previous[row]!
    const after = next[row]!
    if (before === NONE) this.head = after
    else next[before] = after
    if (after === NONE) this.tail = before
    else previous[after] = before
    this.size--
  }
}
