/** What was worked out lately, by name: so many at most, the oldest go first. What fails is not remembered. */
export class PromiseCache<V> {
  readonly #room: number
  readonly #values = new Map<string, Promise<V>>()

  constructor(room: number) {
    this.#room = room
  }

  get(name: string, find: () => Promise<V>): Promise<V> {
    let value = this.#values.get(name)
    if (value === undefined) {
      value = find()
      value.catch(() => this.#values.delete(name))
      if (this.#values.size >= this.#room) this.#values.delete(this.#values.keys().next().value!)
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
