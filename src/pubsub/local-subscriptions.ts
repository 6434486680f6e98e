/** Index from topics to local subscriptions. */

import { PatternTrie } from '../base/core/pattern-trie.ts'
import { TopicCache } from './core/cache.ts'

interface Offered {
  readonly pattern: string
  /** Whether it is applying backpressure. */
  readonly pressing: boolean
  offer(publisher: string, topic: string, bytes: Uint8Array): void
}

interface Group<S> {
  subscriptions: Set<S>
}

/** The node has one instance for each delivery guarantee. */
export class LocalSubscriptions<S extends Offered> {
  readonly #patterns = new PatternTrie<Group<S>>()
  readonly #matches: TopicCache<readonly S[]>
  #generation = 0
  #size = 0

  constructor(topics: number) {
    this.#matches = new TopicCache(topics)
  }

  get size(): number {
    return this.#size
  }

  add(subscription: S): void {
    this.#size++
    this.#generation++
    const group = this.#patterns.get(subscription.pattern)
    if (group === undefined) this.#patterns.set(subscription.pattern, { subscriptions: new Set([subscription]) })
    else group.subscriptions.add(subscription)
  }

  remove(subscription: S): void {
    // Stale matches would keep the closed subscription and its agent alive.
    this.#matches.clear()
    this.#generation++
    const group = this.#patterns.get(subscription.pattern)
    if (group?.subscriptions.delete(subscription)) this.#size--
    if (group?.subscriptions.size === 0) this.#patterns.delete(subscription.pattern)
  }

  matching(topic: string): readonly S[] {
    const known = this.#matches.get(topic, this.#generation)
    if (known !== undefined) return known
    const found: S[] = []
    for (const { subscriptions } of this.#patterns.match(topic, [])) found.push(...subscriptions)
    return this.#matches.set(topic, this.#generation, found)
  }

  /** Offers the message to all matching subscriptions and returns their count. Copies `bytes` if `view` is true. */
  deliver(publisher: string, topic: string, bytes: Uint8Array, view: boolean): number {
    const matching = this.matching(topic)
    if (matching.length === 0) return 0
    const own = view ? bytes.slice() : bytes
    for (const subscription of matching) subscription.offer(publisher, topic, own)
    return matching.length
  }

  all(): S[] {
    const all: S[] = []
    for (const { subscriptions } of this.#patterns.values()) all.push(...subscriptions)
    return all
  }
}
