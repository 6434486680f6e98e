import { BoundedMap } from '../../base/core/collections/bounded-map.ts'

/** Bounded FIFO cache of per-topic results. An entry is valid only for the generation in which it was computed. */
export class TopicCache<T> {
  readonly #entries: BoundedMap<string, { generation: number; value: T }>
  /** The entry that was read last. Consecutive publications usually share their topic. */
  #lastTopic: string | undefined
  #last: { generation: number; value: T } | undefined

  constructor(limit: number) {
    this.#entries = new BoundedMap(limit)
  }

  get size(): number {
    return this.#entries.size
  }

  get(topic: string, generation: number): T | undefined {
    if (topic !== this.#lastTopic) this.#last = this.#entries.get(topic)
    // Also if it is equal, because comparing a string with itself is fastest.
    this.#lastTopic = topic
    const entry = this.#last
    return entry !== undefined && entry.generation === generation ? entry.value : undefined
  }

  clear(): void {
    this.#entries.clear()
    this.#lastTopic = this.#last = undefined
  }

  /** Returns the cached value regardless of its generation. */
  stale(topic: string): T | undefined {
    return this.#entries.get(topic)?.value
  }

  set(topic: string, generation: number, value: T): T {
    this.#lastTopic = topic
    this.#last = { generation, value }
    this.#entries.touch(topic, this.#last)
    return value
  }
}
