/** Keeps the cursors of durable subscriptions while no process has them open. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_VALUE_BYTES } from '../../../protocols/overlay/constants.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import { type CursorDeletion, MAX_CLOSED_SUBSCRIPTIONS } from '../core/interest.ts'
import { BRIEF_ENTRY_MS } from '../interest/interest-announcer.ts'
import { CLOSED_KEY } from '../interest/interest-view.ts'
import type { Cursor, CursorOwner } from './core/cursor.ts'
import { type CursorRecords, keyOf, type StoredCursor } from './cursor-records.ts'

export interface DurableCursorsComponents {
  readonly clock: Clock
  readonly membership: Pick<Membership, 'set' | 'delete'>
  /** For how many ms a cursor that does not move holds the log. */
  readonly retention: number
  /** Undefined while nothing needs to be stored. */
  records(): CursorRecords | undefined
  /** Removes a parked cursor from the log. */
  remove(cursor: Cursor): void
  /** An open cursor has held the log for too long. */
  stuck(cursor: Cursor): void
}

/** Beyond this, the node's cursor that was parked first is forgotten. */
const MAX_PARKED_PER_PEER = 65_536
const MAX_CHECK_INTERVAL_MS = 3_600_000
/** The most that MessagePack adds to the strings of a closed subscription. */
const ITEM_OVERHEAD_BYTES = 24

function nameOf({ agent, name, pattern }: CursorDeletion): string {
  return JSON.stringify([agent, name, pattern])
}

export function isDurable({ kind }: CursorOwner): boolean {
  return kind === 'durable' || kind === 'replicated'
}

/**
 * During a takeover, two processes may have one position open, and each has its own cursor. The last one to close is
 * parked, and announced for the publishers that start later. Retention counts this node's running time, so no step of a clock can end it.
 */
export class DurableCursors {
  readonly #c: DurableCursorsComponents
  readonly #byKey = new Map<string, Set<Cursor>>()
  readonly #parkedByPeer = new Map<string, Set<Cursor>>()
  /** When positions were deleted, in monotonic ms. Other nodes announce them until they have heard of that. */
  readonly #deletedAt = new BoundedMap<string, number>(MAX_PARKED_PER_PEER)
  #timer: Timer | undefined
  /** Whether the announcement is out of date, and whether there is one. */
  #isStale = false
  #isAnnouncing = false
  #isStopped = false

  constructor(components: DurableCursorsComponents) {
    this.#c = components
  }

  /** The parked cursor that the subscription continues. */
  parked(owner: CursorOwner): Cursor | undefined {
    return this.#byKey
      .get(keyOf(owner))
      ?.values()
      .find(({ state }) => state === 'parked')
  }

  /** Whether another node's report of a closed subscription needs a cursor here. */
  isNews(owner: CursorOwner): boolean {
    const deletedAt = this.#deletedAt.get(nameOf(owner)) ?? Number.NEGATIVE_INFINITY
    return !this.#byKey.has(keyOf(owner)) && this.#c.clock.monotonic() - deletedAt > BRIEF_ENTRY_MS
  }

  /** Deletes the parked cursors that the deletion names. Returns whether there was one. */
  deleteNamed(deletion: CursorDeletion, mayDelete: (owner: CursorOwner) => boolean): boolean {
    const name = nameOf(deletion)
    const { peer } = deletion
    const parked = peer === undefined ? this.#parked() : (this.#parkedByPeer.get(peer) ?? [])
    const found = [...parked].filter(({ owner }) => nameOf(owner) === name && mayDelete(owner))
    for (const cursor of found) this.delete(cursor)
    this.#deletedAt.touch(name, this.#c.clock.monotonic())
    return found.length > 0
  }

  #parked(): IteratorObject<Cursor> {
    return this.#parkedByPeer.values().flatMap((cursors) => cursors.values())
  }

  #announceSoon(): void {
    if (this.#isStale) return
    this.#isStale = true
    this.#c.clock.endOfIteration(() => this.#announce())
  }

  /** Lists the first closed subscriptions that fit into one entry. */
  #announce(): void {
    this.#isStale = false
    let size = ITEM_OVERHEAD_BYTES
    const listed = [...this.#parked().take(MAX_CLOSED_SUBSCRIPTIONS)].flatMap((cursor) => {
      const { peer, agent, name, pattern, kind } = cursor.owner
      size += Buffer.byteLength(peer + agent + name + pattern) + ITEM_OVERHEAD_BYTES
      const item = [peer, agent, name, pattern, kind === 'replicated', Math.floor(this.#idleFor(cursor))]
      return size <= MAX_VALUE_BYTES ? [item] : []
    })
    if (this.#isStopped || (listed.length === 0 && !this.#isAnnouncing)) return
    try {
      if (listed.length > 0) this.#c.membership.set(CLOSED_KEY, listed)
      else this.#c.membership.delete(CLOSED_KEY)
      this.#isAnnouncing = listed.length > 0
    } catch (error) {
      // This node's entries are at their limit, and the other nodes announce the same subscriptions.
      if (!(error instanceof MeshError)) throw error
    }
  }

  opened(cursor: Cursor): void {
    const key = keyOf(cursor.owner)
    this.#unpark(cursor)
    const isNew = !this.#byKey.has(key)
    this.#byKey.set(key, (this.#byKey.get(key) ?? new Set()).add(cursor))
    this.changed(cursor, isNew)
    this.#timer ??= this.#watch()
  }

  /** Parks the cursor, unless another process has the position open. */
  closed(cursor: Cursor): void {
    const { peer } = cursor.owner
    if (this.#byKey.get(keyOf(cursor.owner))!.size > 1) {
      this.delete(cursor)
      return
    }
    const parked = this.#parkedByPeer.get(peer) ?? new Set()
    this.#parkedByPeer.set(peer, parked.add(cursor))
    this.#announceSoon()
    if (parked.size > MAX_PARKED_PER_PEER) this.delete(parked.values().next().value!)
  }

  delete(cursor: Cursor): void {
    const key = keyOf(cursor.owner)
    const cursors = this.#byKey.get(key)
    if (cursors?.delete(cursor) && cursors.size === 0) this.#byKey.delete(key)
    this.#unpark(cursor)
    this.changed(cursor)
    this.#c.remove(cursor)
  }

  #unpark(cursor: Cursor): void {
    const { peer } = cursor.owner
    const parked = this.#parkedByPeer.get(peer)
    if (!parked?.delete(cursor)) return
    if (parked.size === 0) this.#parkedByPeer.delete(peer)
    this.#announceSoon()
  }

  changed({ owner }: Cursor, isNew = false): void {
    const records = this.#c.records()
    if (records === undefined) return
    const key = keyOf(owner)
    records.changed(key, () => this.#record(key), isNew)
  }

  #record(key: string): StoredCursor | undefined {
    const cursor = [...(this.#byKey.get(key) ?? [])].sort((a, b) => a.position - b.position)[0]
    if (cursor === undefined) return undefined
    const { owner } = cursor
    const position = Math.min(cursor.position, cursor.acknowledged)
    return { owner, position, patterns: [owner.pattern], idle: this.#idleFor(cursor) }
  }

  #idleFor({ state, hasBacklog, movedAt }: Cursor): number {
    return state === 'parked' || hasBacklog ? this.#c.clock.monotonic() - movedAt : 0
  }

  #all(): Cursor[] {
    return [...this.#byKey.values()].flatMap((cursors) => [...cursors])
  }

  /** Stores every cursor, or only those whose retention is running. */
  save(which: 'all' | 'idle'): void {
    for (const cursor of this.#all()) if (which === 'all' || this.#idleFor(cursor) > 0) this.changed(cursor, true)
  }

  #watch(): Timer {
    const { clock, retention, stuck } = this.#c
    return clock.after(Math.min(retention / 16, MAX_CHECK_INTERVAL_MS), () => {
      for (const cursor of this.#all()) {
        if (this.#idleFor(cursor) < retention) continue
        if (cursor.state === 'parked') this.delete(cursor)
        else stuck(cursor)
      }
      this.save('idle')
      // A node that starts later must not restart the retention period.
      if (this.#isAnnouncing) this.#announceSoon()
      this.#timer = this.#byKey.size > 0 ? this.#watch() : undefined
    })
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.save('idle')
  }
}
