/** Remembers the caller-supplied ids of completed sends for `limits.idRetention`. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Change } from '../../../base/core/change.ts'
import { Shares } from '../../../base/core/flow/fair-share.ts'
import { handled } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import { PageIndex } from '../../core/page-index.ts'
import { decodeSent, encodeSent, type SentRecord } from './sent-record.ts'

export interface SentIdsComponents {
  store: () => Store
  clock: Clock
  limits: { idRetention: number; sentIds: number }
}

const PREFIX = 'ids/'
/** Ids per page. A full page is one record of about 100 KB, which keeps the store's index small. */
const IDS_PER_PAGE = 1_024

interface Page {
  readonly number: number
  /** When its last message completed, in wall-clock ms. */
  readonly last: number
  /** When it was filled or loaded, in monotonic ms. It bounds the life of a page that a wrong clock has dated ahead. */
  readonly heldSince: number
  readonly owners: Shares
}

/**
 * Ids are stored singly as `ids/<page>/<n>` until the page is full, then merged into `ids/<page>`. Memory holds the
 * open page, 24 to 48 bytes for each other id, and each page's count by owner. A page is deleted only when all its ids
 * have expired, so at the limit `checkRoom` refuses new ids.
 */
export class SentIds {
  readonly #components: SentIdsComponents
  readonly #index = new PageIndex()
  /** The ids in the pages and the reserved ones, by owner. */
  readonly #shares = new Shares()
  /** Full pages, oldest first. */
  readonly #pages: Page[] = []
  /** Full pages whose write may have failed. Each is kept until the store is seen to have it. */
  readonly #unsaved = new Map<number, Change[]>()
  #open: SentRecord[] = []
  #byName = new Map<string, SentRecord>()
  #number = 1
  /** Records of the open page on disk, including unreadable ones. */
  #used = 0

  constructor(components: SentIdsComponents) {
    this.#components = components
  }

  async load(unreadable: (record: string, error: unknown) => void): Promise<void> {
    for await (const [key, value] of this.#components.store().entries(PREFIX)) {
      const [page = '', open] = key.slice(PREFIX.length).split('/')
      const number = parseInt(page, 16)
      this.#number = Math.max(this.#number, number + (open === undefined ? 1 : 0))
      if (open !== undefined) this.#used = parseInt(open, 16) + 1
      try {
        const records = decodeSent(value)
        for (const { owner } of records) this.#shares.add(owner, 1)
        if (open === undefined) this.#full(number, records)
        else for (const record of records) this.#note(record)
      } catch (error) {
        unreadable(key, error)
      }
    }
    this.#expire()
  }

  /** Includes expired ids until their page is deleted. */
  get size(): number {
    return this.#shares.total
  }

  /** Throws `ERR_LIMIT` if the id is new and its owner has no room. */
  checkRoom(name: string, owner: string): void {
    const { sentIds, idRetention } = this.#components.limits
    this.#expire()
    // The extra page makes up for the expired ids of the oldest page, which still count.
    if (this.#shares.fits(sentIds + IDS_PER_PAGE, owner)) return
    if (this.#byName.has(name) || this.#index.pagesOf(fingerprintOf(name)).length > 0) return
    const message =
      `Cannot accept a new message id, because this node has reached limits.sentIds (${sentIds}) and must remember each ` +
      `id for limits.idRetention (${idRetention} ms). Raise limits.sentIds, lower limits.idRetention, or send without an id.`
    throw new MeshError('ERR_LIMIT', message, { details: { key: 'limits.sentIds' } })
  }

  /** Counts an id while its message is unsettled, so that a burst cannot pass the limit. -1 gives the room back. */
  reserve(owner: string, count: 1 | -1): void {
    this.#shares.add(owner, count)
  }

  /** Looks up an id digest. Returns a promise only if a page must be read. */
  find(name: string): SentRecord | undefined | Promise<SentRecord | undefined> {
    const open = this.#byName.get(name)
    if (open !== undefined) return this.#ifUnexpired(open)
    const pages = this.#index.pagesOf(fingerprintOf(name))
    return pages.length === 0 ? undefined : this.#searchPages(name, pages)
  }

  /** Adds an id, and returns the changes to write with the message's completion. */
  add(record: SentRecord): Change[] {
    const changes: Change[] = []
    const key = this.#key(this.#used++)
    this.#shares.add(record.owner, 1)
    this.#note(record)
    if (this.#used < IDS_PER_PAGE) changes.push({ key, value: encodeSent([record]) })
    else this.#close(changes)
    this.#expire()
    return changes
  }

  async #searchPages(name: string, pages: readonly number[]): Promise<SentRecord | undefined> {
    for (const page of pages) {
      const record = (await this.#read(page)).find((one) => one.name === name && this.#ifUnexpired(one))
      if (record !== undefined) return record
    }
    return undefined
  }

  async #read(page: number): Promise<SentRecord[]> {
    const bytes = this.#unsaved.get(page)?.at(-1)?.value ?? (await this.#components.store().get(pageKey(page)))
    return bytes === undefined ? [] : decodeSent(bytes)
  }

  #ifUnexpired(record: SentRecord): SentRecord | undefined {
    return record.at + this.#components.limits.idRetention > this.#components.clock.now() ? record : undefined
  }

  #note(record: SentRecord): void {
    this.#open.push(record)
    this.#byName.set(record.name, record)
  }

  #key(n: number): string {
    return `${pageKey(this.#number)}/${n.toString(16).padStart(4, '0')}`
  }

  /** Merges the full page into one record. */
  #close(changes: Change[]): void {
    const own: Change[] = Array.from({ length: this.#used - 1 }, (_, n) => ({ key: this.#key(n), value: undefined }))
    own.push({ key: pageKey(this.#number), value: encodeSent(this.#open) })
    changes.push(...own)
    for (const [page, unsaved] of this.#unsaved) {
      if (this.#components.store().version(pageKey(page)) !== 0) this.#unsaved.delete(page)
      else changes.push(...unsaved)
    }
    this.#unsaved.set(this.#number, own)
    this.#full(this.#number, this.#open)
    this.#number++
    this.#used = 0
    this.#open = []
    this.#byName = new Map()
  }

  #full(number: number, records: readonly SentRecord[]): void {
    for (const { name } of records) this.#index.add(fingerprintOf(name), number)
    const owners = new Shares()
    for (const { owner } of records) owners.add(owner, 1)
    const last = Math.max(0, ...records.map(({ at }) => at))
    this.#pages.push({ number, last, heldSince: this.#components.clock.monotonic(), owners })
  }

  /** Deletes the pages whose ids have all expired. If the write fails, the next start deletes them. */
  #expire(): void {
    const { clock, limits, store } = this.#components
    for (let page = this.#pages[0]; page !== undefined; page = this.#pages[0]) {
      if (Math.max(clock.now() - page.last, clock.monotonic() - page.heldSince) < limits.idRetention) return
      for (const [owner, count] of page.owners.byOwner) this.#shares.add(owner, -count)
      this.#pages.shift()
      this.#unsaved.delete(page.number)
      this.#index.forgetBefore(page.number + 1)
      void handled(store().write([{ key: pageKey(page.number), value: undefined }]))
    }
  }
}

function pageKey(page: number): string {
  return PREFIX + page.toString(16).padStart(8, '0')
}

/** 48 bits of a digest. */
function fingerprintOf(name: string): number {
  let value = 0
  for (let i = 0; i < 6; i++) value = value * 0x100 + name.charCodeAt(i)
  return value
}
