/** Replicates subscriber listings among connected nodes. */

import { MeshError } from '../../../protocols/errors.ts'
import {
  decodeListing,
  decodeListingId,
  decodeListingSummary,
  decodeTimedListing,
  encodeListingId,
  encodeListingSummary,
  encodeTimedListing,
  listingSignatureInput
} from '../../../protocols/subscriber-listings/codec.ts'
import { LISTING_FRAME, LISTINGS } from '../../../protocols/subscriber-listings/constants.ts'
import type { ListingId, SignedListing } from '../../../protocols/subscriber-listings/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { validatePattern } from '../../base/core/topic.ts'
import type { Link } from '../../links/types.ts'
import type { PubSubComponents } from '../common/types.ts'
import { ListingTable } from './core/listing-table.ts'

export interface ListingExchangeComponents extends PubSubComponents {
  /** Called for each new listing. A flood is confirmed only after the result has resolved. */
  listed(listing: SignedListing): Promise<void> | undefined
  /** A peer has answered a summary, or no connected peer can. */
  synced(): void
  /** The table is full. */
  refused(peer: string): void
}

/** How long a listing is valid, in ms. */
export const LISTING_LIFETIME_MS = 30 * 60_000
/** How long a node waits for its neighbours to confirm a flood. Anti-entropy serves those that do not. */
const FLOOD_TIMEOUT_MS = 3_000
/** How long a peer that lacks the protocol, such as a minimal client, is left alone. */
const UNSUPPORTED_MS = 60_000
const MAX_UNSUPPORTED = 1_024
const EMPTY = new Uint8Array(0)

/**
 * A new listing is flooded with the echo algorithm (Chang, 1982): a node confirms it once the neighbours that it
 * forwarded it to have. The origin therefore learns when every reachable node has it. Anti-entropy with one random
 * neighbour per round repairs losses and fills the table of a new node.
 */
export class ListingExchange {
  readonly table = new ListingTable()
  readonly #c: ListingExchangeComponents
  /** For each flood in progress, the neighbours that have yet to confirm it. */
  readonly #floods = new Map<string, { awaited: Set<string>; finish(): void }>()
  /** The end of each link's queue of signature checks. Link credit bounds the queue. */
  readonly #checks = new WeakMap<Link, Promise<void>>()
  readonly #answering = new Set<string>()
  /** When each peer was found to lack the protocol, in monotonic ms. */
  readonly #unsupported = new BoundedMap<string, number>(MAX_UNSUPPORTED)
  #stopped = false

  constructor(components: ListingExchangeComponents) {
    this.#c = components
  }

  /** Stores and floods a listing. Resolves when the neighbours have confirmed it or timed out. */
  flood(listing: SignedListing, from?: string): Promise<void> {
    if (from === undefined) this.table.put(listing, this.#c.clock.monotonic() + LISTING_LIFETIME_MS)
    const targets = this.#neighbours().filter((peer) => peer !== from && peer !== listing.peer)
    const awaited = new Set(targets.filter((peer) => this.send(peer, LISTING_FRAME.flood, listing.blob, true)))
    if (awaited.size === 0) return Promise.resolve()
    const { promise, resolve } = Promise.withResolvers<void>()
    const key = keyOf(listing)
    const finish = (): void => {
      timer.cancel()
      this.#floods.delete(key)
      resolve()
    }
    const timer = this.#c.clock.after(FLOOD_TIMEOUT_MS, finish)
    this.#floods.set(key, { awaited, finish })
    return promise
  }

  /** Runs one round of anti-entropy. */
  compare(): void {
    const { clock, rng, synced } = this.#c
    this.table.expire(clock.monotonic())
    const neighbours = this.#neighbours()
    const peer = neighbours[Math.floor(rng.random() * neighbours.length)]
    if (peer === undefined) synced()
    else this.send(peer, LISTING_FRAME.summary, encodeListingSummary(this.table.summary), false)
  }

  #neighbours(): string[] {
    const recently = this.#c.clock.monotonic() - UNSUPPORTED_MS
    return this.#c.host.connected().filter((peer) => (this.#unsupported.get(peer) ?? recently) <= recently)
  }

  /** Dials the peer if necessary. Returns false if the link is closed or full. */
  send(peer: string, kind: number, body: Uint8Array, counted: boolean): boolean {
    try {
      this.#c.links.to(peer, LISTINGS, 'normal').send(kind, body, counted)
      return true
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      return false
    }
  }

  /** Throws `ERR_MALFORMED`, `ERR_INVALID_TOPIC` or `ERR_PROTOCOL`. */
  frame(link: Link, kind: number, body: Uint8Array): void {
    if (kind === LISTING_FRAME.summary) void this.#answer(link, decodeListingSummary(body))
    else if (kind === LISTING_FRAME.confirm) this.#confirmed(keyOf(decodeListingId(body)), link.peer)
    else if (kind === LISTING_FRAME.flood || kind === LISTING_FRAME.listing) {
      const { length } = body
      const { listing, remaining } = this.#decode(kind, body)
      const until = this.#c.clock.monotonic() + Math.min(remaining, LISTING_LIFETIME_MS)
      for (const pattern of listing?.patterns ?? []) validatePattern(pattern)
      const check = async (): Promise<void> => {
        if (listing === undefined) this.#c.synced()
        else await this.#receive(link, listing, until, kind === LISTING_FRAME.flood)
        if (!link.closed) link.consumed(length)
      }
      this.#checks.set(link, (this.#checks.get(link) ?? Promise.resolve()).then(check))
    } else throw new MeshError('ERR_PROTOCOL', `Unknown subscriber listing frame kind ${kind}.`)
  }

  /** A flood has its whole lifetime left. The end of an answer has no listing. */
  #decode(kind: number, body: Uint8Array): { listing?: SignedListing; remaining: number } {
    if (kind === LISTING_FRAME.flood) return { listing: decodeListing(body), remaining: LISTING_LIFETIME_MS }
    return body.length === 0 ? { remaining: 0 } : decodeTimedListing(body)
  }

  async #receive(link: Link, listing: SignedListing, until: number, isFlood: boolean): Promise<void> {
    const isNews = await this.#accept(link, listing, until)
    const handled = isNews ? [this.#c.listed(listing), isFlood ? this.flood(listing, link.peer) : undefined] : []
    if (isFlood) void Promise.all(handled).then(() => reply(link, LISTING_FRAME.confirm, encodeListingId(listing)))
  }

  /** Stores the listing if it is new, current and signed by its node. */
  async #accept(link: Link, listing: SignedListing, until: number): Promise<boolean> {
    const { host, clock, refused } = this.#c
    const { peer, signed, signature } = listing
    if (link.closed || until <= clock.monotonic() || !this.table.isNews(listing)) return false
    if (!(await host.verify(peer, listingSignatureInput(signed), signature).catch(() => false))) {
      link.abort(new MeshError('ERR_UNTRUSTED', `The subscriber listing of ${peer} has an invalid signature.`))
      return false
    }
    // Another link may have supplied it during the check.
    if (this.#stopped || !this.table.isNews(listing)) return false
    if (this.table.put(listing, until)) return true
    refused(peer)
    return false
  }

  async #answer(link: Link, summary: readonly number[]): Promise<void> {
    if (this.#answering.has(link.peer)) return
    this.#answering.add(link.peer)
    try {
      for (const listing of this.table.differing(summary)) {
        const remaining = Math.max(0, Math.floor(listing.until - this.#c.clock.monotonic()))
        if (!link.send(LISTING_FRAME.listing, encodeTimedListing({ remaining, listing }), true)) await link.drained()
      }
      link.send(LISTING_FRAME.listing, EMPTY, true)
    } catch (error) {
      // The link has closed, and the peer asks again in its next round.
      if (!(error instanceof MeshError)) throw error
    } finally {
      this.#answering.delete(link.peer)
    }
  }

  #confirmed(key: string, peer: string): void {
    const flood = this.#floods.get(key)
    if (flood?.awaited.delete(peer) && flood.awaited.size === 0) flood.finish()
  }

  /** The outbound link to the peer has closed. */
  unlinked(peer: string, isUnsupported: boolean): void {
    if (isUnsupported) this.#unsupported.touch(peer, this.#c.clock.monotonic())
    for (const key of [...this.#floods.keys()]) this.#confirmed(key, peer)
  }

  stop(): void {
    this.#stopped = true
    for (const { finish } of [...this.#floods.values()]) finish()
  }
}

/** Answers on the link of the request. The requester has a timeout, so a closed link needs no handling. */
export function reply(link: Link, kind: number, body: Uint8Array): void {
  try {
    link.send(kind, body, false)
  } catch (error) {
    if (!(error instanceof MeshError)) throw error
  }
}

function keyOf({ peer, incarnation, version }: ListingId): string {
  return `${peer} ${incarnation} ${version}`
}
