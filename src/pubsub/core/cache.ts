import { BoundedMap } from '../../base/core/bounded-map.ts'

/** Bounded FIFO cache of per-topic results. An entry is valid only for the generation in which it was computed. */
export class TopicCache<T> {
  readonly #entries: BoundedMap<string, { generation: number; value: T }>

  constructor(limit: number) {
    this.#entries = new BoundedMap(limit)
  }

  get size(): number {
    return this.#entries.size
  }

  get(topic: string, generation: number): T | undefined {
    const entry = this.#entries.get(topic)
    return entry !== undefined && entry.generation === generation ? entry.value : undefined
  }

  clear(): void {
    this.#entries.clear()
  }

  /** Returns the cached value regardless of its generation. */
  stale(topic: string): T | undefined {
    return this.#entries.get(topic)?.value
  }

  set(topic: string, generation: number, value: T): T {
    this.#entries.touch(topic, { generation, value })
    return value
  }
}
