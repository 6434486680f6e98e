/** Holds publications until their subscribers are in the view, in a mesh larger than the view. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeMeet, encodeMeet } from '../../../protocols/subscriber-listings/codec.ts'
import { LISTING_FRAME, LISTINGS } from '../../../protocols/subscriber-listings/constants.ts'
import type { Listing } from '../../../protocols/subscriber-listings/messages.ts'
import { PatternTrie } from '../../base/core/collections/pattern-trie.ts'
import { channelOfPattern, validatePattern } from '../../base/core/topic.ts'
import type { Timer } from '../../base/ports.ts'
import { whenNeeded } from '../../directory/activation.ts'
import type { Link, LinkHandler } from '../../links/types.ts'
import type { PubSubComponents } from '../common/types.ts'
import { TopicCache } from '../core/cache.ts'
import type { InterestView } from './interest-view.ts'
import { JoinHold } from './join-hold.ts'
import { ListingExchange, reply } from './listing-exchange.ts'
import { OwnListing } from './own-listing.ts'
import { PinnedPublishers, type PinnedPublishersComponents } from './pinned-publishers.ts'
import { HOLD_MS, PinnedSubscribers } from './pinned-subscribers.ts'

export interface RendezvousComponents extends PubSubComponents, Pick<PinnedPublishersComponents, 'unserved'> {
  readonly view: Pick<InterestView, 'isMeshCrowded'>
  /** Whether this node has published on the pattern. */
  hasPublished(pattern: string): boolean
  channels(): { need(channel: number): void; release(channel: number): void }
  /** The size of the per-topic cache. */
  readonly cachedTopics: number
  /** Publications may no longer have to wait, or may have new subscribers to wait for. */
  released(): void
  /** The peer's listing did not fit. */
  refused(peer: string): void
}

const ROUND_MS = 1_000
/** How long listings stay in use after the last crowded view, whose node may only be restarting. */
const LINGER_MS = 60_000
const EMPTY = new Uint8Array(0)

/**
 * Subscribers list their patterns in a table that every node holds. Before a node first publishes on a listed pattern,
 * it and the subscriber pin each other in their views. Every way of delivery then works as in a small mesh.
 *
 * Nothing is sent or signed while no view is crowded.
 */
export class Rendezvous implements LinkHandler {
  readonly protocol = LISTINGS
  readonly lanes = ['normal'] as const
  readonly upkeep = true
  readonly counted = new Set<number>([LISTING_FRAME.flood, LISTING_FRAME.listing])
  /** Whether some node's view is crowded, or has just been. */
  active = false
  readonly join: JoinHold
  readonly #c: RendezvousComponents
  readonly #exchange: ListingExchange
  readonly #own: OwnListing
  readonly #subscribers: PinnedSubscribers
  readonly #publishers: PinnedPublishers
  /** The number of local subscriptions with each listed pattern. */
  readonly #patterns = new PatternTrie<{ readonly pattern: string; count: number }>()
  /** The topics whose listed subscribers have all been asked and no longer hold publications back. */
  readonly #cleared: TopicCache<true>
  /** Set until the table has been filled from a neighbour. */
  #filling: Timer | undefined
  #round: Timer | undefined
  #unsubscribe: (() => void) | undefined
  /** Monotonic ms. */
  #neededUntil = Number.POSITIVE_INFINITY
  #stopped = false

  constructor(components: RendezvousComponents) {
    const { membership, links } = components
    this.#c = components
    this.join = new JoinHold(components)
    this.#cleared = new TopicCache(components.cachedTopics)
    const exchange = (this.#exchange = new ListingExchange({
      ...components,
      listed: (listing) => this.#listed(listing),
      synced: () => this.#filled()
    }))
    const patterns = (): string[] => Array.from(this.#patterns.values(), ({ pattern }) => pattern).sort()
    this.#own = new OwnListing({ ...components, patterns, flood: (listing) => exchange.flood(listing) })
    const changed = (peer: string): void =>
      components.pins.set(this, peer, this.#subscribers.has(peer) || this.#publishers.has(peer))
    this.#publishers = new PinnedPublishers({ ...components, changed })
    this.#subscribers = new PinnedSubscribers({
      ...components,
      changed,
      listing: (peer) => exchange.table.get(peer),
      publishedOn: (listing) => this.#publishedOn(listing),
      meet: (peer, pattern) => exchange.send(peer, LISTING_FRAME.meet, encodeMeet(pattern), false)
    })
    links.register(this)
    whenNeeded(membership, (isNeeded) => this.#need(isNeeded ? Number.POSITIVE_INFINITY : LINGER_MS))
  }

  #need(ms: number): void {
    const { clock } = this.#c
    this.#neededUntil = clock.monotonic() + ms
    if (this.active || this.#stopped) return
    this.active = this.#c.view.isMeshCrowded = true
    this.#filling = clock.after(HOLD_MS, () => this.#filled())
    for (const { pattern } of this.#patterns.values()) {
      this.#listen(pattern, 'need')
      void this.#own.include(pattern)
    }
    if (this.#unsubscribe === undefined) this.#begin()
  }

  /** The withdrawal makes both sides unpin each other in the following rounds. */
  #deactivate(): void {
    for (const { pattern } of this.#patterns.values()) this.#listen(pattern, 'release')
    this.active = this.#c.view.isMeshCrowded = false
    void this.#own.withdraw()
  }

  #begin(): void {
    const { membership, clock } = this.#c
    this.#unsubscribe = membership.subscribe((event) => {
      if (event.kind !== 'member-down') return
      const { peer } = event.member.record
      this.#subscribers.lost(peer)
      if (event.reason === 'dead') this.#publishers.declaredDead(peer)
      // Unpinning changes the view, which must not happen while the view reports another change.
      else if (event.reason !== 'replaced') clock.endOfIteration(() => this.#publishers.remove(peer))
    })
    clock.endOfIteration(() => this.#review())
  }

  #review(): void {
    if (this.#stopped) return
    const { clock } = this.#c
    this.#round = clock.after(clock.align?.(ROUND_MS) ?? ROUND_MS, () => this.#review())
    if (this.active && clock.monotonic() >= this.#neededUntil) this.#deactivate()
    if (this.active) this.#exchange.compare()
    this.#own.review()
    this.#subscribers.review()
    this.#publishers.review()
    if (this.#own.isEmpty) this.#publishers.clear()
  }

  #filled(): void {
    if (this.#filling === undefined) return
    this.#filling.cancel()
    this.#filling = undefined
    this.#c.released()
  }

  /** Lists a subscription's pattern until `closed` aborts. */
  list(pattern: string, closed: AbortSignal): void {
    this.#count(pattern, 1)
    closed.addEventListener('abort', () => this.#count(pattern, -1), { once: true })
    if (this.active) void this.#own.include(pattern)
  }

  /** Resolves once every reachable node has the listed pattern, and those that publish on it have met this node. */
  listed(pattern: string): Promise<void> | undefined {
    return this.active && this.#patterns.get(pattern) !== undefined ? this.#own.include(pattern) : undefined
  }

  #count(pattern: string, change: 1 | -1): void {
    const listed = this.#patterns.get(pattern)
    if (listed === undefined) {
      this.#patterns.set(pattern, { pattern, count: 1 })
      this.#listen(pattern, 'need')
      return
    }
    listed.count += change
    if (listed.count > 0) return
    this.#patterns.delete(pattern)
    this.#listen(pattern, 'release')
  }

  /** Broadcasts reveal the publishers that have no room for this node in their view, or cannot dial it. */
  #listen(pattern: string, change: 'need' | 'release'): void {
    const channel = this.active ? channelOfPattern(pattern) : undefined
    if (channel !== undefined) this.#c.channels()[change](channel)
  }

  /** Whether a broadcast may reveal a publisher that this node needs. */
  get isListening(): boolean {
    return this.active && this.#patterns.size > 0
  }

  /** Handles a publication that arrived by broadcast. */
  broadcast(publisher: string, topic: string): void {
    const [listed] = this.#patterns.match(topic, [])
    if (listed !== undefined) this.#publishers.discovered(publisher, listed.pattern)
  }

  /** Dials a publisher that may be outside the view, without pinning it. */
  connect(publisher: string): void {
    void this.#publishers.connect(publisher)
  }

  /** Whether the topic may have subscribers that this node has yet to learn of. */
  holds(topic: string): boolean {
    return !this.#c.membership.isJoined || this.awaitsListed(topic)
  }

  /** Pins the topic's listed subscribers, and returns whether its publications must wait for them. */
  awaitsListed(topic: string): boolean {
    if (!this.active || this.#stopped) return false
    if (this.#filling !== undefined) return true
    const { table } = this.#exchange
    if (this.#cleared.get(topic, table.generation)) return false
    let isHeld = false
    for (const [peer, pattern] of table.match(topic)) {
      if (peer !== this.#c.host.peer && this.#subscribers.add(table.get(peer)!, pattern) !== undefined) isHeld = true
    }
    if (!isHeld) this.#cleared.set(topic, table.generation, true)
    return isHeld
  }

  /** Whether publications may be waiting for subscribers outside the view. Each waits for a limited time. */
  get isHolding(): boolean {
    const isUnjoined = this.join.waiting > 0 && !this.#c.membership.isJoined
    return isUnjoined || this.#filling !== undefined || this.#subscribers.isHolding
  }

  /** The number of subscribers that a stopping node still waits to meet. */
  get unanswered(): number {
    return this.#subscribers.unanswered
  }

  #publishedOn({ patterns }: Listing): string | undefined {
    return patterns.find((pattern) => this.#c.hasPublished(pattern))
  }

  #listed(listing: Listing): Promise<void> | undefined {
    if (listing.peer === this.#c.host.peer) return undefined
    if (listing.patterns.length === 0) this.#subscribers.withdrawn(listing.peer)
    this.#c.released()
    const pattern = this.#publishedOn(listing)
    return pattern === undefined ? undefined : this.#subscribers.add(listing, pattern)
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    if (this.#stopped) return
    // A frame can overtake the news of a crowded view. Later ones must not keep the nodes active in turn.
    if (this.#unsubscribe === undefined) this.#need(LINGER_MS)
    if (kind === LISTING_FRAME.met) this.#subscribers.met(link.peer)
    else if (kind === LISTING_FRAME.meet) {
      const pattern = decodeMeet(body)
      validatePattern(pattern)
      const answer = (): void => reply(link, LISTING_FRAME.met, EMPTY)
      if (this.#own.isEmpty) answer()
      else this.#publishers.meet(link.peer, pattern, answer)
    } else this.#exchange.frame(link, kind, body)
  }

  closed({ peer, direction }: Link, error?: Error): void {
    if (direction !== 'outbound' || this.#stopped) return
    const isUnsupported = error instanceof MeshError && error.code === 'ERR_UNSUPPORTED'
    this.#exchange.unlinked(peer, isUnsupported)
    this.#subscribers.lost(peer)
    if (isUnsupported && this.#filling !== undefined) this.#exchange.compare()
  }

  async stop(): Promise<void> {
    this.#stopped = true
    this.#round?.cancel()
    this.#unsubscribe?.()
    this.#filled()
    this.#subscribers.stop()
    this.#publishers.stop()
    await this.#own.withdraw()
    this.#exchange.stop()
  }
}
