/** Remembers the topics of rumours that were evicted before they expired. */

import { ANY_TOPIC, MAX_EVICTED_TOPICS } from '../../../protocols/gossip/constants.ts'
import type { Eviction } from '../../../protocols/gossip/messages.ts'

/**
 * Maps each topic to the time at which its last evicted rumour expires, in ms since the Unix epoch. Nodes merge their
 * maps by taking the later time. Beyond `MAX_EVICTED_TOPICS`, one entry stands for all topics.
 */
export class EvictedTopics {
  readonly #until = new Map<string, number>()

  add(evictions: readonly Eviction[], now: number): void {
    for (const [topic, until] of this.#until) if (until <= now) this.#until.delete(topic)
    for (const [topic, until] of evictions) {
      if (until > now) this.#until.set(topic, Math.max(until, this.#until.get(topic) ?? 0))
    }
    if (this.#until.size <= MAX_EVICTED_TOPICS && !this.#until.has(ANY_TOPIC)) return
    const latest = this.#until.values().reduce((a, b) => Math.max(a, b))
    this.#until.clear()
    this.#until.set(ANY_TOPIC, latest)
  }

  unexpired(now: number): Eviction[] {
    return [...this.#until].filter(([, until]) => until > now)
  }
}
