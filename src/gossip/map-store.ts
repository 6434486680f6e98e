/** Persists a durable gossip map. */

import { decodeChanges, decodeSeen, encodeChanges, encodeSeen } from '../../protocols/gossip/map-codec.ts'
import type { Change } from '../base/core/change.ts'
import type { Store } from '../storage/types.ts'
import type { ObservedRemoveMap } from './core/observed-remove-map.ts'

/** Forces a sync after this many keys. Otherwise the set would grow forever on a node that only reads. */
const MAX_UNSYNCED_KEYS = 4_096

/** Stores one record of live cells per key and one of seen ranges per writer. Both are updated atomically. */
export class MapStore {
  readonly #store: Store
  readonly #prefix: string
  readonly #map: ObservedRemoveMap
  /** `#dirty` keys await a write, and `#written` keys await a sync. */
  readonly #dirty = new Set<string>()
  readonly #written = new Set<string>()
  /** The seen ranges last written for each writer. */
  #seen = new Map<string, readonly number[]>()
  #isLoading = false
  #failed = false

  constructor(store: Store, id: string, map: ObservedRemoveMap) {
    this.#store = store
    // Escape slashes so that one map's prefix cannot contain another's.
    this.#prefix = `gossip/${encodeURIComponent(id)}/`
    this.#map = map
  }

  /** True from a failed write until the next `save`. */
  get failed(): boolean {
    return this.#failed
  }

  touch(key: string): void {
    if (!this.#isLoading) this.#dirty.add(key)
  }

  /** Merges the stored state. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  async load(): Promise<void> {
    for await (const [, value] of this.#store.entries(`${this.#prefix}key/`)) {
      const changes = decodeChanges(value)
      this.#isLoading = true
      for (const change of changes) this.#map.join(change)
      this.#isLoading = false
    }
    for await (const [, value] of this.#store.entries(`${this.#prefix}seen/`)) {
      const seen = decodeSeen(value)
      this.#map.restore(seen)
      for (const [writer, ranges] of seen) this.#seen.set(writer, ranges)
    }
  }

  /**
   * With `now`, resolves once the changes are on disk. Otherwise they join the node's next write, which suffices for
   * remote changes. After `ERR_STORAGE` the next call retries them.
   */
  async save(now: boolean): Promise<void> {
    this.#failed = false
    if (this.#dirty.size > 0) {
      const keys = [...this.#dirty]
      const changes = keys.map((key) => ({ key: `${this.#prefix}key/${key}`, value: this.#record(key) }))
      // The failing write may be another component's, in which case no `sync` of this map rejects.
      this.#store.writeLater([...changes, ...this.#takeSeen()], undefined, () => this.#lost(keys))
      for (const key of keys) this.#written.add(key)
      this.#dirty.clear()
    }
    if (!now && this.#written.size < MAX_UNSYNCED_KEYS) return
    this.#written.clear()
    await this.#store.sync()
  }

  #lost(keys: readonly string[]): void {
    this.#failed = true
    for (const key of keys) this.#dirty.add(key)
    for (const writer of this.#seen.keys()) this.#seen.set(writer, [])
  }

  /** Returns only the changed ranges, since most writers of an old map are inactive. */
  #takeSeen(): Change[] {
    const [former, seen] = [this.#seen, new Map(this.#map.seen())]
    this.#seen = seen
    const changes: Change[] = []
    for (const [writer, ranges] of seen) {
      if (former.get(writer) !== ranges) changes.push(this.#seenBy(writer, encodeSeen([[writer, ranges]])))
    }
    for (const writer of former.keys()) if (!seen.has(writer)) changes.push(this.#seenBy(writer, undefined))
    return changes
  }

  #seenBy(writer: string, value: Uint8Array | undefined): Change {
    return { key: `${this.#prefix}seen/${writer}`, value }
  }

  #record(key: string): Uint8Array | undefined {
    const cells = this.#map.liveWrites(key)
    return cells.length === 0 ? undefined : encodeChanges(cells.map((cell) => ({ key, cell, over: [] })))
  }
}
