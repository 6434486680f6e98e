/** Decides when a publication waits for absent subscribers. */

import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { PubSubLimits } from './common/limits.ts'
import type { TopicRoute } from './topic-routes.ts'

const POLL_MS = 250

/**
 * No way blocks for an absent subscriber. It keeps a bounded backlog, and drops the excess. This gate applies backpressure
 * instead while all of a topic's subscribers are absent. It goes on for `limits.stall` ms after that, because they
 * return one by one from a shared outage.
 */
export class OutageGate {
  readonly #clock: Clock
  readonly #stall: number
  readonly #pump: () => void
  /** When a publication to each topic last found all subscribers absent, in monotonic ms. */
  readonly #unservedAt: BoundedMap<string, number>
  #timer: Timer | undefined

  constructor(clock: Clock, limits: PubSubLimits, pump: () => void) {
    this.#clock = clock
    this.#stall = limits.stall
    this.#pump = pump
    this.#unservedAt = new BoundedMap(limits.topics)
  }

  holds(route: TopicRoute): boolean {
    const isFull = route.legs.some(({ sender, targets }) => sender.absentBacklog?.(targets) === 'full')
    if (!isFull || this.timeLeft(route) === 0) return false
    this.#timer ??= this.#clock.after(POLL_MS, () => {
      this.#timer = undefined
      this.#pump()
    })
    return true
  }

  /** The ms by which an outage extends a default timeout. Ask again after them. */
  timeLeft({ topic, legs }: TopicRoute): number {
    const now = this.#clock.monotonic()
    const hasAbsent = legs.some(({ sender, targets }) => sender.absentBacklog?.(targets) !== undefined)
    if (hasAbsent && !legs.some(({ sender, targets }) => sender.serves?.(targets) ?? sender.subscribers?.(targets)))
      this.#unservedAt.touch(topic, now)
    return now < (this.#unservedAt.get(topic) ?? Number.NEGATIVE_INFINITY) + this.#stall ? POLL_MS : 0
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
