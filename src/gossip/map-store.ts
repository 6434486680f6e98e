/** Persists a durable gossip map. */

import { codecOf } from '../../protocols/envelope/control/field-codecs.ts'
import * as f from '../../protocols/envelope/control/fields.ts'
import { decodeChanges, decodeSeen, encodeChanges, encodeSeen } from '../../protocols/gossip/map-codec.ts'
import type { CopySummary } from '../../protocols/overlay/messages.ts'
import { SUMMARY } from '../../protocols/overlay/stored-copies.ts'
import type { Change } from '../base/core/change.ts'
import type { Store } from '../storage/types.ts'
import { summarise, UNKNOWN_COPY } from './core/copy-summary.ts'
import type { ObservedRemoveMap } from './core/observed-remove-map.ts'

const PREFIX = 'gossip/'
const MARKS = f.struct({ sharedUntil: f.count, summary: SUMMARY })
const marks = codecOf('marks of a map', MARKS)

type Marks = f.Infer<typeof MARKS>

/** The IDs of the maps that have records. */
export function storedMaps(store: Store): string[] {
  const names = new Set(store.keys(PREFIX).map((key) => key.slice(PREFIX.length, key.indexOf('/', PREFIX.length))))
  return Array.from(names, decodeURIComponent)
}

/** Reads the summary of a stored map without loading it. Never rejects, because the store reports damage. */
export async function storedSummary(store: Store, id: string): Promise<CopySummary> {
  return (await readMarks(store, prefixOf(id)).catch(() => undefined))?.summary ?? UNKNOWN_COPY
}

async function readMarks(store: Store, prefix: string): Promise<Marks | undefined> {
  const record = await store.get(`${prefix}marks`)
  return record && marks.decode(record)
}

/** Escapes slashes so that one map's prefix cannot contain another's. */
function prefixOf(id: string): string {
  return `${PREFIX}${encodeURIComponent(id)}/`
}

/**
 * Stores one record of live cells per key, one of seen ranges per writer, and one with the summary and
 * `sharedUntil`, the time up to which a peer has had this node's writes. All are updated atomically. Call `save` only
 * after `load`, or it replaces records that were never read.
 */
export class MapStore {
  isLoaded = false
  /** Describes the stored state, once the latest `save` has resolved. */
  summary: CopySummary = UNKNOWN_COPY
  readonly #store: Store
  readonly #prefix: string
  readonly #map: ObservedRemoveMap
  /** The keys and writers whose records await a write. */
  readonly #keys = new Set<string>()
  readonly #writers = new Set<string>()
  /** As last written. Undefined before the first write and after a failed one. */
  #marks: Marks | undefined
  #isMerging = false
  #synced: Promise<void> = Promise.resolve()
  #hasFailed = false

  /** What the map already holds is written by the first `save`. */
  constructor(store: Store, id: string, map: ObservedRemoveMap) {
    this.#store = store
    this.#prefix = prefixOf(id)
    this.#map = map
    for (const { key } of map.cells()) this.#keys.add(key)
    for (const writer of map.context.writers()) this.#writers.add(writer)
    map.context.onChange = (writer) => {
      if (!this.#isMerging) this.#writers.add(writer)
    }
  }

  /** False before the load, and from a failed write until a successful one. */
  get isWorking(): boolean {
    return this.isLoaded && !this.#hasFailed
  }

  touch(key: string): void {
    if (!this.#isMerging) this.#keys.add(key)
  }

  /** Merges the stored state, and resolves to the stored `sharedUntil`. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  async load(): Promise<number | undefined> {
    const { context } = this.#map
    for await (const [, value] of this.#store.entries(`${this.#prefix}key/`)) {
      const changes = decodeChanges(value)
      this.#merge(() => {
        for (const change of changes) this.#map.join(change)
      })
    }
    for await (const [, value] of this.#store.entries(`${this.#prefix}seen/`)) {
      const seen = decodeSeen(value)
      this.#merge(() => context.merge(seen, 0))
    }
    this.#marks = await readMarks(this.#store, this.#prefix)
    this.summary = this.#marks?.summary ?? UNKNOWN_COPY
    context.merge([], this.summary.floor)
    this.isLoaded = true
    return this.#marks?.sharedUntil
  }

  #merge(apply: () => void): void {
    this.#isMerging = true
    apply()
    this.#isMerging = false
  }

  /** Resolves once all changes are on disk. After `ERR_STORAGE` the next call retries them. */
  save(sharedUntil: number): Promise<void> {
    const [keys, writers] = [[...this.#keys], [...this.#writers]]
    const changes = [...keys.map((key) => this.#cellsOf(key)), ...writers.map((writer) => this.#rowOf(writer))]
    const { context } = this.#map
    if (writers.length > 0 || this.#marks?.summary.floor !== context.floor || this.#marks.sharedUntil !== sharedUntil) {
      this.summary = summarise(context, writers, this.summary)
      this.#marks = { sharedUntil, summary: this.summary }
      changes.push({ key: `${this.#prefix}marks`, value: marks.encode(this.#marks) })
    }
    if (changes.length === 0) return this.#synced
    this.#keys.clear()
    this.#writers.clear()
    this.#synced = this.#write(changes, keys, writers)
    return this.#synced
  }

  async #write(changes: readonly Change[], keys: readonly string[], writers: readonly string[]): Promise<void> {
    try {
      await this.#store.write(changes)
      this.#hasFailed = false
    } catch (error) {
      this.#hasFailed = true
      this.#marks = undefined
      for (const key of keys) this.#keys.add(key)
      for (const writer of writers) this.#writers.add(writer)
      throw error
    }
  }

  #cellsOf(key: string): Change {
    const changes = this.#map.liveWrites(key).map((cell) => ({ key, cell, over: [] }))
    return { key: `${this.#prefix}key/${key}`, value: changes.length === 0 ? undefined : encodeChanges(changes) }
  }

  #rowOf(writer: string): Change {
    const ranges = this.#map.context.rangesOf(writer)
    return { key: `${this.#prefix}seen/${writer}`, value: ranges && encodeSeen([[writer, ranges]]) }
  }
}
