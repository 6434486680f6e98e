/** Caches the route of each topic and recomputes it when subscriptions change. */

import { channelOf, validateTopic } from '../../base/core/topic.ts'
import type { Clock } from '../../base/ports.ts'
import type { PubSubLimits } from '../common/limits.ts'
import { TopicCache } from '../core/cache.ts'
import { chooseRoute, type Route, type Targets } from '../core/route.ts'
import type { InterestView } from './interest-view.ts'

interface CachedRoute {
  route: Route
  /** When the route was last used, in monotonic ms. */
  used: number
}

/** A topic idle for this long has nothing in flight, so changing its path needs no fence. */
const IDLE_MS = 2_000

export class TopicRoutes {
  readonly #view: InterestView
  readonly #clock: Clock
  readonly #limits: PubSubLimits
  readonly #cache: TopicCache<CachedRoute>
  #targets = new Map<string, Targets>()
  /** Called when an active topic changes its path, before the new route is used. */
  onSwitch: (topic: string, before: Route, after: Route) => void = () => {}

  constructor(view: InterestView, clock: Clock, limits: PubSubLimits) {
    this.#view = view
    this.#clock = clock
    this.#limits = limits
    this.#cache = new TopicCache(limits.topics)
  }

  /** Throws `ERR_INVALID_TOPIC`. */
  of(topic: string): Route {
    const { generation } = this.#view
    const known = this.#cache.get(topic, generation)
    if (known !== undefined) return known.route
    const before = this.#cache.stale(topic)
    const broadcast = before?.route.broadcast ?? false
    const route = this.next(topic)
    const used = before?.used ?? Number.NEGATIVE_INFINITY
    this.#cache.set(topic, generation, { route, used })
    if (before !== undefined && broadcast !== route.broadcast && this.#clock.monotonic() - used < IDLE_MS) {
      this.onSwitch(topic, before.route, route)
    }
    return route
  }

  /** Computes the route without caching it. Throws `ERR_INVALID_TOPIC`. */
  next(topic: string): Route {
    validateTopic(topic)
    const interested = this.#view.table.match(topic)
    const broadcast = this.#cache.stale(topic)?.route.broadcast ?? false
    const intern = (peers: string[]) => this.#intern(peers)
    return chooseRoute(interested, channelOf(topic), broadcast, this.#view.partial, this.#limits, intern)
  }

  used(topic: string): void {
    const known = this.#cache.stale(topic)
    if (known !== undefined) known.used = this.#clock.monotonic()
  }

  #intern(peers: string[]): Targets {
    const key = peers.join(' ')
    let targets = this.#targets.get(key)
    if (targets === undefined) {
      // Clearing the table is safe: duplicate objects only split a batch.
      if (this.#targets.size >= this.#limits.topics) this.#targets = new Map()
      this.#targets.set(key, (targets = { peers }))
    }
    return targets
  }
}
