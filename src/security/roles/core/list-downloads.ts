/** The state machine that decides which revocation list to fetch from which peer. */

import { LIST_PART_BYTES, MAX_LISTS } from '../../../../protocols/roles/constants.ts'
import type { ListSummary } from '../../../../protocols/roles/messages.ts'
import { BoundedMap, BoundedSet } from '../../../base/core/collections/bounded-map.ts'

/** Another peer is asked for a list whose download has not advanced for this long. */
const HEDGE_MS = 1_000
/** Bounds the memory of the downloads that have several parts. */
const MAX_LARGE_DOWNLOADS = 4
/** A stolen certificate gives any number of peer IDs, which must not hold up the list that revokes it. */
const MAX_PER_CERTIFICATE = 2
const MAX_PEERS = 4_096
/** How long nothing is fetched from a peer after each outcome. */
const PAUSE_MS = { done: 0, gone: 100, unusable: 100, failed: 1_000, forged: 60_000 } as const

export type DownloadOutcome = keyof typeof PAUSE_MS

export interface OfferedList extends ListSummary {
  /** The list is known to be outdated, and comes back because of its extra entries. */
  readonly isReturned: boolean
}

interface Candidate extends OfferedList {
  /** Identifies the certificate of the peer that offers it. */
  readonly certificate: string
}

/**
 * An offer is unsigned, so nothing that one peer claims keeps a list from being fetched from another. Each peer has at
 * most one download, and a list has only one while that advances. Times are monotonic ms.
 */
export class ListDownloads {
  readonly #wants: (list: OfferedList) => boolean
  readonly #offers = new BoundedMap<string, Candidate[]>(MAX_PEERS)
  readonly #running = new Map<string, { list: Candidate; movedAt: number }>()
  readonly #pausedUntil = new BoundedMap<string, number>(MAX_PEERS)
  /** By peer and list. */
  readonly #unusable = new BoundedSet<string>(32 * MAX_LISTS)

  constructor(wants: (list: OfferedList) => boolean) {
    this.#wants = wants
  }

  /** Whether a later call of `next` may start a download. */
  get isWaiting(): boolean {
    return this.#offers.size > 0
  }

  /** Replaces the peer's earlier offer. */
  offered(peer: string, certificate: string, lists: readonly OfferedList[]): void {
    this.#offers.set(
      peer,
      lists.filter(({ id }) => !this.#unusable.has(`${peer} ${id}`)).map((list) => ({ ...list, certificate }))
    )
  }

  /** Call when the trusted authorities have changed. */
  reconsider(): void {
    this.#unusable.clear()
  }

  /** Returns the downloads to start. Each must be reported to `ended`. */
  next(now: number, isSource: (peer: string) => boolean): [peer: string, list: OfferedList][] {
    const started: [string, OfferedList][] = []
    for (const [peer, offered] of this.#offers) {
      if (!isSource(peer) || !offered.some(this.#wants)) this.#offers.delete(peer)
      else if (!this.#running.has(peer) && now >= (this.#pausedUntil.get(peer) ?? now)) {
        const list = offered.find((one) => this.#wants(one) && this.#mayStart(one, now))
        if (list === undefined) continue
        this.#running.set(peer, { list, movedAt: now })
        started.push([peer, list])
      }
    }
    return started
  }

  advanced(peer: string, now: number): void {
    this.#running.get(peer)!.movedAt = now
  }

  /** Only a failed download is repeated. The peer goes to the end of the queue. */
  ended(peer: string, outcome: DownloadOutcome, now: number): void {
    const { id } = this.#running.get(peer)!.list
    this.#running.delete(peer)
    this.#pausedUntil.touch(peer, now + PAUSE_MS[outcome])
    if (outcome === 'unusable') this.#unusable.add(`${peer} ${id}`)
    const offered = this.#offers.get(peer) ?? []
    this.#offers.touch(peer, outcome === 'failed' ? offered : offered.filter((list) => list.id !== id))
  }

  #mayStart({ id, bytes, certificate }: Candidate, now: number): boolean {
    const running = [...this.#running.values()]
    if (running.filter(({ list }) => list.certificate === certificate).length >= MAX_PER_CERTIFICATE) return false
    const large = running.filter(({ list }) => list.bytes > LIST_PART_BYTES)
    if (bytes > LIST_PART_BYTES && large.length >= MAX_LARGE_DOWNLOADS) return false
    return !running.some(({ list, movedAt }) => list.id === id && list.bytes === bytes && now - movedAt < HEDGE_MS)
  }
}
