/** Keeps the buckets of rate limits in the node's store. */

import { codecOf } from '../../protocols/envelope/control/field-codecs.ts'
import * as f from '../../protocols/envelope/control/fields.ts'
import { type Bucket, type Quota, RESERVATION, type Reservation } from '../../protocols/rate-limits/messages.ts'
import type { Clock } from '../base/ports.ts'
import type { Store } from '../storage/types.ts'
import { fillTimeOf } from './core/quotas.ts'

/**
 * A record's key is `rate-limits/<id>/<expiry>.<savedAt>.<page>`. By the expiry, all of its buckets are full again and
 * its reservation has ended. The page of a distributed limit ends in `SHARED`. A starting node can therefore announce the limit without reading it.
 */
const PREFIX = 'rate-limits/'
const SHARED = 's'
const FORMAT = 1
const BUCKETS_PER_RECORD = 2_000
/** An update copies at least this many buckets, so that a small table has one record. */
const MIN_COPIED = 16

export const BUCKETS_RECORD = codecOf(
  'record of rate-limit buckets',
  f.struct({
    format: f.oneOf([FORMAT]),
    savedAt: f.count,
    rest: f.number(0),
    reserved: RESERVATION,
    buckets: f.list(f.tuple(f.string, f.number(0)))
  })
)

export interface Restored {
  buckets: readonly Bucket[]
  rest: number
  /** Empty unless this is the latest record of a distributed limit. */
  reserved: Reservation
  /** The time since the buckets were stored, in ms. */
  age: number
}

export interface Limit {
  readonly id: string
  readonly distributed: boolean
  readonly reserved: Reservation
}

interface Table {
  readonly quota: Quota
  readonly rest: number
  used(key: string): number
  buckets(): Generator<Bucket, undefined>
}

/** Records stay after a start. They never overstate a key's use, so they are still worth merging after a crash. */
export class StoredBuckets {
  readonly #store: () => Store
  readonly #clock: Clock
  /** The keys of the records, by limit. */
  #records: Map<string, string[]> | undefined
  /** For each limit, the rest of the current pass over its table, and the records from before the pass. */
  readonly #passes = new Map<string, { buckets: Iterator<Bucket, undefined>; older: readonly string[] }>()
  /** Above the page of every record, so that no key is used twice. */
  #page = 0

  constructor(store: () => Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  get isDurable(): boolean {
    return this.#store().durable
  }

  has(id: string): boolean {
    return this.isDurable && this.#list().has(id)
  }

  /** Throws `ERR_STORAGE`, `ERR_CORRUPT` or `ERR_MALFORMED`. */
  async *read({ id, distributed }: Omit<Limit, 'reserved'>): AsyncIterable<Restored> {
    const latest = distributed ? this.savedAt(id) : undefined
    for (const key of this.#list().get(id) ?? []) {
      const bytes = await this.#store().get(key)
      if (bytes === undefined) continue
      const { savedAt, rest, reserved, buckets } = BUCKETS_RECORD.decode(bytes)
      const age = Math.max(0, this.#clock.now() - savedAt)
      yield { buckets, rest, reserved: savedAt === latest ? reserved : [], age }
    }
  }

  /** For each distributed limit, the time by which all its buckets are full, in ms since the Unix epoch. */
  *expiries(): Iterable<[id: string, expiry: number]> {
    if (!this.isDurable) return
    for (const id of this.#list().keys()) {
      const expiry = this.#latest(id, expiryOf)
      if (expiry > 0) yield [id, expiry]
    }
  }

  /** When a distributed limit was last stored, in ms since the Unix epoch, or 0. */
  savedAt(id: string): number {
    return this.isDurable ? this.#latest(id, savedAtOf) : 0
  }

  #latest(id: string, timeOf: (key: string) => number): number {
    const keys = this.#list().get(id) ?? []
    return keys.reduce((latest, key) => (key.endsWith(SHARED) ? Math.max(latest, timeOf(key)) : latest), 0)
  }

  /** Replaces the limit's records. All writes are submitted before it returns, so closing the store completes them. */
  async write(limit: Limit, table: Table): Promise<void> {
    const { id } = limit
    if (!this.isDurable) return
    this.#passes.delete(id)
    await this.#add(limit, table, [...table.buckets()], this.#list().get(id)?.slice() ?? [])
  }

  /**
   * Adds the buckets of the changed keys. Each call also copies some others, in a pass over the table. At the end of a
   * pass the records from before it are deleted, so the records stay in proportion to the table, and no call writes all.
   */
  async update(limit: Limit, table: Table, changed: readonly string[]): Promise<void> {
    const { id } = limit
    const pass = this.#passes.get(id) ?? { buckets: table.buckets(), older: this.#list().get(id)?.slice() ?? [] }
    const buckets = new Map(changed.map((key) => [key, table.used(key)]))
    let isComplete = false
    for (let left = Math.max(MIN_COPIED, 2 * changed.length); left > 0 && !isComplete; left--) {
      const next = pass.buckets.next()
      if (next.done) isComplete = true
      else buckets.set(...next.value)
    }
    if (isComplete) this.#passes.delete(id)
    else this.#passes.set(id, pass)
    try {
      await this.#add(limit, table, [...buckets], isComplete ? pass.older : [])
    } catch (error) {
      // The pass has a gap now.
      this.#passes.delete(id)
      throw error
    }
  }

  async #add(
    { id, distributed, reserved }: Limit,
    { quota, rest }: Table,
    all: readonly Bucket[],
    replaced: readonly string[]
  ): Promise<void> {
    const store = this.#store()
    const records = this.#list()
    const savedAt = Math.floor(this.#clock.now())
    const reservedUntil = Math.max(0, ...reserved.map(({ until }) => until))
    const writes: Promise<void>[] = []
    const keys = records.get(id) ?? []
    for (let at = 0; at < all.length || (at === 0 && reserved.length > 0); at += BUCKETS_PER_RECORD) {
      const buckets = all.slice(at, at + BUCKETS_PER_RECORD)
      const expiry = Math.min(Number.MAX_SAFE_INTEGER, Math.ceil(Math.max(savedAt + fillTimeOf(quota), reservedUntil)))
      const key = `${PREFIX}${id}/${expiry}.${savedAt}.${this.#page++}${distributed ? SHARED : ''}`
      records.set(id, keys)
      keys.push(key)
      const value = BUCKETS_RECORD.encode({ format: FORMAT, savedAt, rest, reserved, buckets })
      writes.push(store.write([{ key, value }]))
    }
    // The store fails this write if an earlier one fails, so the old records go only once the new ones are safe.
    if (replaced.length > 0) writes.push(store.write(replaced.map((key) => ({ key, value: undefined }))))
    await Promise.all(writes)
    if (replaced.length === 0) return
    const gone = new Set(replaced)
    const left = records.get(id)?.filter((key) => !gone.has(key)) ?? []
    if (left.length > 0) records.set(id, left)
    else records.delete(id)
  }

  delete(id: string): void {
    this.#passes.delete(id)
    if (!this.has(id)) return
    this.#delete(this.#list().get(id)!)
    this.#list().delete(id)
  }

  /** The first call also deletes expired records, such as those of a limit that the program no longer creates. */
  #list(): Map<string, string[]> {
    if (this.#records !== undefined) return this.#records
    const now = this.#clock.now()
    const { expired = [], current = [] } = Object.groupBy(this.#store().keys(PREFIX), (key) =>
      expiryOf(key) < now ? 'expired' : 'current'
    )
    this.#delete(expired)
    for (const key of current)
      this.#page = Math.max(this.#page, Number.parseInt(key.slice(key.lastIndexOf('.') + 1), 10) + 1)
    this.#records = Map.groupBy(current, (key) => key.slice(PREFIX.length, key.lastIndexOf('/')))
    return this.#records
  }

  #delete(keys: readonly string[]): void {
    if (keys.length > 0) this.#store().writeLater(keys.map((key) => ({ key, value: undefined })))
  }
}

function expiryOf(key: string): number {
  return Number.parseInt(key.slice(key.lastIndexOf('/') + 1), 10)
}

function savedAtOf(key: string): number {
  return Number(key.split('.').at(-2))
}
