/** Keeps the buckets of rate limits in the node's store from a stop to the next start. */

import { codecOf } from '../../protocols/envelope/control/field-codecs.ts'
import * as f from '../../protocols/envelope/control/fields.ts'
import type { Bucket, Quota } from '../../protocols/rate-limits/messages.ts'
import type { Clock } from '../base/ports.ts'
import type { Store } from '../storage/types.ts'
import { fillTimeOf } from './core/quotas.ts'

/** A record's key is `rate-limits/<id>/<expiry>.<page>`. By the expiry, all of its buckets are full again. */
const PREFIX = 'rate-limits/'
const FORMAT = 1
const BUCKETS_PER_RECORD = 2_000

export const BUCKETS_RECORD = codecOf(
  'record of rate-limit buckets',
  f.struct({
    format: f.oneOf([FORMAT]),
    savedAt: f.count,
    rest: f.number(0),
    buckets: f.list(f.tuple(f.string, f.number(0)))
  })
)

export interface Restored {
  buckets: readonly Bucket[]
  rest: number
  /** The time since the buckets were stored, in ms. */
  age: number
}

/** Records stay after a start. They never overstate a key's use, so they are still worth merging after a crash. */
export class StoredBuckets {
  readonly #store: () => Store
  readonly #clock: Clock
  /** The keys of the records, by limit. */
  #records: Map<string, string[]> | undefined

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
  async *read(id: string): AsyncIterable<Restored> {
    for (const key of this.#list().get(id) ?? []) {
      const bytes = await this.#store().get(key)
      if (bytes === undefined) continue
      const { savedAt, rest, buckets } = BUCKETS_RECORD.decode(bytes)
      yield { buckets, rest, age: Math.max(0, this.#clock.now() - savedAt) }
    }
  }

  /** Replaces the limit's records. All writes are submitted before it returns, so closing the store completes them. */
  async write(id: string, table: { quota: Quota; rest: number; buckets(): Iterable<Bucket> }): Promise<void> {
    if (!this.isDurable) return
    const store = this.#store()
    const savedAt = Math.floor(this.#clock.now())
    const expiry = Math.min(Number.MAX_SAFE_INTEGER, Math.ceil(savedAt + fillTimeOf(table.quota)))
    const all = [...table.buckets()]
    const keys: string[] = []
    const writes: Promise<void>[] = []
    for (let at = 0; at < all.length; at += BUCKETS_PER_RECORD) {
      const buckets = all.slice(at, at + BUCKETS_PER_RECORD)
      const key = `${PREFIX}${id}/${expiry}.${keys.length}`
      keys.push(key)
      const value = BUCKETS_RECORD.encode({ format: FORMAT, savedAt, rest: table.rest, buckets })
      writes.push(store.write([{ key, value }]))
    }
    // The store fails this write if an earlier one fails, so the old records go only once the new ones are safe.
    const old = new Set(this.#list().get(id))
    for (const key of keys) old.delete(key)
    if (old.size > 0) writes.push(store.write([...old].map((key) => ({ key, value: undefined }))))
    this.#list().set(id, keys)
    await Promise.all(writes)
  }

  delete(id: string): void {
    if (!this.has(id)) return
    this.#delete(this.#list().get(id)!)
    this.#list().delete(id)
  }

  /** The first call also deletes expired records, such as those of a limit that the program no longer creates. */
  #list(): Map<string, string[]> {
    if (this.#records !== undefined) return this.#records
    const now = this.#clock.now()
    const isExpired = (key: string): boolean => Number.parseInt(key.slice(key.lastIndexOf('/') + 1), 10) < now
    const { expired = [], current = [] } = Object.groupBy(this.#store().keys(PREFIX), (key) =>
      isExpired(key) ? 'expired' : 'current'
    )
    this.#delete(expired)
    this.#records = Map.groupBy(current, (key) => key.slice(PREFIX.length, key.lastIndexOf('/')))
    return this.#records
  }

  #delete(keys: readonly string[]): void {
    if (keys.length > 0) this.#store().writeLater(keys.map((key) => ({ key, value: undefined })))
  }
}
