/** The local replica of one gossip map. */

import { MeshError } from '../../protocols/errors.ts'
import { MAX_KEYS, MAX_MAP_BYTES } from '../../protocols/gossip/constants.ts'
import type { Cell, Dot, MapChange } from '../../protocols/gossip/messages.ts'
import type { CopySummary } from '../../protocols/overlay/messages.ts'
import type { Random } from '../base/core/machine.ts'
import type { Store } from '../storage/types.ts'
import { EarlyWrites } from './core/early-writes.ts'
import { MapReplica, type ReplicaEffect, type ReplicaInput } from './core/map-replica.ts'
import { ObservedRemoveMap } from './core/observed-remove-map.ts'
import { MapStore } from './map-store.ts'
import { MapWatcher, type View } from './map-watcher.ts'

export interface SharedMapComponents {
  peer: string
  /** Tolerated clock skew in ms. */
  skew: number
  newIncarnation(): number
  /** Wall-clock time in ms. */
  now(): number
  random: Random
  /** Schedules a broadcast and a save for the end of the event-loop iteration. */
  changed(map: SharedMap): void
  ready(): Promise<void>
  flush(): Promise<void>
  closed(): void
}

/** The time from opening a map to closing it. */
export interface Opening {
  isOpen: boolean
}

/** A state that is on disk, and the replica's version at that time. */
export interface SavedCopy {
  readonly summary: CopySummary
  readonly version: number
}

/** The combined local changes to a key. A dot is removed only once, so `over` has no duplicates. */
interface UnsentChange extends MapChange {
  cell: Cell | undefined
  readonly over: Dot[]
}

/** The local writes up to a version of the replica: their number, and the wall-clock time of the last. */
interface Progress {
  version: number
  writes: number
  time: number
}

/** Confirmations arrive within a few messages. One that is older than this many leaves the count too high. */
const MAX_OFFERED = 64
/** A peer that is forgotten counts as having nothing, which matters only if no peer takes the map over. */
const MAX_SEEN_BY = 16

/** Holds the CRDT state, its watchers, and the local writes that await broadcast, storage or confirmation. */
export class SharedMap {
  readonly id: string
  readonly state: ObservedRemoveMap
  readonly replica: MapReplica
  opening: Opening = { isOpen: false }
  /** Whether the program has passed `durable: false`, and so accepts that the map ends with its last replica. */
  isTransient = false
  /** Undefined until `save` has stored something. */
  saved: SavedCopy | undefined
  readonly #c: SharedMapComponents
  readonly #early: EarlyWrites
  readonly #watches = new Set<Pick<MapWatcher<unknown>, 'push' | 'close' | 'fail'>>()
  #store: MapStore | undefined
  #loading: Promise<void> | undefined
  /** The current writer ID, the number of writes made with it, and the era of the causal context when it was chosen. */
  #writer = ''
  #written = 0
  #era = -1
  /** Local changes that have not been broadcast. */
  readonly #unsent = new Map<string, UnsentChange>()
  /** All local writes, those that peers were asked to confirm, and those that a peer has confirmed. */
  readonly #made: Progress = { version: 0, writes: 0, time: 0 }
  readonly #offered: Progress[] = []
  #shared: Progress
  /** The number of local writes that some peer has had, whether or not it has confirmed them. */
  #shown = 0
  /** The wall-clock time at which each of the latest peers had the whole state, oldest first. */
  readonly #seenBy = new Map<string, number>()

  constructor(id: string, components: SharedMapComponents) {
    this.id = id
    this.#c = components
    this.#shared = { version: 0, writes: 0, time: Math.max(0, Math.floor(components.now()) - 1) }
    this.state = new ObservedRemoveMap((key, cell, before) => {
      this.#store?.touch(key)
      if (cell !== before) for (const watch of this.#watches) watch.push(key, cell)
    })
    this.replica = new MapReplica(id, this.state, components.random, (cell) => this.#rescue(cell))
    this.#early = new EarlyWrites(this.state)
  }

  get name(): string {
    return mapName(this.id)
  }

  get isOpen(): boolean {
    return this.opening.isOpen
  }

  get ready(): Promise<void> {
    return this.#c.ready()
  }

  flush(): Promise<void> {
    return this.#c.flush()
  }

  // ---- reads and writes --------------------------------------------------------------------------------------------

  /** Throws `ERR_LIMIT` if the replica lacks writes of its peers because they did not fit. */
  read(): ObservedRemoveMap {
    if (this.state.isOverfull) throw this.overfull()
    return this.state
  }

  /** Reads a key whose value the caller may then replace. */
  lookUp(key: string): Cell | undefined {
    const cell = this.read().get(key)
    if (cell === undefined && !this.replica.isReady) this.#early.missed(key)
    return cell
  }

  overfull(): MeshError {
    const limit = `${MAX_KEYS} keys or ${MAX_MAP_BYTES} bytes`
    return new MeshError('ERR_LIMIT', `Concurrent writes have put map "${this.name}" far over ${limit}. Delete keys.`)
  }

  /** Deletes if `value` is undefined, returning false if the key was absent. Throws `ERR_STOPPED`, `ERR_CONFLICT` or `ERR_LIMIT`. */
  write(key: string, value: Uint8Array | undefined, opening: Opening = this.opening): boolean {
    if (!opening.isOpen) throw new MeshError('ERR_STOPPED', `Map "${this.name}" is closed.`)
    const time = Math.floor(this.#c.now())
    const { isReady } = this.replica
    if (value !== undefined && !isReady) this.#early.writing(key)
    if (value !== undefined) this.#checkCapacity(key, value)
    else if (!isReady) this.#early.deleting(key, time)
    const change = this.#apply(key, value, time)
    if (!isReady && change?.cell !== undefined) this.#early.wrote(change.cell)
    return change !== undefined
  }

  #apply(key: string, value: Uint8Array | undefined, time: number, replaced?: readonly Cell[]): MapChange | undefined {
    this.#checkWriterId()
    const change = this.state.write(this.#writer, key, value, time, replaced)
    if (change === undefined) return undefined
    this.#written = this.state.context.lastOf(this.#writer)
    this.#noteChange()
    const made = this.#made
    made.version = this.replica.version
    made.writes++
    made.time = Math.max(made.time, time)
    const unsent = this.#unsent.get(key)
    if (unsent === undefined) this.#unsent.set(key, { ...change, over: [...change.over] })
    else {
      // A removal of other cells leaves the unsent one live.
      if (replaced === undefined || value !== undefined) unsent.cell = change.cell
      unsent.over.push(...change.over)
    }
    this.#c.changed(this)
    return change
  }

  /**
   * Takes a new writer ID before the floor can reach this one, or if a peer has invented writes under it. Replicas would
   * ignore the real writes as duplicates.
   */
  #checkWriterId(): void {
    const { context } = this.state
    if (context.era === this.#era && context.lastOf(this.#writer) === this.#written) return
    // The clock orders the writers that know nothing of each other.
    const generation = Math.max(context.nextGeneration, Math.floor(this.#c.now()))
    this.#writer = `${this.#c.peer}/${this.#c.newIncarnation()}/${generation}`
    this.#written = 0
    this.#era = context.era
  }

  #checkCapacity(key: string, value: Uint8Array): void {
    const { size, bytes, hasCapacity } = this.state
    const before = this.state.get(key)
    const more = value.length - (before?.value.length ?? -key.length)
    if (hasCapacity && (before !== undefined || size < MAX_KEYS) && bytes + more <= MAX_MAP_BYTES) return
    const text = `${size} of ${MAX_KEYS} keys and ${bytes} of ${MAX_MAP_BYTES} bytes`
    throw new MeshError('ERR_LIMIT', `Map "${this.name}" is full: it has ${text}.`)
  }

  /** Repeats a write of this node that no peer has had, under an ID above the floor. It keeps its time. */
  #rescue(cell: Cell): void {
    if (this.#isUnshared(cell)) this.#repeat(cell)
  }

  #isUnshared({ writer, time }: Cell): boolean {
    return time > this.#shared.time && writer.startsWith(`${this.#c.peer}/`)
  }

  #repeat(cell: Cell): void {
    const change = this.#apply(cell.key, cell.value, cell.time, [cell])!
    if (!this.replica.isReady) this.#early.wrote(change.cell!)
  }

  #remove(cellsByKey: readonly (readonly Cell[])[]): void {
    for (const cells of cellsByKey) this.#apply(cells[0]!.key, undefined, 0, cells)
  }

  watch<T>(view: View<T>, signal?: AbortSignal, opening: Opening = this.opening): MapWatcher<T> {
    const abort = (): void => watch.close()
    const watch = new MapWatcher(view, () => {
      this.#watches.delete(watch)
      signal?.removeEventListener('abort', abort)
    })
    if (!opening.isOpen || signal?.aborted) watch.close()
    else if (this.state.isOverfull) watch.fail(this.overfull())
    else {
      this.#watches.add(watch)
      signal?.addEventListener('abort', abort, { once: true })
    }
    return watch
  }

  open(): void {
    this.opening = { isOpen: true }
    this.replica.isReady = false
  }

  /** Call once the replica has the map's contents. */
  becomeReady(): void {
    this.replica.isReady = true
    this.#remove(this.#early.fetched(this.#c.now() + this.#c.skew))
  }

  close(opening: Opening = this.opening): void {
    if (!opening.isOpen) return
    opening.isOpen = false
    for (const watch of this.#watches) watch.close()
    this.#c.closed()
  }

  // ---- replication -------------------------------------------------------------------------------------------------

  /** The version of the last local write. */
  get writtenVersion(): number {
    return this.#made.version
  }

  /** The number of local writes that no peer has confirmed. */
  get unconfirmed(): number {
    return this.#made.writes - this.#shared.writes + this.#early.deletions
  }

  /** The number of local writes that would end with this process. */
  get unsafe(): number {
    return this.#store?.isWorking ? this.#early.deletions : this.unconfirmed
  }

  /** The number of unsafe writes that no other node has ever had. */
  get unseen(): number {
    return Math.min(this.unsafe, this.#made.writes - this.#shown + this.#early.deletions)
  }

  /** Records that a peer has had the writes so far. A replica that ends confirms nothing. */
  markSeen(): void {
    this.#shown = this.#made.writes
  }

  /** The latest wall-clock time at which one of these peers is known to have had the whole state, or 0. */
  lastSeenBy(holders: readonly { peer: string }[]): number {
    return holders.reduce((latest, { peer }) => Math.max(latest, this.#seenBy.get(peer) ?? 0), 0)
  }

  #noteSeenBy(peer: string): void {
    this.#seenBy.delete(peer)
    this.#seenBy.set(peer, this.#c.now())
    if (this.#seenBy.size > MAX_SEEN_BY) this.#seenBy.delete(this.#seenBy.keys().next().value!)
  }

  /** Returns the local changes since the previous call. */
  takeUnsent(): MapChange[] {
    const changes = [...this.#unsent.values()]
    this.#unsent.clear()
    return changes
  }

  merge(changes: readonly MapChange[]): void {
    const before = this.state.context.changes
    for (const change of changes) this.state.join(change)
    // A replica that is not ready may be hearing an old rumour, and learns the time from its sources.
    if (this.replica.isReady && this.state.context.changes > before) this.#noteChange()
    this.#checkOverfull()
  }

  #noteChange(time: number = Number.POSITIVE_INFINITY): void {
    this.replica.changedAt = Math.max(this.replica.changedAt, Math.min(time, Math.floor(this.#c.now())))
  }

  /** The number of writes after a wall-clock time that are still live. It is at least 1 if anything has changed since. */
  writesSince(time: number): number {
    if (this.replica.changedAt <= time) return 0
    return Math.max(1, [...this.state.cells()].filter((cell) => cell.time > time).length)
  }

  handle(input: ReplicaInput): ReplicaEffect[] {
    const effects: ReplicaEffect[] = []
    if (input.kind === 'receive' && input.message.kind === 'map-census') this.#noteChange(input.message.changedAt)
    this.replica.handle(input, 0, effects)
    if (input.kind === 'receive') {
      const { from, message } = input
      const isEqual = message.kind === 'map-compare' && message.sum === this.state.sum
      const isConfirmed = message.kind === 'map-confirm' && message.version === this.replica.version
      if (isEqual || isConfirmed || effects.some(isWholeAnswer)) {
        this.markSeen()
        this.#noteSeenBy(from)
      }
    }
    const offered = this.#offered
    if (this.#made.writes > (offered.at(-1) ?? this.#shared).writes) offered.push({ ...this.#made })
    if (offered.length > MAX_OFFERED) offered.shift()
    while (offered.length > 0 && offered[0]!.version <= this.replica.confirmed) this.#shared = offered.shift()!
    this.#checkOverfull()
    return effects
  }

  #checkOverfull(): void {
    if (this.state.isOverfull) for (const watch of this.#watches) watch.fail(this.overfull())
  }

  // ---- storage -----------------------------------------------------------------------------------------------------

  get durable(): boolean {
    return this.#store !== undefined
  }

  get isLoaded(): boolean {
    return this.#store?.isLoaded ?? true
  }

  /** Whether the disk has anything of the map. */
  get isStored(): boolean {
    return this.durable && this.state.context.changes > 0
  }

  persist(store: Store): void {
    this.#store ??= new MapStore(store, this.id, this.state)
  }

  /** Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. The next call then tries again. */
  async load(): Promise<void> {
    if (this.isLoaded) return
    this.#loading ??= this.#load().finally(() => {
      this.#loading = undefined
    })
    await this.#loading
  }

  async #load(): Promise<void> {
    const time = (await this.#store!.load()) ?? this.#shared.time
    this.#shared.time = time
    // The stored writes that no peer has had count as one, so that the next confirmation covers them.
    const unshared = this.state.cells().filter((cell) => this.#isUnshared(cell))
    const latest = unshared.reduce((latest, cell) => Math.max(latest, cell.time), time)
    this.#made.time = Math.max(this.#made.time, latest)
    if (latest > time) Object.assign(this.#made, { version: this.replica.version, writes: this.#made.writes + 1 })
    this.#remove(this.#early.loaded())
    for (const cell of this.#early.cells()) if (this.state.context.isBelowFloor(cell.writer)) this.#repeat(cell)
  }

  /** Resolves once a durable map is on disk. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  async save(): Promise<void> {
    if (!this.isLoaded || this.#loading !== undefined) await (this.#loading ?? this.load())
    if (!this.isStored) return
    const saving = this.#store!.save(this.#shared.time)
    const copy = { summary: this.#store!.summary, version: this.replica.version }
    await saving
    if (copy.version > (this.saved?.version ?? 0)) this.saved = copy
  }
}

function isWholeAnswer(effect: ReplicaEffect): boolean {
  return effect.kind === 'send' && effect.message.kind === 'map-census' && effect.message.extent === 'whole'
}

/** Strips the kind prefix from a map's ID. */
export function mapName(id: string): string {
  return id.slice(id.indexOf('/') + 1)
}
