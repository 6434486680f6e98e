/** Keeps the committed commands that a group's state still refers to. */

import zlib from 'node:zlib'
import { MeshError } from '../../../protocols/errors.ts'
import { Limiter } from '../../base/limiter.ts'
import type { Store } from '../../storage/types.ts'

/** Pages are written in groups of about this size, so that appends to the log need not wait long. */
const WRITE_BYTES = 1_048_576
/** The pages that are read at a time, however many calls need one. */
const MAX_LOADING = 16
const CACHE_BYTES = 8 * 2 ** 20
/** The leader reads most pages only just after applying them. Keeping more would make each minor collection copy them. */
const RECENT_PAGES = 4

/** How one group stores and reads its pages. */
export interface PageFormat<Command> {
  /** The prefix of the store keys. */
  readonly prefix: string
  /** What the group keeps, for error messages. */
  readonly subject: string
  decode(bytes: Uint8Array): Command
  /** The estimated memory of a decoded command, beyond its bytes. */
  overhead(command: Command): number
}

export interface PageStoreComponents {
  readonly store: Store
  /** Whether the state refers to the page. */
  isNeeded(page: number): boolean
  /** Asks the other members. The result has the pages that one of them could supply. */
  fetch(pages: readonly number[]): Promise<Map<number, Uint8Array>>
  onMissing(): void
}

/**
 * A page is the command at one log index. After a recovery, a former member may have another command at that index, so
 * the state has a checksum for each page.
 *
 * Invariants:
 * - A needed page is in the log, in the store or listed in `missing`. `flush` must therefore precede each snapshot, and
 *   a page that is released before then is never written.
 * - A copy that contradicts its checksum counts as missing. It is never read, stored or supplied.
 */
export class PageStore<Command> {
  /** The pages that a snapshot refers to and this node lacks, and those found damaged. */
  readonly missing = new Set<number>()
  /** The missing pages that every voter lacks. */
  readonly lost = new Set<number>()
  /** In ascending order of pages. A snapshot of 0.2.0 has none. */
  checksums = new Map<number, number>()
  readonly #format: PageFormat<Command>
  readonly #components: PageStoreComponents
  /** The pages that are only in the log. */
  readonly #unsaved = new Map<number, Uint8Array>()
  /** Decoded pages, oldest first. */
  readonly #cache = new Map<number, { command: Command; bytes: number }>()
  #recent: { readonly page: number; readonly command: Command }[] = []
  readonly #loading = new Map<number, Promise<Command>>()
  readonly #reads = new Limiter(MAX_LOADING)
  #cacheBytes = 0

  constructor(format: PageFormat<Command>, components: PageStoreComponents) {
    this.#format = format
    this.#components = components
  }

  #keyOf(page: number): string {
    return this.#format.prefix + page.toString(36)
  }

  /** Adds an applied command. The leader passes its decoded form, which it is about to read. */
  add(page: number, bytes: Uint8Array, decoded: Command | undefined): void {
    this.checksums.set(page, zlib.crc32(bytes) | 0)
    if (this.#components.store.version(this.#keyOf(page)) === 0) this.#unsaved.set(page, bytes)
    if (decoded !== undefined) this.#recent = [{ page, command: decoded }, ...this.#recent.slice(0, RECENT_PAGES - 1)]
  }

  /** Whether the bytes can be this history's page. */
  matches(page: number, bytes: Uint8Array): boolean {
    const checksum = this.checksums.get(page)
    return checksum === undefined || checksum === (zlib.crc32(bytes) | 0)
  }

  /** Takes the checksums of a snapshot, and deletes the copies that belong to another history. */
  replaceChecksums(checksums: Map<number, number>): void {
    for (const [page, own] of this.checksums) if ((checksums.get(page) ?? own) !== own) this.release(page)
    this.checksums = checksums
  }

  release(page: number): void {
    const { store } = this.#components
    this.checksums.delete(page)
    this.lost.delete(page)
    this.#unsaved.delete(page)
    this.missing.delete(page)
    this.#forget(page)
    const key = this.#keyOf(page)
    if (store.version(key) !== 0) store.writeLater([{ key, value: undefined }])
  }

  /** Resolves once the pages added so far are on disk. Rejects with `ERR_STORAGE`. */
  async flush(): Promise<void> {
    const pages = [...this.#unsaved.keys()]
    for (let at = 0; at < pages.length; ) {
      const group = new Map<number, Uint8Array>()
      for (let bytes = 0; at < pages.length && bytes < WRITE_BYTES; at++) {
        const value = this.#unsaved.get(pages[at]!)
        if (value !== undefined) group.set(pages[at]!, value)
        bytes += value?.length ?? 0
      }
      await this.#write(group)
    }
  }

  async #write(pages: ReadonlyMap<number, Uint8Array>): Promise<void> {
    const { store, isNeeded } = this.#components
    const needed = [...pages].filter(([page]) => isNeeded(page))
    if (needed.length === 0) return
    // The changes of one write share a checksum, so the store would read all of them to return one.
    await Promise.all(needed.map(([page, value]) => store.write([{ key: this.#keyOf(page), value }])))
    for (const [page] of needed) {
      this.#unsaved.delete(page)
      this.missing.delete(page)
      this.lost.delete(page)
    }
  }

  /** Compares the store with a new table: deletes the pages that it does not need, and notes those that are missing. */
  reconcile(needed: Iterable<number>): void {
    const { store, isNeeded, onMissing } = this.#components
    const stored = store
      .keys(this.#format.prefix)
      .map((key) => Number.parseInt(key.slice(this.#format.prefix.length), 36))
    for (const page of [...stored, ...this.#unsaved.keys(), ...this.missing]) if (!isNeeded(page)) this.release(page)
    for (const page of needed)
      if (!this.#unsaved.has(page) && store.version(this.#keyOf(page)) === 0) this.missing.add(page)
    if (this.missing.size > 0) onMissing()
  }

  /** Fetches missing pages from other members. Returns how many it got. Rejects with `ERR_STORAGE`. */
  async repair(pages: readonly number[]): Promise<number> {
    const found = await this.#components.fetch(pages)
    await this.#write(found)
    return found.size
  }

  /** The local copy. A damaged one counts as missing. Rejects with `ERR_STORAGE`. */
  async bytes(page: number): Promise<Uint8Array | undefined> {
    const { store, isNeeded, onMissing } = this.#components
    if (this.missing.has(page)) return undefined
    const found = await Promise.resolve(this.#unsaved.get(page) ?? store.get(this.#keyOf(page))).catch(
      (error: MeshError) => {
        if (error.code !== 'ERR_CORRUPT') throw error
        return undefined
      }
    )
    // A listener of the state may ask for the page that is being applied, which is added right after that.
    const copy = found ?? this.#unsaved.get(page)
    const bytes = copy !== undefined && this.matches(page, copy) ? copy : undefined
    if (bytes === undefined && isNeeded(page)) {
      this.missing.add(page)
      onMissing()
    }
    return bytes
  }

  /** Whether a reader waits for a page. */
  get isLoading(): boolean {
    return this.#loading.size > 0
  }

  /** The page, if it can be had without waiting. */
  peek(page: number): Command | undefined {
    const cached = this.#recent.find((one) => one.page === page) ?? this.#cache.get(page)
    if (cached !== undefined) return cached.command
    const bytes = this.#unsaved.get(page)
    return bytes && this.#remember(page, this.#format.decode(bytes), bytes.length)
  }

  /** Rejects with `ERR_STORAGE` if no reachable member has the page. `lost` then says whether that is final. */
  async read(page: number): Promise<Command> {
    const known = this.peek(page) ?? this.#loading.get(page)
    if (known !== undefined) return known
    const loading = this.#load(page).finally(() => this.#loading.delete(page))
    this.#loading.set(page, loading)
    return loading
  }

  async #load(page: number): Promise<Command> {
    let bytes = await this.#reads.run(() => this.bytes(page))
    if (!this.lost.has(page)) bytes ??= (await this.#components.fetch([page])).get(page)
    if (bytes !== undefined) return this.#remember(page, this.#format.decode(bytes), bytes.length)
    const state = this.lost.has(page)
      ? 'is lost on every voter, after damage to a disk or a recovery.'
      : 'is missing or damaged on every reachable voter. Start or replace the other voters of the control plane.'
    throw new MeshError('ERR_STORAGE', `The payload in page ${page} of the ${this.#format.subject} ${state}`)
  }

  #remember(page: number, command: Command, size: number): Command {
    const bytes = size + this.#format.overhead(command)
    this.#forget(page)
    for (const oldest of this.#cache.keys()) {
      if (this.#cacheBytes + bytes <= CACHE_BYTES) break
      this.#forget(oldest)
    }
    this.#cache.set(page, { command, bytes })
    this.#cacheBytes += bytes
    return command
  }

  #forget(page: number): void {
    this.#cacheBytes -= this.#cache.get(page)?.bytes ?? 0
    this.#cache.delete(page)
    this.#recent = this.#recent.filter((one) => one.page !== page)
  }

  clearCache(): void {
    this.#cache.clear()
    this.#recent = []
    this.#cacheBytes = 0
  }
}
