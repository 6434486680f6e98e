/** Reconnects to a peer that was reached through a relay, without waiting for its direct addresses to time out. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Multiaddr } from '@multiformats/multiaddr'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { dialUnqueued } from '../patches/internals.ts'
import { bestOf } from './transports.ts'

/** The head start of the direct addresses, as in Happy Eyeballs (RFC 8305), and the pause between attempts. */
const ATTEMPT_DELAY_MS = 250
const MAX_PEERS = 1_024

/**
 * libp2p tries one address at a time, and relays last. Each private address of a host behind NAT is silent for the
 * whole address timeout. Those addresses are still tried, because the host may have moved.
 */
export class RelayRedial {
  readonly #libp2p: Libp2p
  /** The address of the latest relayed connection with each peer. */
  readonly #circuits = new BoundedMap<string, Multiaddr>(MAX_PEERS)

  constructor(libp2p: Libp2p) {
    this.#libp2p = libp2p
    libp2p.addEventListener('connection:open', ({ detail: { direct, remotePeer, remoteAddr } }) => {
      if (!direct) this.#circuits.touch(remotePeer.toString(), remoteAddr)
    })
  }

  /** Tries the peer's relays in turn until `isWanted` is false, since it may not have renewed a reservation yet. */
  async run(id: PeerId, signal: AbortSignal, isWanted: () => boolean): Promise<void> {
    const latest = this.#circuits.get(id.toString())
    if (latest === undefined) return
    for (let attempt = 0; ; attempt++) {
      await sleep(ATTEMPT_DELAY_MS, undefined, { signal, ref: false })
      const addresses = await this.#addresses(id, latest)
      const address = addresses[attempt % addresses.length]
      const isAllowed = address !== undefined && (await this.#libp2p.isDialable(address))
      if (!isWanted()) return
      if (isAllowed) await dialUnqueued(this.#libp2p, address, signal).catch(() => {})
    }
  }

  /** One address for each of the peer's relays to which this host is connected. */
  async #addresses(id: PeerId, latest: Multiaddr): Promise<Multiaddr[]> {
    const { addresses } = await this.#libp2p.peerStore.get(id)
    const relays = new Set([latest, ...addresses.map(({ multiaddr }) => multiaddr)].flatMap(relayOf))
    return [...relays].flatMap((relay) => {
      const connection = bestOf(this.#libp2p.getConnections(peerIdFromString(relay)))
      return connection?.direct ? [connection.remoteAddr.encapsulate(`/p2p-circuit/p2p/${id}`)] : []
    })
  }
}

function relayOf(address: Multiaddr): string[] {
  return /\/p2p\/(\w+)\/p2p-circuit/.exec(address.toString())?.slice(1) ?? []
}
