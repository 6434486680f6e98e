/** Removes departed peers and expired DHT records from libp2p's in-memory datastore. */

import type { PeerId, Startable } from '@libp2p/interface'
import type { KadDHTComponents } from '@libp2p/kad-dht'
import { MAX_HOST_RECORD_LIFETIME } from '../../protocols/directory/constants.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { unpooled } from '../base/unpooled.ts'
import { parsePeer } from './dialing/dialer.ts'
import { TABLE_TAG } from './patches/dht-tuning.ts'

export type StorePrunerComponents = Pick<KadDHTComponents, 'datastore' | 'peerStore' | 'connectionManager' | 'events'>
type Key = Parameters<StorePrunerComponents['datastore']['put']>[0]

/** Also the grace period: an address that was just learned stays long enough to be dialled. */
const SWEEP_INTERVAL_MS = 60_000
/** An isolated node redials this many former members, so their addresses stay. */
const RECENT_PEERS = 128
const PROVIDER_PREFIX = '/dht/provider'
const RECORD_PREFIX = '/dht/record/'

/**
 * Bounds libp2p's in-memory datastore. libp2p expires a peer or a DHT record only when it reads that entry again, which
 * never happens after the peer has left for good.
 *
 * A peer stays while it is connected or referenced by the DHT. Of the others, only the most recently active stay.
 * A member needs no entry, because its record has its addresses.
 */
export class StorePruner implements Startable {
  onPruned: (peer: string) => void = () => {}
  readonly #components: StorePrunerComponents
  readonly #clock: Clock
  /** Monotonic time of each peer's last activity, oldest first. */
  readonly #peers = new Map<string, number>()
  readonly #records = new Map<string, { key: Key; writtenAt: number }>()
  #timer: Timer | undefined

  constructor(components: StorePrunerComponents, clock: Clock) {
    this.#components = components
    this.#clock = clock
    const { datastore, events } = components
    const put = datastore.put.bind(datastore)
    datastore.put = (key, value, options) => {
      const name = key.toString()
      if (name.startsWith(RECORD_PREFIX)) this.#records.set(name, { key, writtenAt: clock.monotonic() })
      return put(key, unpooled(value), options)
    }
    events.addEventListener('peer:update', ({ detail }) => this.#touch(detail.peer.id.toString()))
    events.addEventListener('peer:disconnect', ({ detail }) => {
      this.#touch(detail.toString())
      // This fails if the peer was never stored.
      this.#renewAddresses(detail).catch(() => {})
    })
  }

  start(): void {
    this.#timer = this.#clock.after(this.#clock.align?.(SWEEP_INTERVAL_MS) ?? SWEEP_INTERVAL_MS, () => {
      this.start()
      // Whatever a failed sweep leaves behind is removed by the next one.
      this.sweep(this.#clock.monotonic()).catch(() => {})
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #touch(peer: string): void {
    this.#peers.delete(peer)
    this.#peers.set(peer, this.#clock.monotonic())
  }

  /** Stored addresses expire. A member that leaves the view after a long connection must still be dialable. */
  async #renewAddresses(peer: PeerId): Promise<void> {
    const { peerStore } = this.#components
    await peerStore.merge(peer, { addresses: (await peerStore.get(peer)).addresses })
  }

  async sweep(now: number): Promise<void> {
    for (const [name, { key, writtenAt }] of this.#records) {
      if (now - writtenAt <= MAX_HOST_RECORD_LIFETIME) continue
      this.#records.delete(name)
      await this.#components.datastore.delete(key)
    }
    if (this.#peers.size > RECENT_PEERS) await this.#prunePeers(now - SWEEP_INTERVAL_MS)
  }

  async #prunePeers(idleSince: number): Promise<void> {
    const { datastore, peerStore, connectionManager } = this.#components
    const providers = new Set<string>()
    for await (const key of datastore.queryKeys({ prefix: PROVIDER_PREFIX })) providers.add(key.baseNamespace())
    const isUnused = (peer: string): boolean =>
      !providers.has(peer) && connectionManager.getConnections(parsePeer(peer)).length === 0

    for (const peer of [...this.#peers.keys()].filter(isUnused).slice(0, -RECENT_PEERS)) {
      const id = parsePeer(peer)
      const stored = await peerStore.get(id).catch(() => undefined)
      // The peer may have come back while the store was being read.
      if (stored?.tags.has(TABLE_TAG) || !isUnused(peer) || this.#peers.get(peer)! > idleSince) continue
      this.#peers.delete(peer)
      this.onPruned(peer)
      await peerStore.delete(id)
    }
  }
}
