/** Bounded FIFO cache of promises. Rejected promises are evicted. */
export class PromiseCache<V> {
  readonly #capacity: number
  readonly #values = new Map<string, Promise<V>>()

  constructor(capacity: number) {
    this.#capacity = capacity
  }

  get(name: string, find: () => Promise<V>): Promise<V> {
    let value = this.#values.get(name)
    if (value === undefined) {
      value = find()
      value.catch(() => this.#values.delete(name))
      if (this.#values.size >= this.#capacity) this.#values.delete(this.#values.keys().next().value!)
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
