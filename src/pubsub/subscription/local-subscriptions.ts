/** Index from topics to local subscriptions. */

import type { Head } from '../../../protocols/envelope/header/head.ts'
import { PatternTrie } from '../../base/core/collections/pattern-trie.ts'
import { TopicCache } from '../core/cache.ts'
import { RunCopier } from './run-copier.ts'

export interface Offered {
  readonly pattern: string
  /** Whether it is applying backpressure. */
  readonly appliesBackpressure: boolean
  /** Whether it has a filter. */
  readonly selective: boolean
  /** With a `head`, `bytes` are the rest of the message. `owned` is true if no other subscription gets them. */
  offerSplit(publisher: string, topic: string, bytes: Uint8Array, head: Head | undefined, owned: boolean): void
}

interface Group<S> {
  subscriptions: Set<S>
}

/** Finds the subscriptions whose patterns match a topic. */
export class SubscriptionIndex<S extends { readonly pattern: string }> {
  readonly #patterns = new PatternTrie<Group<S>>()
  readonly #matches: TopicCache<readonly S[]>
  protected generation = 0
  #size = 0

  constructor(topics: number) {
    this.#matches = new TopicCache(topics)
  }

  get size(): number {
    return this.#size
  }

  add(subscription: S): void {
    this.#size++
    this.generation++
    const group = this.#patterns.get(subscription.pattern)
    if (group === undefined) this.#patterns.set(subscription.pattern, { subscriptions: new Set([subscription]) })
    else group.subscriptions.add(subscription)
  }

  remove(subscription: S): void {
    // Stale matches would keep the closed subscription and its agent alive.
    this.#matches.clear()
    this.generation++
    const group = this.#patterns.get(subscription.pattern)
    if (group?.subscriptions.delete(subscription)) this.#size--
    if (group?.subscriptions.size === 0) this.#patterns.delete(subscription.pattern)
  }

  matching(topic: string): readonly S[] {
    const known = this.#matches.get(topic, this.generation)
    if (known !== undefined) return known
    const found: S[] = []
    for (const { subscriptions } of this.#patterns.match(topic, [])) found.push(...subscriptions)
    return this.#matches.set(topic, this.generation, found)
  }

  all(): S[] {
    const all: S[] = []
    for (const { subscriptions } of this.#patterns.values()) all.push(...subscriptions)
    return all
  }
}

/** The at-most-once subscriptions of this node. */
export class LocalSubscriptions<S extends Offered> extends SubscriptionIndex<S> {
  readonly #copier = new RunCopier()

  override remove(subscription: S): void {
    super.remove(subscription)
    this.#copier.reset()
  }

  /**
   * Offers the message to all matching subscriptions and returns their count. Copies `bytes` once if `view` is true.
   * With a `head`, they are the rest of the message.
   */
  deliver(publisher: string, topic: string, bytes: Uint8Array, view: boolean, head?: Head): number {
    const matching = this.matching(topic)
    if (matching.length === 0) return 0
    this.#offer(matching, publisher, topic, view ? this.#copy(bytes, matching, head) : bytes, view, head)
    return matching.length
  }

  /** Like `deliver` for each message, with the head at the same index. Returns the sum. */
  deliverRun(
    publisher: string,
    topic: string,
    messages: readonly Uint8Array[],
    view: boolean,
    heads: readonly (Head | undefined)[]
  ): number {
    let delivered = 0
    let generation = -1
    let matching: readonly S[] = []
    for (let i = 0; i < messages.length; i++) {
      // A filter may open or close a subscription.
      if (generation !== this.generation) matching = this.matching(topic)
      generation = this.generation
      if (matching.length === 0) break
      const head = heads[i]
      this.#offer(
        matching,
        publisher,
        topic,
        view ? this.#copy(messages[i]!, matching, head) : messages[i]!,
        view,
        head
      )
      delivered += matching.length
    }
    return delivered
  }

  #offer(
    matching: readonly S[],
    publisher: string,
    topic: string,
    rest: Uint8Array,
    copied: boolean,
    head?: Head
  ): void {
    const owned = copied && matching.length === 1
    for (let i = 0; i < matching.length; i++) matching[i]!.offerSplit(publisher, topic, rest, head, owned)
  }

  /** A filter may keep one message of a run, which would keep its whole chunk alive. */
  #copy(bytes: Uint8Array, matching: readonly S[], head: Head | undefined): Uint8Array {
    for (let i = 0; i < matching.length; i++) if (matching[i]!.selective) return new Uint8Array(bytes)
    return this.#copier.copy(bytes, matching, head)
  }
}
