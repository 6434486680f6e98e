/** Keeps the records of absent holders across a restart of this node. */

import { type Codec, codecOf } from '../../protocols/envelope/control/field-codecs.ts'
import * as f from '../../protocols/envelope/control/fields.ts'
import { COPY_HOLDER } from '../../protocols/overlay/stored-copies.ts'
import type { Clock } from '../base/ports.ts'
import type { Store } from '../storage/types.ts'
import type { HolderRecord, StoredCopies } from './stored-copies.ts'

const KEY = 'membership/holders'
/** The record of a live holder expires as if it had left at the time of the write, so it is renewed. */
const RENEWAL_MS = 3_600_000

export const holderRecords: Codec<{ format: 1; holders: readonly HolderRecord[] }> = codecOf(
  'record of holders',
  f.struct({ format: f.oneOf([1]), holders: f.list(f.tuple(f.string, COPY_HOLDER)) })
)

/**
 * After a cold start, the first node may run before any node that stores a map or a rate limit. It must then know of
 * their copies, or the mesh would start those items afresh. So the holders that are live now are stored too.
 */
export class HolderStore {
  readonly #copies: StoredCopies
  readonly #store: Store
  readonly #clock: Pick<Clock, 'monotonic'>
  /** Undefined after a failed write. */
  #saved: { revision: number; at: number } | undefined

  constructor(copies: StoredCopies, store: Store, clock: Pick<Clock, 'monotonic'>) {
    this.#copies = copies
    this.#store = store
    this.#clock = clock
  }

  /** Never rejects, because the store reports damage. */
  async load(): Promise<void> {
    const reading = this.#store.get(KEY).then((bytes) => bytes && holderRecords.decode(bytes))
    this.#copies.restore((await reading.catch(() => undefined))?.holders ?? [])
  }

  save(isLast: boolean): void {
    const [store, { revision }, at] = [this.#store, this.#copies, this.#clock.monotonic()]
    const isCurrent = this.#saved?.revision === revision && at - this.#saved.at < RENEWAL_MS
    // On a full disk, a failing write would take the other writes of its group with it.
    if ((isCurrent && !isLast) || store.full) return
    this.#saved = { revision, at }
    const holders = this.#copies.records()
    if (holders.length === 0 && store.version(KEY) === 0) return
    const value = holders.length === 0 ? undefined : holderRecords.encode({ format: 1, holders })
    store.write([{ key: KEY, value }]).catch(() => {
      this.#saved = undefined
    })
  }
}
