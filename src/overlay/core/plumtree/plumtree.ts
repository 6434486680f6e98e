/** The Plumtree broadcast state machine (Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees", SRDS 2007). */

import type { Announcement } from '../../../../protocols/plumtree/messages.ts'
import { GenerationalCache } from '../../../base/core/collections/generational-cache.ts'
import type { Machine, Sink } from '../../../base/core/machine.ts'
import { type Missing, MissingPayloads } from './missing.ts'
import { PLUMTREE_DEFAULTS, type PlumtreeOptions } from './options.ts'

export type PlumtreeInput<P> =
  | { kind: 'publish'; id: string; payload: P }
  /** `hops` is the distance from the origin: 1 if the neighbour published it. */
  | { kind: 'gossip'; from: string; id: string; hops: number; payload: P }
  | { kind: 'have'; from: string; items: readonly Announcement[] }
  /** Without an `id`, it makes the link eager but requests no payload. */
  | { kind: 'graft'; from: string; id: string | undefined }
  | { kind: 'prune'; from: string }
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
  readonly #missing = new MissingPayloads()
  readonly #seen: GenerationalCache<true>
  readonly #kept: GenerationalCache<{ payload: P; hops: number }>
  /** Payload IDs to announce in the next batch. */
  #announcements: Announcement[] = []
  /** When the batch is due, in monotonic ms. */
  #announceAt = Number.POSITIVE_INFINITY
  /** Recent announcements, newest last. `#announcedAt` is the time of the last batch. */
  #recent: readonly Announcement[] = []
  #announcedAt = 0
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
    return this.#due
  }

  handle(input: PlumtreeInput<P>, now: number, sink: Sink<PlumtreeEffect<P>>): void {
    this.#now = now
    this.#sink = sink
    switch (input.kind) {
      case 'publish':
        if (!this.#seen.has(input.id)) this.#spread(input.id, 0, input.payload, undefined)
        break
      case 'gossip':
        this.#gossip(input.from, input.id, input.hops, input.payload)
        break
      case 'have':
        this.#onIHave(input.from, input.items)
        break
      case 'graft':
        this.#grafted(input.from, input.id)
        break
      case 'prune':
        this.#prune(input.from)
        break
      case 'neighbour-up':
        this.#up(input.peer, input.fanout ?? Number.POSITIVE_INFINITY)
        break
      case 'neighbour-down':
        this.#eager.delete(input.peer)
        this.#lazy.delete(input.peer)
        this.#missing.gone(input.peer)
        break
      case 'wake':
        this.#wake()
        break
    }
  }

  #gossip(from: string, id: string, hops: number, payload: P): void {
    if (this.#seen.has(id)) {
      this.#prune(from)
      this.#sink.push({ kind: 'prune', to: from })
      return
    }
    this.#graft(from)
    this.#spread(id, hops, payload, from)
    this.#sink.push({ kind: 'deliver', id, hops, payload })
    this.#optimise(id, hops, from)
  }

  /** Pushes to eager neighbours now, and queues an announcement for lazy ones. */
  #spread(id: string, hops: number, payload: P, from: string | undefined): void {
    this.#seen.set(id, true, 1, this.#now)
    this.#kept.set(id, { payload, hops }, payload.length, this.#now)
    if (hops >= this.#options.maxHops) return
    const to: string[] = []
    for (const peer of this.#eager) if (peer !== from) to.push(peer)
    if (to.length > 0) this.#sink.push({ kind: 'push', to, id, hops: hops + 1, payload })
    this.#announcements.push({ id, hops })
    if (this.#announcements.length > 1) return
    this.#announceAt = this.#now + this.#options.announceInterval
    this.#due = Math.min(this.#due, this.#announceAt)
  }

  /** Replaces the sender in the tree with an announcer that is much closer to the origin. */
  #optimise(id: string, hops: number, from: string): void {
    const announcers = this.#missing.received(id)
    if (announcers.length === 0) return
    const nearest = announcers.reduce((best, next) => (next.hops < best.hops ? next : best))
    // Add the hop from the announcer to this node.
    if (nearest.peer === from || hops - (nearest.hops + 1) < this.#options.optimisationThreshold) return
    this.#graft(nearest.peer)
    this.#prune(from)
    this.#sink.push({ kind: 'graft', to: nearest.peer, id: undefined })
    this.#sink.push({ kind: 'prune', to: from })
  }

  #onIHave(from: string, items: readonly Announcement[]): void {
    const due = this.#now + this.#options.missingTimeout
    let missing = false
    for (const item of items) {
      if (this.#seen.has(item.id)) continue
      missing = true
      this.#missing.announced(item, from, due)
    }
    if (missing) this.#due = Math.min(this.#due, due)
  }

  /** Makes the link eager and sends the requested payload if it is still cached. */
  #grafted(from: string, id: string | undefined): void {
    this.#graft(from)
    const kept = id === undefined ? undefined : this.#kept.get(id)
    if (id === undefined || kept === undefined) return
    this.#sink.push({ kind: 'push', to: [from], id, hops: kept.hops + 1, payload: kept.payload })
  }

  #up(peer: string, fanout: number): void {
    if (this.#eager.has(peer) || this.#lazy.has(peer)) return
    ;(this.#eager.size < fanout ? this.#eager : this.#lazy).add(peer)
    const recent = this.#now - this.#announcedAt < RECENT_MS ? this.#recent : []
    const items = [...recent, ...this.#announcements].slice(-MAX_RECENT)
    if (items.length > 0) this.#sink.push({ kind: 'announce', to: [peer], items })
  }

  /** Has no effect on a peer that is not a neighbour. */
  #graft(peer: string): void {
    if (this.#lazy.delete(peer)) this.#eager.add(peer)
  }

  #prune(peer: string): void {
    if (this.#eager.delete(peer)) this.#lazy.add(peer)
  }

  #wake(): void {
    if (this.#announceAt <= this.#now) this.#announce()
    // The answer to a request may have to open its link first.
    const timeout = (asked: string | undefined): number =>
      this.#options.graftTimeout + (asked === undefined ? 0 : 3 * this.#paths.roundTrip(asked))
    for (const { id, peer } of this.#missing.take(this.#now, timeout, (missing) => this.#mayArrive(missing))) {
      this.#graft(peer)
      this.#sink.push({ kind: 'graft', to: peer, id })
    }
    this.#due = Math.min(this.#announceAt, this.#missing.due)
  }

  /** Announcements overtake payloads on a slow link. Asking for each would fetch a copy from every neighbour. */
  #mayArrive({ asked, since }: Missing): boolean {
    if (asked !== undefined) return this.#paths.isArriving(asked)
    if (this.#now - since >= MAX_POSTPONED_SHARE * this.#options.retention) return false
    return [...this.#eager, ...this.#lazy].some((peer) => this.#paths.isArriving(peer))
  }

  #announce(): void {
    const items = this.#announcements
    this.#announcements = []
    this.#announceAt = Number.POSITIVE_INFINITY
    this.#announcedAt = this.#now
    this.#recent =
      items.length >= MAX_RECENT ? items.slice(-MAX_RECENT) : [...this.#recent, ...items].slice(-MAX_RECENT)
    if (this.#lazy.size > 0) this.#sink.push({ kind: 'announce', to: [...this.#lazy], items })
  }
}
