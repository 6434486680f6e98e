/** Copies the pages that a replica lacks from the other members. */

import { MAX_PAGES } from '../../../protocols/paged-groups/constants.ts'
import type { PagesCall } from '../../../protocols/paged-groups/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { CompanionLocator } from '../companion-types.ts'
import type { PageStore } from './page-store.ts'

/** A reply ends with the page that takes it past this size. */
const REPLY_BYTES = 2 * 2 ** 20
/** How long a fetch may be without progress. */
const FETCH_TIMEOUT_MS = 10_000
const PARALLEL_FETCHES = 3
const RETRY_MS = 1_000
/** A lost page can still return, with the folder of a former member. */
const LOST_RETRY_MS = 5_000

/** False if the page is missing on the member. Null if its state does not refer to the page, which may be in its log. */
type Supplied = Uint8Array | false | null

/** Answers a `pages` call with the first of the pages. */
export async function supplyPages(store: PageStore<unknown>, pages: readonly number[]): Promise<Supplied[]> {
  const found: Supplied[] = []
  let bytes = 0
  for (const page of pages) {
    const copy = await store.bytes(page)
    found.push(copy ?? (store.missing.has(page) ? false : null))
    if ((bytes += copy?.length ?? 0) >= REPLY_BYTES) break
  }
  return found
}

export interface PageRepairComponents {
  readonly clock: Clock
  readonly channel: {
    call(peer: string, call: PagesCall, body: undefined, timeout: number, options: { lane: 'bulk' }): Promise<unknown>
  }
  readonly self: string
  readonly locator: Pick<CompanionLocator, 'members' | 'voters'>
  /** The group's voters. During a joint configuration, this includes the outgoing ones. */
  voters(): readonly string[]
  pages(): PageStore<unknown>
  hasRoom(): boolean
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

  /** Returns the pages that one member could supply. If there are none, it notes those that are lost. */
  async fetch(pages: readonly number[]): Promise<Map<number, Uint8Array>> {
    const { self, channel, locator } = this.#components
    const store = this.#components.pages()
    const found = new Map<number, Uint8Array>()
    const replies = new Map<string, unknown[]>()
    const sources = locator.members().filter((peer) => peer !== self)
    for (const peer of sources.sort((a, b) => Number(b === this.#source) - Number(a === this.#source))) {
      const call = channel.call(peer, { op: 'pages', pages }, undefined, FETCH_TIMEOUT_MS, { lane: 'bulk' })
      const reply = await call.catch(() => [])
      replies.set(peer, Array.isArray(reply) ? reply.slice(0, pages.length) : [])
      for (const [i, bytes] of replies.get(peer)!.entries())
        if (bytes instanceof Uint8Array && store.matches(pages[i]!, bytes)) found.set(pages[i]!, bytes)
      if (found.size === 0) continue
      this.#source = peer
      return found
    }
    const holders = this.#possibleHolders(sources)
    for (const [i, page] of pages.entries())
      if (store.missing.has(page) && holders?.every((peer) => replies.get(peer)?.[i] === false)) store.lost.add(page)
    return found
  }

  /**
   * The members that must lack a page before it is lost. An absent voter is one of them until the control plane has
   * replaced it. Undefined if they and this node are no majority of the voters.
   */
  #possibleHolders(present: readonly string[]): string[] | undefined {
    const { self, locator } = this.#components
    const voters = this.#components.voters()
    const wanted = locator.voters()
    const counted = voters.filter((peer) => peer === self || present.includes(peer) || wanted.includes(peer))
    return counted.length > voters.length / 2 ? [...present, ...counted].filter((peer) => peer !== self) : undefined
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
        const lacking = (): number[] => (this.#components.hasRoom() ? pages.filter((page) => missing.has(page)) : [])
        // A page that nobody supplies is tried again in the next round, unless the log has released it by then.
        while (lacking().length > 0 && (await store.repair(lacking()).catch(() => 0)) > 0);
      }
    }
    await Promise.all(Array.from({ length: PARALLEL_FETCHES }, copy))
    this.#running = false
    if (missing.size > 0) this.start(missing.size > store.lost.size ? RETRY_MS : LOST_RETRY_MS)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }
}
