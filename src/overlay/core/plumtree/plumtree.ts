/** The Plumtree broadcast state machine (Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees", SRDS 2007). */

import type { Announcement } from '../../../../protocols/plumtree/messages.ts'
import { GenerationalCache } from '../../../base/core/collections/generational-cache.ts'
import type { Machine, Sink } from '../../../base/core/machine.ts'
import { Leaves } from './leaves.ts'
import { type Missing, MissingPayloads } from './missing.ts'
import { PLUMTREE_DEFAULTS, type PlumtreeOptions } from './options.ts'

export type PlumtreeInput<P> =
  | { kind: 'publish'; id: string; payload: P; channel?: string }
  /** `hops` is the distance from the origin: 1 if the neighbour published it. */
  | { kind: 'gossip'; from: string; id: string; hops: number; payload: P; channel?: string }
  | { kind: 'have'; from: string; items: readonly Announcement[] }
  /** Without an `id`, it makes the link eager but requests no payload. */
  | { kind: 'graft'; from: string; id: string | undefined }
  | { kind: 'prune'; from: string }
  /** The only channels that the neighbour takes. Undefined if it takes all. */
  | { kind: 'channels'; from: string; channels: readonly string[] | undefined }
  /** Names a recent payload of a channel that a leaf does not take. */
  | { kind: 'offer'; from: string; id: string; channel: string }
  /** This node has joined or left a channel. */
  | { kind: 'joined'; channels: ReadonlySet<string> }
  /** A new neighbour starts lazy if there are already `fanout` eager ones. Default: no limit. */
  | { kind: 'neighbour-up'; peer: string; fanout?: number }
  | { kind: 'neighbour-down'; peer: string }
  | { kind: 'wake' }

export type PlumtreeEffect<P> =
  /** Lists all recipients, so that the payload is encoded once. */
  | { kind: 'push'; to: readonly string[]; id: string; hops: number; payload: P }
  | { kind: 'announce'; to: readonly string[]; items: readonly Announcement[] }
  | { kind: 'graft'; to: string; id: string | undefined }
  | { kind: 'prune'; to: string }
  | { kind: 'channels'; to: string; channels: readonly string[] | undefined }
  | { kind: 'offer'; to: readonly string[]; id: string; channel: string }
  /** A leaf no longer uses the link. The peer gets the payloads that are queued for it from elsewhere, if it wants them. */
  | { kind: 'discard'; to: string }
  /** Emitted once for each payload from another node. */
  | { kind: 'deliver'; id: string; hops: number; payload: P }

/** What the links report about the path from a neighbour. */
export interface Paths {
  /** Whether a backlog of payloads is arriving. */
  isArriving(peer: string): boolean
  /** In ms, or 0 if unknown. */
  roundTrip(peer: string): number
}

const INSTANT_PATHS: Paths = { isArriving: () => false, roundTrip: () => 0 }
/** The share of the retention for which a first request may wait. The announcer must still have the payload. */
const MAX_POSTPONED_SHARE = 0.7
/** How long a leaf waits for an answer. The links need up to a second to report that a backlog is arriving. */
const LEAF_GRAFT_MS = 2_000
/** Maximum recent announcements replayed to a new neighbour. */
const MAX_RECENT = 256
/** They are replayed only if the latest is younger than this, which allows for a dial. */
const RECENT_MS = 2_000

/**
 * Payloads are pushed along a spanning tree that the first broadcast forms. Their ids are announced on the remaining
 * links, which repairs the tree. Each link is either eager or lazy, and both ends agree once no control message is in
 * flight.
 *
 * Unlike in the paper, a new neighbour receives recent announcements, because neighbours change while payloads are in
 * flight.
 *
 * A node behind a slow link becomes a *leaf*: it forwards nothing, and takes only the channels that it has joined. In
 * place of the payloads that a link no longer carries, it carries one *offer* a second for each channel. A neighbour that
 * asks for an offered payload has no other path, so the leaf becomes an ordinary node again.
 *
 * @example
 * const tree = new Plumtree<Uint8Array>()
 * tree.handle({ kind: 'neighbour-up', peer }, now, effects)
 * tree.handle({ kind: 'publish', id, payload }, now, effects) // push to [peer]
 */
export class Plumtree<P extends { readonly length: number }> implements Machine<PlumtreeInput<P>, PlumtreeEffect<P>> {
  readonly #options: PlumtreeOptions
  readonly #paths: Paths
  readonly #eager = new Set<string>()
  readonly #lazy = new Set<string>()
  readonly #leaves = new Leaves()
  #joined: ReadonlySet<string> = new Set()
  #missing = new MissingPayloads()
  readonly #seen: GenerationalCache<true>
  readonly #kept: GenerationalCache<{ payload: P; hops: number; channel: string }>
  /** Payload IDs to announce in the next batch. */
  #announcements: Announcement[] = []
  /** When the batch is due, in monotonic ms. */
  #announceAt = Number.POSITIVE_INFINITY
  /** Recent announcements, newest last. `#announcedAt` is the time of the last batch. */
  #recent: readonly Announcement[] = []
  #announcedAt = 0
  #publishedAt = Number.NEGATIVE_INFINITY
  #due = Number.POSITIVE_INFINITY
  /** Set at the start of `handle`. */
  #now = 0
  #sink: Sink<PlumtreeEffect<P>> = []

  constructor(options: Partial<PlumtreeOptions> = {}, paths: Paths = INSTANT_PATHS) {
    this.#paths = paths
    this.#options = { ...PLUMTREE_DEFAULTS, ...options }
    const { memory, keptIds, retention, keptBytes } = this.#options
    this.#seen = new GenerationalCache(memory, keptIds)
    this.#kept = new GenerationalCache(retention, keptBytes)
  }

  /** Neighbours that payloads are pushed to: our branches of the tree. */
  get eager(): ReadonlySet<string> {
    return this.#eager
  }

  get lazy(): ReadonlySet<string> {
    return this.#lazy
  }

  /** When the next `wake` input is due, in monotonic ms, or Infinity. An early wake is harmless. */
  get due(): number {
    return Math.min(this.#due, this.#leaves.until ?? Number.POSITIVE_INFINITY)
  }

  handle(input: PlumtreeInput<P>, now: number, sink: Sink<PlumtreeEffect<P>>): void {
    this.#now = now
    this.#sink = sink
    switch (input.kind) {
      case 'publish':
        this.#publishedAt = now
        if (!this.#seen.has(input.id)) this.#spread(input.id, 0, input.payload, input.channel ?? '', undefined)
        break
      case 'gossip':
        this.#gossip(input.from, input.id, input.hops, input.payload, input.channel ?? '')
        break
      case 'have':
        this.#onIHave(input.from, input.items)
        break
      case 'graft':
        this.#grafted(input.from, input.id)
        break
      case 'prune':
        this.#onPrune(input.from)
        break
      case 'channels':
        this.#onChannels(input.from, input.channels)
        break
      case 'offer':
        this.#onOffer(input.from, input.id, input.channel)
        break
      case 'joined':
        this.#joined = input.channels
        if (this.#isLeaf) this.#sendChannels(this.#neighbours)
        break
      case 'neighbour-up':
        this.#up(input.peer, input.fanout ?? Number.POSITIVE_INFINITY)
        break
      case 'neighbour-down':
        this.#eager.delete(input.peer)
        this.#lazy.delete(input.peer)
        this.#leaves.neighbours.delete(input.peer)
        this.#missing.gone(input.peer)
        break
      case 'wake':
        this.#wake()
        break
    }
  }

  get #neighbours(): string[] {
    return [...this.#eager, ...this.#lazy]
  }

  get #isLeaf(): boolean {
    return this.#leaves.until !== undefined
  }

  #declines(channel: string): boolean {
    return this.#isLeaf && !this.#joined.has(channel)
  }

  #gossip(from: string, id: string, hops: number, payload: P, channel: string): void {
    if (this.#declines(channel)) this.#remind(from)
    if (this.#seen.has(id)) {
      // A leaf's duplicates come from its change of parent.
      if (!this.#isLeaf || this.#eager.size > 1 || !this.#eager.has(from)) this.#sendPrune(from)
      // Before the tree has formed, every neighbour queues a copy, and the announced payloads wait behind them all.
      const isShared = this.#neighbours.some((peer) => peer !== from && this.#paths.isArriving(peer))
      if (isShared) this.#checkBacklog(from, channel, this.#missing.overdue(this.#now))
      return
    }
    // A leaf still receives the backlog of a link that it has pruned.
    if (!this.#isLeaf) this.#graft(from)
    this.#spread(id, hops, payload, channel, from)
    this.#sink.push({ kind: 'deliver', id, hops, payload })
    const missing = this.#missing.received(id)
    if (!this.#checkBacklog(from, channel, missing) && missing?.isOffered === false) this.#optimise(missing, hops, from)
  }

  /** Returns true if the backlog that brought a payload has made this node a leaf. `missing` is the payload that may be late. */
  #checkBacklog(from: string, channel: string, missing: Missing | undefined): boolean {
    const isLate = missing !== undefined && missing.asked === undefined && missing.since <= this.#now
    const isWanted = this.#joined.has(channel)
    // With one neighbour, no announcement shows the delay.
    const isNeedless = !isWanted && this.#eager.size + this.#lazy.size === 1
    if (!(isLate || isNeedless) || !this.#paths.isArriving(from) || !this.#leaves.enter(this.#now)) return false
    this.#becomeLeaf(isWanted ? missing?.first : undefined)
    return true
  }

  /**
   * A backlog has delayed a payload. The slow link may be the former parent's, so the neighbour that had it first becomes
   * the `parent`. Without one, the missing payloads are unwanted, and the neighbours announce the others again.
   */
  #becomeLeaf(parent: string | undefined): void {
    this.#sendChannels(this.#neighbours)
    for (const peer of this.#eager) this.#sendPrune(peer)
    // The neighbours would postpone their requests while this node's backlog arrives. Only this node has its own payloads.
    const mayHoldOwn = this.#now - this.#publishedAt < this.#options.retention
    if (!mayHoldOwn) for (const to of this.#neighbours) this.#sink.push({ kind: 'discard', to })
    if (parent === undefined) this.#missing = new MissingPayloads()
    else this.#requestAll(parent)
  }

  #endLeaf(): void {
    if (!this.#isLeaf) return
    this.#leaves.until = undefined
    this.#sendChannels(this.#neighbours)
    for (const peer of this.#neighbours) this.#replay(peer, this.#options.retention)
  }

  #sendChannels(peers: readonly string[]): void {
    const channels = this.#isLeaf ? [...this.#joined] : undefined
    for (const to of peers) this.#sink.push({ kind: 'channels', to, channels })
  }

  /** The neighbour may have missed this node's channels, because a link loses its frames when it closes. */
  #remind(peer: string): void {
    if (this.#leaves.isDue(peer, this.#now)) this.#sendChannels([peer])
  }

  #onPrune(from: string): void {
    this.#prune(from)
    if (!this.#leaves.neighbours.has(from)) return
    this.#sink.push({ kind: 'discard', to: from })
    if (this.#leaves.isDue(`replay ${from}`, this.#now)) this.#replayKept(from)
  }

  #onChannels(from: string, channels: readonly string[] | undefined): void {
    if (!this.#eager.has(from) && !this.#lazy.has(from)) return
    const before = this.#leaves.neighbours.get(from)
    if (channels === undefined) {
      if (this.#leaves.neighbours.delete(from)) this.#replay(from, this.#options.retention)
      return
    }
    this.#leaves.neighbours.set(from, new Set(channels))
    // A link that is lazy by now may still hold a backlog.
    if (before === undefined) {
      this.#sink.push({ kind: 'discard', to: from })
      this.#replayKept(from)
    } else if (channels.some((channel) => !before.has(channel))) this.#replay(from, RECENT_MS)
  }

  #onOffer(from: string, id: string, channel: string): void {
    if (this.#seen.has(id)) return
    if (!this.#declines(channel)) {
      this.#remind(from)
      this.#expect({ id, hops: 0 }, from, this.#options.offerTimeout, true)
    } else if (!this.#leaves.hasOffered(id)) {
      this.#leaves.renew(this.#now)
      this.#offer(this.#neighbours, id, channel, from)
    }
  }

  #offer(peers: readonly string[], id: string, channel: string, from: string | undefined): void {
    const to = peers.filter((peer) => peer !== from)
    if (to.length === 0 || !this.#leaves.isDue(channel, this.#now)) return
    if (this.#isLeaf && from !== undefined) this.#leaves.offered(id, from, this.#now)
    this.#sink.push({ kind: 'offer', to, id, channel })
  }

  /** Whether a payload is pushed or announced to a neighbour. A leaf sends only its own. */
  #passes(peer: string, channel: string, hops: number): boolean {
    return (hops === 0 || !this.#isLeaf) && !this.#leaves.declines(peer, channel)
  }

  /** Pushes to eager neighbours now, and queues an announcement for lazy ones. */
  #spread(id: string, hops: number, payload: P, channel: string, from: string | undefined): void {
    this.#seen.set(id, true, 1, this.#now)
    this.#kept.set(id, { payload, hops, channel }, payload.length, this.#now)
    if (hops >= this.#options.maxHops) return
    const to: string[] = []
    for (const peer of this.#eager) if (peer !== from && this.#passes(peer, channel, hops)) to.push(peer)
    if (to.length > 0) this.#sink.push({ kind: 'push', to, id, hops: hops + 1, payload })
    if (this.#isLeaf || this.#leaves.neighbours.size > 0) {
      const others = this.#neighbours.filter((peer) => !this.#passes(peer, channel, hops))
      this.#offer(others, id, channel, from)
    }
    this.#announcements.push({ id, hops })
    if (this.#announcements.length > 1) return
    this.#announceAt = this.#now + this.#options.announceInterval
    this.#due = Math.min(this.#due, this.#announceAt)
  }

  /** Replaces the sender in the tree with an announcer that is much closer to the origin. */
  #optimise({ announcers }: Missing, hops: number, from: string): void {
    if (announcers.length === 0) return
    const nearest = announcers.reduce((best, next) => (next.hops < best.hops ? next : best))
    // Add the hop from the announcer to this node.
    if (nearest.peer === from || hops - (nearest.hops + 1) < this.#options.optimisationThreshold) return
    this.#sendGraft(nearest.peer)
    this.#sendPrune(from)
  }

  #onIHave(from: string, items: readonly Announcement[]): void {
    for (const item of items) if (!this.#seen.has(item.id)) this.#expect(item, from, this.#options.missingTimeout)
    if (this.#isLeaf && this.#eager.has(from)) this.#requestAll(from)
  }

  /** A leaf takes its payloads in order from one neighbour. Requests to several would make them all push to it. */
  #requestAll(peer: string, including?: string): void {
    // A lazy link may still hold the backlog of a former parent.
    const others = this.#eager.has(peer) ? this.#eager : this.#neighbours
    for (const other of others) if (other !== peer) this.#sendPrune(other)
    for (const id of this.#missing.takeAll(peer, this.#now + LEAF_GRAFT_MS, including)) this.#sendGraft(peer, id)
  }

  #expect(item: Announcement, from: string, timeout: number, isOffered = false): void {
    this.#missing.announced(item, from, this.#now + timeout, isOffered)
    this.#due = Math.min(this.#due, this.#now + timeout)
  }

  /** Makes the link eager and sends the requested payload if it is still cached. */
  #grafted(from: string, id: string | undefined): void {
    const holder = id === undefined ? undefined : this.#leaves.needed(id, this.#now)
    if (holder !== undefined) this.#endLeaf()
    const kept = id === undefined ? undefined : this.#kept.get(id)
    // A leaf answers the requests for its earlier announcements, but takes no new child.
    if (this.#isLeaf && kept !== undefined && kept.hops > 0) this.#sendPrune(from)
    else this.#graft(from)
    if (id === undefined) return
    if (kept === undefined) {
      if (holder !== undefined) this.#sendGraft(holder, id)
    } else if (!this.#leaves.declines(from, kept.channel)) {
      this.#sink.push({ kind: 'push', to: [from], id, hops: kept.hops + 1, payload: kept.payload })
    }
  }

  #up(peer: string, fanout: number): void {
    if (this.#eager.has(peer) || this.#lazy.has(peer)) return
    ;(this.#eager.size < fanout ? this.#eager : this.#lazy).add(peer)
    if (this.#isLeaf) this.#sendChannels([peer])
    this.#replay(peer, RECENT_MS)
  }

  /** Announces the recent payloads again, unless the latest is older than `maxAge` ms. */
  #replay(peer: string, maxAge: number): void {
    const recent = this.#now - this.#announcedAt < maxAge ? this.#recent : []
    this.#announceTo(peer, [...recent, ...this.#announcements].slice(-MAX_RECENT))
  }

  /** A discarded backlog may have held a quiet channel's payloads behind any number of a busy one's. */
  #replayKept(leaf: string): void {
    const wanted = this.#kept.entries().filter(([, { channel }]) => !this.#leaves.declines(leaf, channel))
    this.#announceTo(leaf, Array.from(wanted, ([id, { hops }]) => ({ id, hops })).slice(-MAX_RECENT))
  }

  #announceTo(peer: string, all: readonly Announcement[]): void {
    const items = all.filter(({ id, hops }) => this.#passes(peer, this.#kept.get(id)?.channel ?? '', hops))
    if (items.length > 0) this.#sink.push({ kind: 'announce', to: [peer], items })
  }

  #sendGraft(peer: string, id?: string): void {
    this.#graft(peer)
    this.#sink.push({ kind: 'graft', to: peer, id })
  }

  #sendPrune(peer: string): void {
    this.#prune(peer)
    this.#sink.push({ kind: 'prune', to: peer })
  }

  /** Has no effect on a peer that is not a neighbour. */
  #graft(peer: string): void {
    if (this.#lazy.delete(peer)) this.#eager.add(peer)
  }

  #prune(peer: string): void {
    if (this.#eager.delete(peer)) this.#lazy.add(peer)
  }

  #wake(): void {
    if (this.#now >= (this.#leaves.until ?? 0)) this.#endLeaf()
    if (this.#announceAt <= this.#now) this.#announce()
    // The answer to a request may have to open its link first.
    const timeout = (asked: string | undefined): number =>
      this.#options.graftTimeout + (asked === undefined ? 0 : 3 * this.#paths.roundTrip(asked))
    for (const { id, peer } of this.#missing.take(this.#now, timeout, (missing) => this.#mayArrive(missing))) {
      if (this.#isLeaf) this.#requestAll(peer, id)
      else this.#sendGraft(peer, id)
    }
    this.#due = Math.min(this.#announceAt, this.#missing.due)
  }

  /** Announcements overtake payloads on a slow link. Asking for each would fetch a copy from every neighbour. */
  #mayArrive({ asked, since }: Missing): boolean {
    if (asked !== undefined) return this.#paths.isArriving(asked)
    if (this.#now - since >= MAX_POSTPONED_SHARE * this.#options.retention) return false
    return this.#neighbours.some((peer) => this.#paths.isArriving(peer))
  }

  #announce(): void {
    const items = this.#announcements
    this.#announcements = []
    this.#announceAt = Number.POSITIVE_INFINITY
    this.#announcedAt = this.#now
    this.#recent =
      items.length >= MAX_RECENT ? items.slice(-MAX_RECENT) : [...this.#recent, ...items].slice(-MAX_RECENT)
    const to: string[] = []
    for (const peer of this.#lazy) {
      if (this.#isLeaf || this.#leaves.neighbours.has(peer)) this.#announceTo(peer, items)
      else to.push(peer)
    }
    if (to.length > 0) this.#sink.push({ kind: 'announce', to, items })
  }
}
