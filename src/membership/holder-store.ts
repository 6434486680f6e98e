/** Keeps the records of absent holders and hosts across a restart of this node. */

import { type Codec, codecOf } from '../../protocols/envelope/control/field-codecs.ts'
import * as f from '../../protocols/envelope/control/fields.ts'
import { AWAY, type AwayEntry } from '../../protocols/overlay/absent-hosts.ts'
import { COPY_HOLDER } from '../../protocols/overlay/stored-copies.ts'
import type { Clock } from '../base/ports.ts'
import type { Store } from '../storage/types.ts'
import { RENEWAL_MS, type StoredCopies } from './stored-copies.ts'

const KEY = 'membership/holders'

export type AwayRecord = readonly [peer: string, report: AwayEntry]

/** The hosts that this node expects back. */
export interface AwayHosts {
  records(): AwayRecord[]
  restore(records: readonly AwayRecord[]): void
}

const RECORDS = f.struct({
  format: f.oneOf([1]),
  holders: f.list(f.tuple(f.string, COPY_HOLDER)),
  away: f.list(f.tuple(f.string, AWAY))
})

export const holderRecords: Codec<f.Infer<typeof RECORDS>> = codecOf('record of holders', RECORDS)

/**
 * After a cold start, the first node may run before any node that stores a map or a rate limit. It must then know of
 * their copies, or the mesh would start those items afresh. So the holders that are live now are stored too.
 * A seed that restarts alone must also know the hosts that are reconnecting, or calls to all instances would omit them.
 */
export class HolderStore {
  readonly #copies: StoredCopies
  readonly #away: AwayHosts
  readonly #store: Store
  readonly #clock: Pick<Clock, 'monotonic'>
  /** Undefined after a failed write. */
  #saved: { revision: number; away: string; at: number } | undefined

  constructor(copies: StoredCopies, away: AwayHosts, store: Store, clock: Pick<Clock, 'monotonic'>) {
    this.#copies = copies
    this.#away = away
    this.#store = store
    this.#clock = clock
  }

  /** Never rejects, because the store reports damage. */
  async load(): Promise<void> {
    const reading = this.#store.get(KEY).then((bytes) => bytes && holderRecords.decode(bytes))
    const { holders = [], away = [] } = (await reading.catch(() => undefined)) ?? {}
    this.#copies.restore(holders)
    this.#away.restore(away)
  }

  save(isLast: boolean): void {
    const [store, { revision }, at] = [this.#store, this.#copies, this.#clock.monotonic()]
    const away = this.#away.records()
    const [saved, text] = [this.#saved, JSON.stringify(away)]
    const isCurrent = saved?.revision === revision && saved.away === text && at - saved.at < RENEWAL_MS
    // On a full disk, a failing write would take the other writes of its group with it.
    if ((isCurrent && !isLast) || store.full) return
    this.#saved = { revision, away: text, at }
    const holders = this.#copies.records()
    const isEmpty = holders.length + away.length === 0
    if (isEmpty && store.version(KEY) === 0) return
    const value = isEmpty ? undefined : holderRecords.encode({ format: 1, holders, away })
    store.write([{ key: KEY, value }]).catch(() => {
      this.#saved = undefined
    })
  }
}
