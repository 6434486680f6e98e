import { BoundedMap } from '../base/core/collections/bounded-map.ts'

/** A bounded FIFO cache with an expiry time per entry, in monotonic ms. */
export class ExpiringCache<Value> {
  readonly #entries: BoundedMap<string, { value: Value; until: number }>

  constructor(capacity: number) {
    this.#entries = new BoundedMap(capacity)
  }

  get(key: string, now: number): Value | undefined {
    const entry = this.#entries.get(key)
    if (entry === undefined) return undefined
    if (entry.until > now) return entry.value
    this.#entries.delete(key)
    return undefined
  }

  set(key: string, value: Value, until: number): void {
    this.#entries.touch(key, { value, until })
  }

  delete(key: string): void {
    this.#entries.delete(key)
  }
}
