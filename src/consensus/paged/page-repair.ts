/** Copies the pages that a replica lacks from the other members. */

import { MAX_PAGES } from '../../../protocols/paged-groups/constants.ts'
import type { PagesCall } from '../../../protocols/paged-groups/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { PageStore } from './page-store.ts'

/** A reply ends with the page that takes it past this size. */
const REPLY_BYTES = 2 * 2 ** 20
const FETCH_TIMEOUT_MS = 10_000
const PARALLEL_FETCHES = 3
const RETRY_MS = 1_000

/** Answers a `pages` call with the first of the pages, or null for one that this node lacks. */
export async function supplyPages(store: PageStore<unknown>, pages: readonly number[]): Promise<(Uint8Array | null)[]> {
  const found: (Uint8Array | null)[] = []
  for (let bytes = 0; found.length < pages.length && bytes < REPLY_BYTES; bytes += found.at(-1)?.length ?? 0)
    found.push((await store.bytes(pages[found.length]!)) ?? null)
  return found
}

export interface PageRepairComponents {
  readonly clock: Clock
  readonly channel: {
    call(peer: string, call: PagesCall, body: undefined, timeout: number, lane: 'bulk'): Promise<unknown>
  }
  /** The other members, the best source first. */
  sources(): readonly string[]
  pages(): PageStore<unknown>
}

/** Runs in the background while the replica follows the log, and keeps trying until no page is missing. */
export class PageRepair {
  readonly #components: PageRepairComponents
  #timer: Timer | undefined
  #running = false
  #stopped = false
  /** The member that supplied the last pages. */
  #source: string | undefined

  constructor(components: PageRepairComponents) {
    this.#components = components
  }

  async fetch(pages: readonly number[]): Promise<Map<number, Uint8Array>> {
    const { channel, sources } = this.#components
    const found = new Map<number, Uint8Array>()
    for (const peer of sources().toSorted((a, b) => Number(b === this.#source) - Number(a === this.#source))) {
      const call = channel.call(peer, { op: 'pages', pages }, undefined, FETCH_TIMEOUT_MS, 'bulk')
      const supplied = await call.catch(() => [])
      for (const [i, bytes] of (Array.isArray(supplied) ? supplied : []).slice(0, pages.length).entries())
        if (bytes instanceof Uint8Array) found.set(pages[i]!, bytes)
      if (found.size === 0) continue
      this.#source = peer
      break
    }
    return found
  }

  start(delay = 0): void {
    if (this.#running || this.#stopped) return
    this.#running = true
    this.#timer = this.#components.clock.after(delay, () => void this.#run())
  }

  async #run(): Promise<void> {
    const store = this.#components.pages()
    const { missing } = store
    // The oldest pages, at the end, go first. They are the next to be read.
    const all = [...missing].sort((a, b) => b - a)
    const copy = async (): Promise<void> => {
      while (all.length > 0 && !this.#stopped) {
        const pages = all.splice(-MAX_PAGES)
        const lacking = (): number[] => pages.filter((page) => missing.has(page))
        // A page that nobody supplies is tried again in the next round, unless the log has released it by then.
        while (lacking().length > 0 && (await store.repair(lacking()).catch(() => 0)) > 0);
      }
    }
    await Promise.all(Array.from({ length: PARALLEL_FETCHES }, copy))
    this.#running = false
    if (missing.size > 0) this.start(RETRY_MS)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }
}
