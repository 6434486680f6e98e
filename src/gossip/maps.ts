/** Manages the node's open gossip maps and replicates their changes. */

import { unpack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import { decodeChanges, encodeChanges } from '../../protocols/gossip/map-codec.ts'
import type { MapChange, MapMessage } from '../../protocols/gossip/messages.ts'
import type { Timer } from '../base/ports.ts'
import type { Link } from '../links/types.ts'
import { elementOf } from './collections.ts'
import type { ReceivedRumour } from './listeners.ts'
import { randomIncarnation } from './outbox.ts'
import { FETCH_TIMEOUT_MS, type GossipSender } from './sender.ts'
import { SharedMap } from './shared-map.ts'
import type { GossipComponents, MapKind } from './types.ts'

export interface MapsComponents extends GossipComponents {
  sender: GossipSender
  /** Broadcasts changes as a rumour. */
  spread(map: string, changes: Uint8Array, ttl: number, fanout: number): Promise<void>
  refused(peer: string): void
  /** Called when a map opens, so that the node starts receiving rumours. */
  opened(): void
}

/** Each open map takes one entry in the membership view. */
const MAX_MAPS = 1_000
/** TTL and fanout of change rumours. After they expire, map anti-entropy repairs any loss. */
const CHANGES_TTL_MS = 10_000
const CHANGES_FANOUT = 3
/** The maximum size of the changes in one rumour. */
const CHANGES_BYTES = 48 * 1_024

/** The fraction of rounds that may open a new connection, divided by the number of replicas among the neighbours. */
const DIAL_PROBABILITY = 0.1

/** Changes spread as rumours, and the nodes that have a map open also compare their replicas periodically. */
export class Maps {
  readonly #c: MapsComponents
  readonly #open = new Map<string, SharedMap>()
  readonly #stopped = new AbortController()
  /** Maps to flush at the end of the event-loop iteration. */
  readonly #changed = new Set<SharedMap>()
  #flushing: Promise<void> = Promise.resolve()
  #round: Timer | undefined

  constructor(components: MapsComponents) {
    this.#c = components
  }

  get size(): number {
    return this.#open.size
  }

  /**
   * Returns the existing replica if the map is open. Throws `ERR_STOPPED`, `ERR_NO_DATA_DIR`, `ERR_LIMIT` or
   * `ERR_CONFIG`.
   */
  open(id: string, durable: boolean = false): SharedMap {
    this.#stopped.signal.throwIfAborted()
    const known = this.#open.get(id)
    if (known !== undefined) {
      if (known.durable || !durable) return known
      throw new MeshError('ERR_CONFIG', `Map "${id}" is already open without "durable". Close it first.`, {
        details: { key: 'durable' }
      })
    }
    const { host, store, clock, rng } = this.#c
    if (durable && !store().durable)
      throw new MeshError('ERR_NO_DATA_DIR', `Map "${id}" is durable, so the node needs a dataDir.`)
    if (this.#open.size >= MAX_MAPS)
      throw new MeshError('ERR_LIMIT', `A node can have at most ${MAX_MAPS} open maps. Close one first.`)
    const map = new SharedMap(id, {
      newWriter: () => `${host.peer}/${randomIncarnation(rng)}`,
      now: () => clock.now(),
      random: () => rng.random(),
      store: durable ? store() : undefined,
      changed: (map) => this.#change(map),
      closed: (map) => this.#close(map)
    })
    this.#open.set(id, map)
    this.#c.opened()
    this.#compare()
    map.ready = this.#join(map)
    // Awaiting `ready` is optional.
    map.ready.catch(() => {})
    return map
  }

  /** Applies changes from a rumour. It may contain only its origin's own writes. */
  applyRumour(id: string, { origin, hops, bytes }: ReceivedRumour): void {
    const map = this.#open.get(id)
    if (map === undefined || hops === 0) return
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
    const map = this.#open.get(message.map)
    if (message.kind === 'map-changes') checkReadable(message.map, message.changes)
    if (map !== undefined && this.#admits(from, map)) this.#send(map.receive(from, message), link)
  }

  #admits(peer: string, { id }: SharedMap): boolean {
    return this.#c.admits(peer, mapName(id))
  }

  /** Resolves once local writes are broadcast and durable maps are on disk. Rejects with `ERR_STORAGE`. */
  async flushed(): Promise<void> {
    while (this.#changed.size > 0) await this.#flushing
    await this.#flushing
    await Promise.all(Array.from(this.#open.values(), (map) => map.save(true)))
  }

  /** Announces the stored maps. */
  start(): void {}

  /** Resolves once the maps are stored or handed over. Never rejects. */
  async drained(): Promise<void> {
    await this.flushed().catch(() => {})
  }

  /** The number of writes that a stop would lose now. */
  get abandoned(): number {
    return 0
  }

  stop(): void {
    this.#stopped.abort(new MeshError('ERR_STOPPED', 'Gossip has stopped.'))
    this.#round?.cancel()
    for (const map of [...this.#open.values()]) map.close()
  }

  #change(map: SharedMap): void {
    if (this.#changed.size === 0) {
      this.#flushing = new Promise<void>((resolve) => this.#c.clock.endOfIteration(resolve)).then(() => this.#flush())
      this.#flushing.catch(() => {})
    }
    this.#changed.add(map)
  }

  async #flush(): Promise<void> {
    const maps = [...this.#changed]
    this.#changed.clear()
    await Promise.all(
      maps.flatMap((map) => {
        const sent = [...this.#broadcast(map)]
        return [...sent, map.save(sent.length > 0)]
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

  async #join(map: SharedMap): Promise<void> {
    const { signal } = this.#stopped
    const { membership } = this.#c
    await map.load()
    await membership.whenJoined()
    signal.throwIfAborted()
    if (map.closed) return
    await membership.announced(membership.set(ENTRY_PREFIX + map.id, true), { signal })
    const tried = new Set<string>()
    for (;;) {
      const untried = this.#holders(map).filter((peer) => !tried.has(peer))
      // A round may have begun the same transfer during the announcement.
      const source = this.#c.sender.sourceOf(map.id)
      const holder = untried.find((peer) => peer === source) ?? untried[0]
      if (holder === undefined || map.closed || (await this.#fetch(map, holder))) return
      tried.add(holder)
    }
  }

  /** Resolves to false if the peer stops responding before the fetch completes. */
  async #fetch(map: SharedMap, holder: string): Promise<boolean> {
    const { clock, sender } = this.#c
    const source = (): string | undefined => sender.sourceOf(map.id)
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const startTimer = (): Timer =>
      clock.after(FETCH_TIMEOUT_MS, () => {
        if (source() === holder && !map.closed) timer = startTimer()
        else resolve(false)
      })
    let timer = startTimer()
    // Only messages from this peer extend the timeout.
    map.onHeard = (peer, caughtUp) => {
      if (peer !== holder) return
      timer.cancel()
      if (caughtUp) resolve(true)
      else timer = startTimer()
    }
    if (source() !== holder) {
      sender.abandon(map.id)
      this.#send(map.handle({ kind: 'fetch', of: holder }))
    }
    const caughtUp = await promise
    map.onHeard = () => {}
    this.#stopped.signal.throwIfAborted()
    return caughtUp
  }

  #holders(map: SharedMap): string[] {
    const key = ENTRY_PREFIX + map.id
    const members = [...this.#c.membership.members()].filter(({ entries }) => entries.has(key))
    const peers = members.map(({ record }) => record.peer).filter((peer) => this.#admits(peer, map))
    // Connected peers answer fastest.
    return peers.sort((a, b) => Number(this.#c.host.isConnected(b)) - Number(this.#c.host.isConnected(a)))
  }

  #compare(): void {
    if (this.#round !== undefined) return
    const { clock, rng, options } = this.#c
    const interval = options.interval * (1 - 0.2 * rng.random())
    this.#round = clock.after(interval, () => {
      this.#round = undefined
      if (this.#open.size === 0) return
      for (const map of this.#open.values()) {
        map.retrySave()
        this.#send(map.handle({ kind: 'round', peers: this.#partners(map) }))
      }
      this.#compare()
    })
  }

  /**
   * Prefers replicas among the overlay's neighbours, because a round keeps any other connection from being pruned.
   * Occasionally it allows any replica, because the replicas may not form a connected graph.
   */
  #partners(map: SharedMap): string[] {
    const { host, rng, neighbours } = this.#c
    const holders = this.#holders(map)
    const connected = holders.filter((peer) => host.isConnected(peer))
    const adjacent = new Set(neighbours())
    const near = connected.some((peer) => adjacent.has(peer))
      ? connected.filter((peer) => adjacent.has(peer))
      : connected
    if (near.length === holders.length) return near
    return near.length === 0 || rng.random() < DIAL_PROBABILITY / near.length ? holders : near
  }

  #send(effects: ReturnType<SharedMap['handle']>, reply?: Link): void {
    const sendings = effects.filter((effect) => effect.kind === 'send')
    this.#c.sender.sendAll(sendings, reply)
  }

  #close(map: SharedMap): void {
    this.#open.delete(map.id)
    this.#c.sender.abandon(map.id)
    if (!this.#stopped.signal.aborted) this.#c.membership.delete(ENTRY_PREFIX + map.id)
  }
}

function sizeOf({ key, cell, over }: MapChange): number {
  return key.length + (cell?.value.length ?? 0) + 100 * over.length
}

/** Strips the kind prefix from a map's ID. */
export function mapName(id: string): string {
  return id.slice(id.indexOf('/') + 1)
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
