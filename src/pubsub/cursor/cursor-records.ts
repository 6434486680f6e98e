/** Stores the cursors of durable subscriptions and queue groups, so that the log keeps their entries across restarts. */

import * as b from '../../../protocols/envelope/control/binary-fields.ts'
import type { Clock } from '../../base/ports.ts'
import { WriteBehind } from '../../storage/store/write-behind.ts'
import type { Store } from '../../storage/types.ts'
import type { Finished } from '../subscription/core/finished-entries.ts'
import type { CursorOwner } from './core/cursor.ts'

const PREFIX = 'log-cursors/'
const UNJOINED_KEY = 'log-unjoined'
const RETRY_MS = 1_000
const TEXT = b.text(4_096)

const RECORD = b.struct({
  version: b.integer(1, 1),
  log: b.count,
  kind: b.indexed(['log', 'durable', 'replicated']),
  peer: TEXT,
  agent: TEXT,
  name: TEXT,
  /** Empty unless it is a queue group's cursor. */
  queue: TEXT,
  patterns: b.list(TEXT),
  position: b.count,
  /** For how many ms of this node's running time it has not moved. */
  idle: b.count,
  finished: b.optional(b.struct({ to: b.count, open: b.list(b.count) })),
  start: b.count
})
export const { encode: encodeCursorRecord, decode: decodeCursorRecord } = b.codecOf(RECORD)

const UNJOINED = b.struct({ log: b.count, after: b.count })
export const { encode: encodeUnjoined, decode: decodeUnjoined } = b.codecOf(UNJOINED)

export interface StoredCursor {
  readonly owner: CursorOwner
  readonly patterns: readonly string[]
  readonly position: number
  readonly idle: number
  /** What a queue group has finished beyond its position. */
  readonly finished?: Finished | undefined
  /** A queue group has had none of the entries up to this one. */
  readonly start?: number
}

/** Identifies a cursor across processes. A replicated position and a queue group may move to any node. */
export function keyOf({ kind, peer, agent, name = '', queue, pattern }: CursorOwner): string {
  const parts = queue !== undefined ? [queue] : [kind === 'durable' ? peer : '', agent, name, pattern]
  return PREFIX + parts.map(encodeURIComponent).join('/')
}

/** A stored position may lag behind, which only makes the log keep more. */
export class CursorRecords {
  readonly #store: Store
  readonly #logId: number
  readonly #writer: WriteBehind
  /** Each returns the current state, or undefined to delete the record. */
  readonly #changed = new Map<string, () => Uint8Array | undefined>()
  /** Whether a new cursor has yet to be written. */
  #hasNew = false

  constructor(store: Store, logId: number, clock: Clock, linger: number) {
    this.#store = store
    this.#logId = logId
    this.#writer = new WriteBehind({ clock, linger, retry: RETRY_MS, write: (keys) => this.#write(keys) })
  }

  /** Rejects with `ERR_STORAGE` or `ERR_MALFORMED`. A cursor in another log needs all of this one. */
  async load(): Promise<StoredCursor[]> {
    const cursors: StoredCursor[] = []
    for await (const [, value] of this.#store.entries(PREFIX)) {
      const { log, kind, peer, agent, name, queue, patterns, idle, ...place } = decodeCursorRecord(value)
      const owner = { kind, peer, agent, name, queue: queue || undefined, pattern: patterns[0] ?? '>', seeks: true }
      cursors.push({ owner, patterns, idle, ...(log === this.#logId ? place : { position: 0 }) })
    }
    return cursors
  }

  changed(key: string, current: () => StoredCursor | undefined, isNew = false): void {
    this.#change(key, () => this.#encode(current()), isNew)
  }

  /** See `Cursors.unjoinedAfter`. Rejects like `load`. */
  async loadUnjoined(): Promise<number | undefined> {
    const value = await this.#store.get(UNJOINED_KEY)
    const record = value && decodeUnjoined(value)
    return record?.log === this.#logId ? record.after : undefined
  }

  setUnjoined(after: number | undefined): void {
    const value = after === undefined ? undefined : encodeUnjoined({ log: this.#logId, after })
    this.#change(UNJOINED_KEY, () => value, value !== undefined)
  }

  #change(key: string, current: () => Uint8Array | undefined, isNew: boolean): void {
    this.#changed.set(key, current)
    this.#hasNew ||= isNew
    this.#writer.changed(key)
  }

  /** Resolves once the new cursors are on disk. Rejects with `ERR_STORAGE`. */
  async created(): Promise<void> {
    if (!this.#hasNew) return
    await this.#writer.flush()
    this.#hasNew &&= this.#changed.size > 0
  }

  async #write(keys: readonly string[]): Promise<void> {
    const sources = keys.map((key) => [key, this.#changed.get(key)] as const).filter(([, current]) => current)
    const changes = sources.map(([key, current]) => ({ key, value: current!() }))
    for (const [key] of sources) this.#changed.delete(key)
    try {
      if (changes.length > 0) await this.#store.write(changes)
    } catch (error) {
      for (const [key, current] of sources) if (!this.#changed.has(key)) this.#changed.set(key, current!)
      throw error
    }
  }

  #encode(cursor: StoredCursor | undefined): Uint8Array | undefined {
    if (cursor === undefined) return undefined
    const { owner, patterns, position, idle, finished, start = 0 } = cursor
    const { peer, agent, name = '', queue = '' } = owner
    const kind = owner.kind === 'durable' || owner.kind === 'replicated' ? owner.kind : 'log'
    const place = { position, idle: Math.max(0, Math.floor(idle)), finished, start }
    return encodeCursorRecord({ version: 1, log: this.#logId, kind, peer, agent, name, queue, patterns, ...place })
  }

  flush(): Promise<void> {
    return this.#writer.attempt()
  }

  /** Rejects with `ERR_STORAGE`. */
  close(): Promise<void> {
    return this.#writer.close()
  }
}
