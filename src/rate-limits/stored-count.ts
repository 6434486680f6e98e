/** Keeps the number of a distributed limit's participants in the node's store, for a restart after a crash. */

import type { Store } from '../storage/types.ts'

/** The key is `rate-limit-count/<id>/<count>`, so that a start needs no read. A limit without other participants has none. */
export class StoredCount {
  readonly #store: Store
  readonly #prefix: string
  #count: number

  constructor(store: Store, id: string) {
    this.#store = store
    this.#prefix = `rate-limit-count/${encodeURIComponent(id)}/`
    this.#count = Number(store.keys(this.#prefix)[0]?.slice(this.#prefix.length) ?? 1)
  }

  get count(): number {
    return this.#count
  }

  set(count: number): void {
    if (count === this.#count || !this.#store.durable) return
    const changes = [
      { key: this.#prefix + this.#count, value: undefined },
      { key: this.#prefix + count, value: count > 1 ? new Uint8Array() : undefined }
    ]
    // The store reports a failed write.
    this.#store.write(changes).catch(() => {})
    this.#count = count
  }
}
