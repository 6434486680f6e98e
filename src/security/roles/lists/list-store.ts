/** Keeps the newest revocation lists of each authority, in memory and in the node's store. */

import { X509Certificate } from 'node:crypto'
import { MeshError } from '../../../../protocols/errors.ts'
import { decodeStoredList, encodeStoredList } from '../../../../protocols/roles/codec.ts'
import { MAX_LIST_BYTES, MAX_LISTS, MAX_NUMBER_DIGITS } from '../../../../protocols/roles/constants.ts'
import type { Clock } from '../../../base/ports.ts'
import { RetryingWriter } from '../../../storage/store/retrying-writer.ts'
import type { Store } from '../../../storage/types.ts'
import type { AuthorityPath } from '../../../system/tls/trust-store.ts'
import { revokes, type SignedList, verifyList } from './signed-list.ts'

const PREFIX = 'roles/lists/'
/** The authorities in `ca` share one budget and intermediates another, so that none can block its own revocation. */
const BUDGET = { lists: MAX_LISTS / 2, bytes: 2 * MAX_LIST_BYTES } as const

/** The lists of an authority that has left `ca` stay until room is needed. */
export class ListStore {
  all: readonly SignedList[] = []
  readonly #store: () => Store
  readonly #writer: RetryingWriter

  constructor(store: () => Store, clock: Clock) {
    this.#store = store
    this.#writer = new RetryingWriter(store, clock)
  }

  async open(): Promise<void> {
    const lists: SignedList[] = []
    for await (const [key, value] of this.#store().entries(PREFIX)) {
      const { der, signer } = decodeStoredList(value)
      const [first, ...rest] = signer.map((certificate) => new X509Certificate(certificate))
      const list = verifyList(der, [[first!, ...rest]])
      if (list === undefined) throw new MeshError('ERR_CORRUPT', `The stored revocation list ${key} is damaged.`)
      lists.push(list)
    }
    this.all = lists
  }

  revokes(certificate: X509Certificate): boolean {
    return this.all.some((list) => revokes(list, certificate))
  }

  /** Adds a list in place of others. Returns false if there is no room. A failed write is retried. */
  add(list: SignedList, obsolete: readonly SignedList[], isTrusted: (signer: AuthorityPath) => boolean): boolean {
    let kept = [...this.all.filter((other) => !obsolete.includes(other)), list]
    if (!fits(kept, list)) kept = kept.filter(({ signer }) => isTrusted(signer))
    if (!fits(kept, list)) return false
    const dropped = this.all.filter((other) => !kept.includes(other))
    const value = encodeStoredList({ der: list.content.der, signer: list.signer.map(({ raw }) => raw) })
    const deletions = dropped.map(({ id }) => ({ key: PREFIX + id, value: undefined }))
    this.#writer.write([...deletions, { key: PREFIX + list.id, value }]).catch(() => {})
    this.all = kept
    return true
  }

  /** Resolves once the lists are on disk. Rejects with `ERR_STORAGE`. */
  flush(): Promise<void> {
    return this.#writer.flush()
  }

  stop(): void {
    this.#writer.stop()
  }
}

function fits(lists: readonly SignedList[], added: SignedList): boolean {
  if (Math.max(added.number.length, added.base.length) > MAX_NUMBER_DIGITS) return false
  const sharing = lists.filter(({ signer }) => signer.length > 1 === added.signer.length > 1)
  const total = sharing.reduce((sum, { bytes }) => sum + bytes, 0)
  return added.bytes <= MAX_LIST_BYTES && sharing.length <= BUDGET.lists && total <= BUDGET.bytes
}
