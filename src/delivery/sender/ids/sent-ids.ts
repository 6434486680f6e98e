/** Remembers the caller-supplied ids of completed sends for `limits.idRetention`. */

import type { Change } from '../../../base/core/change.ts'
import { Shares } from '../../../base/core/flow/fair-share.ts'
import { handled } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import { PageIndex } from '../../core/page-index.ts'
import type { DeliveryEvent } from '../../events.ts'
import { decodeSent, encodeSent, type SentRecord } from './sent-record.ts'

export interface SentIdsComponents {
  store: () => Store
  clock: Clock
  emit: (event: DeliveryEvent) => void
  limits: { idRetention: number; sentIds: number }
}

const PREFIX = 'ids/'
/** Ids per page. A full page is one record of about 100 KB, which keeps the store's index small. */
const IDS_PER_PAGE = 1_024

interface Page {
  readonly number: number
  /** When its last message completed, in wall-clock ms. */
  last: number
  /** The oldest pages are read ahead, so that their deletion is part of the write that causes it. */
  reading?: Promise<unknown>
  records?: readonly SentRecord[]
}

/**
 * Ids are stored singly as `ids/<page>/<n>` until the page is full, then merged into `ids/<page>`. Memory holds the
 * open page, and 24 to 48 bytes for each other id. At the limit the oldest page is deleted, but the ids of the owners
 * that have the fewest move to the open page.
 */
export class SentIds {
  readonly #components: SentIdsComponents
  readonly #index = new PageIndex()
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
    const changes: Change[] = []
    for (let oldest: Page | undefined; oldest !== this.#pages[0]; this.#expire(changes)) {
      oldest = this.#pages[0]
      if (oldest !== undefined) await this.#readAhead(oldest)
    }
    if (changes.length > 0) void handled(this.#components.store().write(changes))
  }

  /** Includes expired ids until their page is deleted. */
  get size(): number {
    return this.#pages.length * IDS_PER_PAGE + this.#open.length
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
    this.#append(record, changes)
    this.#expire(changes)
    return changes
  }

  #append(record: SentRecord, changes: Change[]): void {
    const key = this.#key(this.#used++)
    this.#shares.add(record.owner, 1)
    this.#note(record)
    if (this.#used < IDS_PER_PAGE) changes.push({ key, value: encodeSent([record]) })
    else this.#close(changes)
  }

  async #searchPages(name: string, pages: readonly number[]): Promise<SentRecord | undefined> {
    for (const page of pages) {
      const record = (await this.#read(page)).find((one) => one.name === name && this.#ifUnexpired(one))
      if (record !== undefined) return record
    }
    // The id may have moved while its page was being read.
    return pages.every((page) => page >= (this.#pages[0]?.number ?? this.#number)) ? undefined : this.find(name)
  }

  async #read(page: number): Promise<SentRecord[]> {
    const bytes = this.#unsaved.get(page)?.at(-1)?.value ?? (await this.#components.store().get(pageKey(page)))
    return bytes === undefined ? [] : decodeSent(bytes)
  }

  #readAhead(page: Page): Promise<unknown> {
    page.reading ??= this.#read(page.number).then(
      (records) => (page.records = records),
      () => (page.records = [])
    )
    return page.reading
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
    this.#pages.push({ number, last: Math.max(0, ...records.map(({ at }) => at)) })
  }

  /** Deletes whole pages that are expired or over the limit. */
  #expire(changes: Change[]): void {
    const { clock, limits, emit } = this.#components
    const old = clock.now() - limits.idRetention
    const limit = Math.max(limits.sentIds, IDS_PER_PAGE)
    for (let page = this.#pages[0]; page?.records !== undefined; page = this.#pages[0]) {
      if (page.last > old && this.size <= limit) return
      // Half of the limit, so that at most one id moves for each that is evicted.
      const light = this.#shares.smallest(limit / 2)
      const kept = page.records.filter(({ owner, at }) => at > old && light.has(owner))
      if (page.last > old && kept.length < IDS_PER_PAGE)
        emit({ kind: 'ids-forgotten', count: IDS_PER_PAGE - kept.length })
      for (const { owner } of page.records) this.#shares.add(owner, -1)
      for (const record of kept) this.#append(record, changes)
      this.#pages.shift()
      this.#unsaved.delete(page.number)
      this.#index.forgetBefore(page.number + 1)
      changes.push({ key: pageKey(page.number), value: undefined })
    }
    for (const page of this.#pages.slice(0, 1 + Math.max(0, this.size - limit) / IDS_PER_PAGE))
      void this.#readAhead(page)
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
