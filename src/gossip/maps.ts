/** Manages the node's open gossip maps and replicates their changes. */

import { unpack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import { decodeChanges, encodeChanges } from '../../protocols/gossip/map-codec.ts'
import type { MapChange, MapMessage } from '../../protocols/gossip/messages.ts'
import type { Timer } from '../base/ports.ts'
import type { Link } from '../links/types.ts'
import { elementOf } from './collections.ts'
import { HolderInquiries } from './holder-inquiries.ts'
import { directoryKeyOf, HolderSearch } from './holder-search.ts'
import type { ReceivedRumour } from './listeners.ts'
import { MapDeliveries } from './map-deliveries.ts'
import { MapHolders } from './map-holders.ts'
import { storedMaps, storedSummary } from './map-store.ts'
import { MapSync } from './map-sync.ts'
import { randomIncarnation } from './outbox.ts'
import type { GossipSender } from './sender.ts'
import { mapName, SharedMap } from './shared-map.ts'
import type { GossipComponents, MapKind } from './types.ts'

export interface MapsComponents extends GossipComponents {
  sender: GossipSender
  /** Broadcasts changes as a rumour. */
  spread(map: string, changes: Uint8Array, ttl: number, fanout: number): Promise<void>
  refused(peer: string): void
  /** Whether the node has joined, no node is reconnecting, and every member is one that `isGone` names. */
  isWholeMesh(isGone?: (peer: string) => boolean): boolean
  /** Called when a map opens, so that the node starts receiving rumours. */
  opened(): void
}

/** Each open or stored map takes one entry in the membership view. */
const MAX_MAPS = 1_000
/** TTL and fanout of change rumours. After they expire, map anti-entropy repairs any loss. */
const CHANGES_TTL_MS = 10_000
const CHANGES_FANOUT = 3
/** The maximum size of the changes in one rumour. */
const CHANGES_BYTES = 48 * 1_024

/**
 * The table of replicas in memory. It holds the open maps, the closed ones that are still being handed over, and the
 * stored ones that a peer has asked for or may lack. Changes spread as rumours, and each replica has a `MapSync` for the rest.
 */
export class Maps {
  readonly inquiries: HolderInquiries
  readonly #c: MapsComponents
  readonly #holders: MapHolders
  readonly #deliveries: MapDeliveries
  readonly #replicas = new Map<string, MapSync>()
  /** The maps that were on disk at the start, or when they last left memory. */
  readonly #stored = new Set<string>()
  /** Maps to flush at the end of the event-loop iteration. */
  readonly #changed = new Set<SharedMap>()
  #flushing: Promise<void> = Promise.resolve()
  #round: Timer | undefined
  /** The writes that were lost when their maps were closed. */
  #lost = 0
  #isDraining = false
  #isStopped = false
  readonly #admits = (peer: string, id: string): boolean => this.#c.admits(peer, mapName(id))

  constructor(components: MapsComponents) {
    this.#c = components
    const admits = this.#admits
    this.#holders = new MapHolders({ ...components, admits })
    const holds = (id: string): boolean => this.#replicas.has(id) || this.#stored.has(id)
    this.inquiries = new HolderInquiries({ ...components, admits, holders: this.#holders, holds })
    const deliver = async (id: string): Promise<void> => (this.#isDraining ? undefined : this.#addStored(id)?.close())
    this.#deliveries = new MapDeliveries({ ...components, holders: this.#holders, deliver })
    components.membership.subscribe((event) => {
      if (event.kind !== 'entry' || event.entry.value !== 'leaving' || !event.entry.key.startsWith(ENTRY_PREFIX)) return
      // The peer has had the broadcasts up to now.
      this.#replicas.get(event.entry.key.slice(ENTRY_PREFIX.length))?.map.markSeen()
    })
  }

  get size(): number {
    return this.#replicas.size
  }

  /** Announces the stored maps, so that no peer takes one for new before this node's program has opened it. */
  start(): void {
    for (const id of storedMaps(this.#c.store())) this.#stored.add(id)
    for (const id of this.#stored.values().take(MAX_MAPS)) {
      this.#announceStored(id, undefined)
      void storedSummary(this.#c.store(), id).then((summary) => {
        // A replica that has been loaded meanwhile makes its own announcements.
        if (!this.#isStopped && !this.#replicas.get(id)?.map.isLoaded) this.#c.copies.holdAt(ENTRY_PREFIX + id, summary)
      })
    }
  }

  /**
   * Returns the existing replica if the map is open. A map is durable by default if the node has a disk. Throws
   * `ERR_STOPPED`, `ERR_NO_DATA_DIR`, `ERR_LIMIT` or `ERR_CONFIG`.
   */
  open(id: string, durable?: boolean): SharedMap {
    if (this.#isStopped) throw new MeshError('ERR_STOPPED', 'Gossip has stopped.')
    const known = this.#replicas.get(id)
    if (known?.map.isOpen) {
      if (known.map.durable || !durable) return known.map
      throw new MeshError('ERR_CONFIG', `Map "${mapName(id)}" is already open without "durable". Close it first.`, {
        details: { key: 'durable' }
      })
    }
    const store = this.#c.store()
    if (durable && !store.durable)
      throw new MeshError('ERR_NO_DATA_DIR', `Map "${mapName(id)}" is durable, so the node needs a dataDir.`)
    if (known === undefined) this.#checkCount()
    if ((durable ?? store.durable) && !known?.map.durable && !this.#stored.has(id)) this.#checkStoredCount(id)
    // A map that is opened in memory must not write to the stored copy that a peer has had loaded.
    const sync = known === undefined || (durable === false && known.map.durable) ? this.#add(id) : known
    if (durable ?? store.durable) sync.map.persist(store)
    // No peer can fetch a stored copy while the map is open in memory.
    else this.#c.copies.release(ENTRY_PREFIX + id)
    sync.map.isTransient = durable === false
    sync.open(sync.map.isStored || (sync.map.durable && this.#stored.has(id)))
    this.#c.opened()
    return sync.map
  }

  #checkCount(): void {
    if (this.#replicas.size < MAX_MAPS) return
    const open = [...this.#replicas.values()].filter(({ map }) => map.isOpen).length
    if (open >= MAX_MAPS)
      throw new MeshError('ERR_LIMIT', `A node can have at most ${MAX_MAPS} open maps. Close one first.`)
    if (this.#replicas.size - open >= 2 * MAX_MAPS)
      throw new MeshError(
        'ERR_LIMIT',
        `${2 * MAX_MAPS} closed maps still await a replica. Await flush() before close().`
      )
  }

  #checkStoredCount(id: string): void {
    if (this.#stored.size + this.#replicas.size < MAX_MAPS) return
    const added = [...this.#replicas.values()].filter(({ map }) => map.durable && !this.#stored.has(map.id))
    if (this.#stored.size + added.length < MAX_MAPS) return
    const problem = `Cannot store map "${mapName(id)}", because a node stores at most ${MAX_MAPS} maps.`
    throw new MeshError('ERR_LIMIT', `${problem} Pass \`durable: false\`, or put the keys into an existing map.`)
  }

  /** Returns undefined if the map is not stored, or is already in memory. */
  #addStored(id: string): MapSync | undefined {
    if (!this.#stored.has(id) || this.#replicas.has(id) || this.#isStopped) return undefined
    const sync = this.#add(id)
    sync.map.persist(this.#c.store())
    return sync
  }

  #add(id: string): MapSync {
    const { host, clock, rng, skew } = this.#c
    const map = new SharedMap(id, {
      peer: host.peer,
      skew,
      newIncarnation: () => randomIncarnation(rng),
      now: () => clock.now(),
      random: () => rng.random(),
      changed: (map) => this.#change(map),
      ready: () => sync.ready,
      flush: () => sync.flush(),
      closed: () => void sync.close()
    })
    const sync: MapSync = new MapSync(map, {
      ...this.#c,
      holders: this.#holders,
      search: new HolderSearch(id, {
        ...this.#c,
        admits: this.#admits,
        holders: this.#holders,
        inquiries: this.inquiries,
        awaitsCopy: () => sync.awaitsCopy
      }),
      isDraining: () => this.#isDraining,
      broadcasted: () => this.#flushing,
      released: () => this.#release(sync)
    })
    this.#replicas.get(id)?.stop()
    this.#replicas.set(id, sync)
    this.#c.directory.provide(directoryKeyOf(id))
    this.#scheduleRound()
    return sync
  }

  /** Applies changes from a rumour. It may contain only its origin's own writes. */
  applyRumour(id: string, { origin, hops, bytes }: ReceivedRumour): void {
    const map = this.#replicas.get(id)?.map
    // The fetch that follows the load brings these changes.
    if (map === undefined || !map.isLoaded || hops === 0) return
    try {
      const changes = decodeChanges(bytes)
      checkReadable(id, changes)
      const isOwn = changes.every(({ cell }) => cell === undefined || cell.writer.startsWith(`${origin}/`))
      if (isOwn) map.merge(changes)
      else this.#c.refused(origin)
    } catch {
      this.#c.refused(origin)
    }
  }

  /** Throws `ERR_MALFORMED`. */
  receive(from: string, message: MapMessage, link: Link): void {
    const id = message.map
    if (message.kind === 'map-changes') checkReadable(id, message.changes)
    if (!this.#admits(from, id)) return
    if (message.kind === 'map-digest' || message.kind === 'map-compare') this.#addStored(id)
    this.#replicas.get(id)?.receive(from, message, link)
  }

  /** Resolves once local writes are broadcast and durable maps are on disk. Rejects with `ERR_STORAGE`. */
  async flushed(): Promise<void> {
    await this.#flushing
    await Promise.all(Array.from(this.#replicas.values(), ({ map }) => map.save()))
  }

  /** Resolves once each map is stored or handed over, or that has failed. Never rejects. */
  async drained(): Promise<void> {
    this.#isDraining = true
    this.#holders.freeze()
    await Promise.allSettled(Array.from(this.#replicas.values(), (sync) => sync.handOver()))
  }

  /** The number of writes that a stop would lose now. */
  get abandoned(): number {
    return this.#replicas.values().reduce((sum, { abandoned }) => sum + abandoned, this.#lost)
  }

  stop(): void {
    this.#isStopped = true
    this.#round?.cancel()
    this.#deliveries.stop()
    for (const sync of this.#replicas.values()) sync.stop()
    this.#replicas.clear()
  }

  #change(map: SharedMap): void {
    if (this.#changed.size === 0) {
      this.#flushing = new Promise<void>((resolve) => this.#c.clock.endOfIteration(resolve)).then(() => this.#flush())
    }
    this.#changed.add(map)
  }

  async #flush(): Promise<void> {
    const maps = [...this.#changed]
    this.#changed.clear()
    await Promise.all(
      maps.flatMap((map) => {
        const sent = [...this.#broadcast(map)]
        // Each round saves the remote changes, and retries a failed write.
        if (sent.length > 0) map.save().catch(() => {})
        return sent
      })
    )
  }

  *#broadcast(map: SharedMap): Generator<Promise<void>> {
    const unsent = map.takeUnsent()
    for (let from = 0; from < unsent.length; ) {
      let to = from + 1
      for (let bytes = sizeOf(unsent[from]!); to < unsent.length; to++) {
        bytes += sizeOf(unsent[to]!)
        if (bytes > CHANGES_BYTES) break
      }
      const changes = encodeChanges(unsent.slice(from, to))
      // Anti-entropy makes up for a failed broadcast.
      yield this.#c.spread(map.id, changes, CHANGES_TTL_MS, CHANGES_FANOUT).catch(() => {})
      from = to
    }
  }

  #scheduleRound(): void {
    if (this.#round !== undefined) return
    const { clock, rng, options } = this.#c
    this.#round = clock.after(options.interval * (1 - 0.2 * rng.random()), () => {
      this.#round = undefined
      for (const sync of this.#replicas.values()) sync.round()
      if (this.#replicas.size > 0) this.#scheduleRound()
    })
  }

  #release({ map: { id, isStored }, abandoned, taker }: MapSync): void {
    this.#lost += abandoned
    this.#replicas.delete(id)
    if (isStored) this.#stored.add(id)
    if (this.#stored.has(id)) this.#announceStored(id, isStored ? taker : undefined)
    else {
      this.#c.membership.delete(ENTRY_PREFIX + id)
      this.#c.directory.withdraw(directoryKeyOf(id))
      this.#c.copies.release(ENTRY_PREFIX + id)
    }
  }

  #announceStored(id: string, taker: string | undefined): void {
    this.#c.membership.set(ENTRY_PREFIX + id, 'stored')
    for (const kind of ['map', 'stored-map'] as const) this.#c.directory.provide(directoryKeyOf(id, kind))
    this.#deliveries.released(id, taker)
  }
}

function sizeOf({ key, cell, over }: MapChange): number {
  return key.length + (cell?.value.length ?? 0) + 100 * over.length
}

const SET: MapKind = 'observed-remove-set'

/**
 * Validates incoming map changes. Throws `ERR_MALFORMED` for an undecodable value or set element, which would otherwise
 * spread to every replica and make reads throw.
 */
function checkReadable(map: string, changes: readonly MapChange[]): void {
  const isSet = map.startsWith(`${SET}/`)
  for (const { key, cell } of changes) {
    if (cell === undefined) continue
    if (isSet) elementOf(key)
    else unpack(cell.value)
  }
}
