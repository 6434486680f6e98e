/** The local replica of one gossip map. */

import { MeshError } from '../../protocols/errors.ts'
import { MAX_KEYS, MAX_MAP_BYTES, MAX_WRITERS } from '../../protocols/gossip/constants.ts'
import type { Cell, Dot, MapChange, MapMessage } from '../../protocols/gossip/messages.ts'
import type { Random } from '../base/core/machine.ts'
import type { Store } from '../storage/types.ts'
import { MapReplica, type ReplicaEffect, type ReplicaInput } from './core/map-replica.ts'
import { ObservedRemoveMap } from './core/observed-remove-map.ts'
import { MapStore } from './map-store.ts'
import { MapWatcher, type View } from './map-watcher.ts'

export interface SharedMapComponents {
  /** Returns an unused writer ID of the form `<peer ID>/<random number>`. */
  newWriter(): string
  /** Wall-clock time in ms. */
  now(): number
  random: Random
  /** Defined for a durable map. */
  store: Store | undefined
  /** Schedules a broadcast and a save for the end of the event-loop iteration. */
  changed(map: SharedMap): void
  closed(map: SharedMap): void
}

/** The combined local changes to a key. A dot is removed only once, so `over` has no duplicates. */
interface UnsentChange extends MapChange {
  cell: Cell | undefined
  readonly over: Dot[]
}

/** Holds the CRDT state, its watchers, and the changes that await broadcast or storage. */
export class SharedMap {
  readonly id: string
  readonly state: ObservedRemoveMap
  ready: Promise<void> = Promise.resolve()
  /** Called for each anti-entropy message. `caughtUp` means that this replica has all of the peer's state. */
  onHeard: (peer: string, caughtUp: boolean) => void = () => {}
  readonly durable: boolean
  readonly #c: SharedMapComponents
  readonly #replica: MapReplica
  readonly #store: MapStore | undefined
  readonly #watches = new Set<Pick<MapWatcher<unknown>, 'push' | 'close'>>()
  /** The current writer ID and the number of writes made with it. */
  #writer: string
  #written = 0
  /** Local changes that have not been broadcast. */
  readonly #unsent = new Map<string, UnsentChange>()
  #closed = false

  constructor(id: string, components: SharedMapComponents) {
    this.id = id
    this.#c = components
    this.#writer = components.newWriter()
    this.state = new ObservedRemoveMap((key, cell, before) => {
      this.#store?.touch(key)
      if (cell !== before) for (const watch of this.#watches) watch.push(key, cell)
      components.changed(this)
    })
    this.#replica = new MapReplica(id, this.state, components.random)
    this.durable = components.store !== undefined
    if (components.store !== undefined) this.#store = new MapStore(components.store, id, this.state)
  }

  get closed(): boolean {
    return this.#closed
  }

  /** Deletes if `value` is undefined, returning false if the key was absent. Throws `ERR_STOPPED` or `ERR_LIMIT`. */
  write(key: string, value: Uint8Array | undefined): boolean {
    if (this.#closed) throw new MeshError('ERR_STOPPED', `Map "${this.id}" is closed.`)
    this.#checkWriterId()
    if (value !== undefined) this.#checkCapacity(key, value)
    const change = this.state.write(this.#writer, key, value, this.#c.now())
    if (change === undefined) return false
    this.#written = this.state.lastOf(this.#writer)
    const unsent = this.#unsent.get(key)
    if (unsent === undefined) this.#unsent.set(key, { ...change, over: [...change.over] })
    else {
      unsent.cell = change.cell
      unsent.over.push(...change.over)
    }
    return true
  }

  /**
   * Switches to a new writer ID if a peer has invented writes under this one. Replicas would ignore the real writes as
   * duplicates.
   */
  #checkWriterId(): void {
    if (this.state.lastOf(this.#writer) === this.#written) return
    this.#writer = this.#c.newWriter()
    this.#written = 0
  }

  #checkCapacity(key: string, value: Uint8Array): void {
    const { size, bytes } = this.state
    const before = this.state.get(key)
    const more = value.length - (before?.value.length ?? -key.length)
    const hasCapacity = (before !== undefined || size < MAX_KEYS) && bytes + more <= MAX_MAP_BYTES
    if (hasCapacity && this.state.hasCapacityFor(this.#writer)) return
    const text = `${size} of ${MAX_KEYS} keys, ${bytes} of ${MAX_MAP_BYTES} bytes, and a limit of ${MAX_WRITERS} writers`
    throw new MeshError('ERR_LIMIT', `Map "${this.id}" is full: it has ${text}.`)
  }

  /** Returns the local changes since the previous call. */
  takeUnsent(): MapChange[] {
    const changes = [...this.#unsent.values()]
    this.#unsent.clear()
    return changes
  }

  merge(changes: readonly MapChange[]): void {
    for (const change of changes) this.state.join(change)
  }

  receive(from: string, message: MapMessage): ReplicaEffect[] {
    const effects = this.handle({ kind: 'receive', from, message })
    this.onHeard(
      from,
      effects.some(({ kind }) => kind === 'caught-up')
    )
    return effects
  }

  handle(input: ReplicaInput): ReplicaEffect[] {
    const effects: ReplicaEffect[] = []
    this.#replica.handle(input, 0, effects)
    return effects
  }

  watch<T>(view: View<T>, signal?: AbortSignal): MapWatcher<T> {
    const abort = (): void => watch.close()
    const watch = new MapWatcher(view, () => {
      this.#watches.delete(watch)
      signal?.removeEventListener('abort', abort)
    })
    if (this.#closed || signal?.aborted) watch.close()
    else {
      this.#watches.add(watch)
      signal?.addEventListener('abort', abort, { once: true })
    }
    return watch
  }

  async load(): Promise<void> {
    await this.#store?.load()
  }

  /** With `now`, resolves once a durable map is on disk. */
  async save(now: boolean): Promise<void> {
    await this.#store?.save(now)
  }

  /** Writes the changes that the disk has refused, if there are any. */
  retrySave(): void {
    if (this.#store?.failed) this.#store.save(true).catch(() => {})
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    // Save now, in case the map is reopened in this event-loop iteration.
    this.#store?.save(false).catch(() => {})
    for (const watch of this.#watches) watch.close()
    this.#c.closed(this)
  }
}
