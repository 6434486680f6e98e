/** Computes and caches the route of each topic: the senders that take its publications, and their causal stamp. */

import { encodeStamp } from '../../protocols/causality/block-encoder.ts'
import { DeliveryPath, type DestinationKind, publicationKind } from '../../protocols/causality/constants.ts'
import type { MeshError } from '../../protocols/errors.ts'
import { channelOf, validateTopic } from '../base/core/topic.ts'
import type { Clock } from '../base/ports.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { PubSubLimits } from './common/limits.ts'
import type { Publication, WayName } from './common/publication.ts'
import type { Transit } from './common/transit.ts'
import { TopicCache } from './core/cache.ts'
import type { ReaderLists } from './core/explain.ts'
import { type AbsentBacklog, chooseRoute, type Route, type Targets } from './core/route.ts'
import type { InterestView } from './interest/interest-view.ts'

/**
 * The sending side of a way. `Targets` is what the way needs to know about a topic. It is computed once and cached in
 * the topic's route.
 */
export interface WaySender<Targets = unknown> {
  readonly name: WayName
  /**
   * Returns undefined if the way has no subscribers for the topic, which leaves it out of the route. Routes follow the
   * interest view. If the result depends on anything else, the way calls `routes.invalidate()` when that changes.
   */
  targets(topic: string, route: Route): Targets | undefined
  /** A way that returns false must call `publisher.pump()` when it has capacity again. */
  canTake(targets: Targets, publication: Publication): boolean
  /** Describes the subscription for which `canTake` is false, if that is the cause. */
  blocker?(targets: Targets, publication: Publication): Blocker | undefined
  /** The error that publications get at present. */
  refusal?(): MeshError | undefined
  /** The peers whose links have to deliver earlier publications before `canTake` becomes true. */
  awaited?(targets: Targets, publication: Publication): readonly string[]
  /** Takes the publication and records in it whom it reached. */
  add(targets: Targets, publication: Publication): void
  /** Sends the batches that `add` has built. Called at the end of the event-loop iteration. */
  flush?(): void
  /** The number of announced subscriptions, except those of absent peers. */
  subscribers?(targets: Targets): number
  /** Whether it has a subscriber that is not absent. By default, `subscribers` tells. */
  serves?(targets: Targets): boolean
  absentBacklog?(targets: Targets): AbsentBacklog
  explain?(targets: Targets, readers: ReaderLists): void
  /** Set if the way transmits `publication.stamp`. */
  readonly stampPath?: DeliveryPath
  /** The peers whose confirmations causal order tracks. */
  confirming?(targets: Targets): readonly string[]
  /** Lets later publications share the stamp of the one just added. `version` is that of the causal history. */
  beginRun?(targets: Targets, publication: Publication, version: number): void
  /** Takes the publication under the previous one's stamp, in place of `add`. Returns false if it cannot. */
  extendRun?(targets: Targets, publication: Publication, version: number): boolean
}

/** A subscription that holds a publication back. */
export interface Blocker {
  /** The monotonic time of its last progress, from which a default timeout counts. */
  readonly movedAt: number
  /** Names the subscription, and says what to do. */
  readonly cause: string
  readonly details: Record<string, unknown>
}

/** One way's part of a topic's route. */
interface Leg<Sender = WaySender> {
  readonly sender: Sender
  readonly targets: unknown
}

type Step = Leg<Pick<WaySender, 'canTake' | 'add'>>

/** The ways that have subscribers for a topic. */
export interface TopicRoute {
  readonly topic: string
  /** In dispatch order. */
  readonly legs: readonly Leg[]
  /** What the publisher runs: the legs, with those that share a causal stamp combined into one step. */
  readonly steps: readonly Step[]
  /** The senders that need a flush after `add`. */
  readonly batching: readonly WaySender[]
  /** Whether publications must wait, whatever the ways say. */
  readonly held: boolean
  /** Belongs to the publisher: the number of the flush that covers the latest publication. */
  flushNumber: number
}

interface CachedTopic {
  /** The at-most-once receivers, and the generation of the interest view that they were computed from. */
  readonly atMostOnce: Route
  readonly viewGeneration: number
  readonly route: TopicRoute
  /** The route that was last requested for a subset of the ways. */
  restricted: { readonly ways: readonly WayName[]; readonly route: TopicRoute } | undefined
  /** When the topic was last published to, in monotonic ms. */
  used: number
}

export interface TopicRoutesComponents {
  readonly view: InterestView
  readonly clock: Clock
  readonly limits: PubSubLimits
  readonly order: CausalDriver | undefined
  readonly transit: Pick<Transit, 'undelivered'>
  /** In dispatch order. */
  senders(): readonly WaySender[]
  /** Called when an active topic changes between links and broadcast, before the new route is used. */
  switched(topic: string, before: Route, after: Route): void
}

/** A topic idle for this long needs no fence to change its path, unless a slow link is still delivering it. */
const IDLE_MS = 2_000

export class TopicRoutes {
  readonly #c: TopicRoutesComponents
  readonly #cache: TopicCache<CachedTopic>
  readonly #held = new Set<string>()
  #targets = new Map<string, Targets>()
  #generation = 0

  constructor(components: TopicRoutesComponents) {
    this.#c = components
    this.#cache = new TopicCache(components.limits.topics)
  }

  /** `ways` restricts the route. Throws `ERR_INVALID_TOPIC`. */
  of(topic: string, ways?: readonly WayName[]): TopicRoute {
    const { view } = this.#c
    const generation = view.generation + this.#generation
    const cached = this.#cache.get(topic, generation)
    if (cached === undefined) {
      // This may hold the topic, which invalidates the new entry.
      this.#compute(topic, generation)
      return this.of(topic, ways)
    }
    if (ways === undefined) return cached.route
    if (cached.restricted?.ways !== ways) {
      const legs = cached.route.legs.filter(({ sender }) => ways.includes(sender.name))
      cached.restricted = { ways, route: this.#route(topic, legs) }
    }
    return cached.restricted.route
  }

  /** Computes the next publication's route without side effects. Throws `ERR_INVALID_TOPIC`. */
  preview(topic: string): { atMostOnce: Route; legs: Leg[] } {
    const atMostOnce = this.#choose(topic)
    return { atMostOnce, legs: this.#legs(topic, atMostOnce) }
  }

  /** Makes all routes be computed again. */
  invalidate(): void {
    this.#generation++
  }

  /** Blocks publications to the topic until the returned function is called. */
  hold(topic: string): () => void {
    this.#held.add(topic)
    this.invalidate()
    return () => {
      this.#held.delete(topic)
      this.invalidate()
    }
  }

  /** Records that the topic has messages in flight. */
  used(topic: string): void {
    const cached = this.#cache.stale(topic)
    if (cached !== undefined) cached.used = this.#c.clock.monotonic()
  }

  #compute(topic: string, generation: number): void {
    const { view, clock, switched, transit } = this.#c
    const before = this.#cache.stale(topic)
    const viewGeneration = view.generation
    const atMostOnce = before?.viewGeneration === viewGeneration ? before.atMostOnce : this.#choose(topic)
    const route = this.#route(topic, this.#legs(topic, atMostOnce))
    const used = before?.used ?? Number.NEGATIVE_INFINITY
    this.#cache.set(topic, generation, { atMostOnce, viewGeneration, route, restricted: undefined, used })
    if (before === undefined || before.atMostOnce.broadcast === atMostOnce.broadcast) return
    const peers = Number.isFinite(used) ? before.atMostOnce.interested.map(({ peer }) => peer) : []
    if (clock.monotonic() - used < IDLE_MS || transit.undelivered(peers) > 0)
      switched(topic, before.atMostOnce, atMostOnce)
  }

  #choose(topic: string): Route {
    validateTopic(topic)
    const { view, limits } = this.#c
    const wasBroadcast = this.#cache.stale(topic)?.atMostOnce.broadcast ?? false
    const intern = (peers: string[]) => this.#intern(peers)
    const interested = view.table.match(topic)
    for (const interest of interested) if (view.isAbsent(interest.peer)) interest.subscribers = 0
    return chooseRoute(interested, channelOf(topic), wasBroadcast, view.partial, limits, intern)
  }

  #legs(topic: string, atMostOnce: Route): Leg[] {
    const legs: Leg[] = []
    for (const sender of this.#c.senders()) {
      const targets = sender.targets(topic, atMostOnce)
      if (targets !== undefined) legs.push({ sender, targets })
    }
    return legs
  }

  #route(topic: string, legs: readonly Leg[]): TopicRoute {
    const steps = withCausalStamp(legs, this.#c.order)
    const batching = legs.map(({ sender }) => sender).filter(({ flush }) => flush !== undefined)
    return { topic, legs, steps, batching, held: this.#held.has(topic), flushNumber: 0 }
  }

  #intern(peers: string[]): Targets {
    const key = peers.join(' ')
    let targets = this.#targets.get(key)
    if (targets === undefined) {
      // Clearing the table is safe: duplicate objects only split a batch.
      if (this.#targets.size >= this.#c.limits.topics) this.#targets = new Map()
      this.#targets.set(key, (targets = { peers }))
    }
    return targets
  }
}

/** Combines the legs that transmit a causal stamp, which must be adjacent, into one step. */
function withCausalStamp(legs: readonly Leg[], order: CausalDriver | undefined): readonly Step[] {
  const stamped = legs.filter(({ sender }) => sender.stampPath !== undefined)
  if (order === undefined || stamped.length === 0) return legs
  const step = { sender: new CausalStamper(order, stamped), targets: stamped }
  const steps: Step[] = [...legs]
  steps.splice(legs.indexOf(stamped[0]!), stamped.length, step)
  return steps
}

/** All copies share one causal stamp, because a peer with both kinds of subscription may get either first. */
class CausalStamper {
  readonly #order: CausalDriver
  readonly #kind: DestinationKind
  /** The peers that get at-most-once copies over links. */
  readonly #linked: readonly string[]
  readonly #reliable: readonly string[]

  constructor(order: CausalDriver, legs: readonly Leg[]) {
    const reliable = legs.find(({ sender }) => sender.stampPath === DeliveryPath.reliable)
    const once = legs.find((leg) => leg !== reliable)
    const isBroadcast = once && once.sender.stampPath === DeliveryPath.broadcast
    this.#order = order
    this.#kind = publicationKind(isBroadcast, reliable !== undefined)
    this.#linked = once?.sender.confirming?.(once.targets) ?? []
    this.#reliable = reliable?.sender.confirming?.(reliable.targets) ?? []
  }

  canTake(legs: readonly Leg[], publication: Publication): boolean {
    for (const { sender, targets } of legs) if (!sender.canTake(targets, publication)) return false
    return true
  }

  add(legs: readonly Leg[], publication: Publication): void {
    if (!publication.ordered) {
      for (const { sender, targets } of legs) sender.add(targets, publication)
      return
    }
    const order = this.#order
    const first = legs[0]!
    // A run is one causal message, so it must travel in one frame.
    const runs = legs.length === 1 && publication.tokens === undefined ? first.sender : undefined
    if (runs?.extendRun?.(first.targets, publication, order.version)) return
    const outgoing = order.stampPublication(this.#kind, publication.topic)
    publication.stamp = encodeStamp(this.#kind, outgoing)
    publication.causalNumber = outgoing.number
    for (const { sender, targets } of legs) sender.add(targets, publication)
    order.published(this.#kind, publication.topic, this.#linked, this.#reliable)
    runs?.beginRun?.(first.targets, publication, order.version)
  }
}
