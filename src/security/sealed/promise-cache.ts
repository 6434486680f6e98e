import { BoundedMap } from '../../base/core/collections/bounded-map.ts'

/** Bounded FIFO cache of promises. Rejected promises are evicted. */
export class PromiseCache<V> {
  readonly #values: BoundedMap<string, Promise<V>>

  constructor(capacity: number) {
    this.#values = new BoundedMap(capacity)
  }

  get(name: string, find: () => Promise<V>): Promise<V> {
    let value = this.#values.get(name)
    if (value === undefined) {
      value = find()
      value.catch(() => this.#values.delete(name))
      this.#values.set(name, value)
    }
    return value
  }

  has(name: string): boolean {
    return this.#values.has(name)
  }

  delete(name: string): void {
    this.#values.delete(name)
  }
}
