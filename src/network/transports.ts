/** Classifies and ranks connections by transport, and tracks which transports each peer offers. */

import type { Connection, Libp2p } from '@libp2p/interface'
import type { ConnectionTransport } from '../base/ports.ts'

/** Default preference. TCP uses the least CPU within a cluster. */
const PREFERRED = ['tcp', 'quic', 'relay'] as const
/** At this limit the least recently updated peer is evicted. */
const MAX_PEERS = 4_096

export function transportOf(address: string): ConnectionTransport {
  if (address.includes('/p2p-circuit')) return 'relay'
  return address.includes('/quic-v1') ? 'quic' : 'tcp'
}

/** Lower is better. */
export function rankOf(transport: ConnectionTransport): number {
  return PREFERRED.indexOf(transport as 'tcp')
}

/** The best open connection, optionally of one transport. */
export function bestOf(connections: readonly Connection[], wanted?: ConnectionTransport): Connection | undefined {
  let best: Connection | undefined
  let least = Number.POSITIVE_INFINITY
  for (const connection of connections) {
    if (connection.status !== 'open') continue
    const transport = transportOf(connection.remoteAddr.toString())
    if (wanted !== undefined && transport !== wanted) continue
    const rank = rankOf(transport)
    if (rank >= least) continue
    best = connection
    least = rank
  }
  return best
}

/** Synchronous cache of each peer's transports. The peer store is async, and this is read per message. */
export class PeerTransports {
  readonly #offers = new Map<string, readonly ConnectionTransport[]>()

  constructor(libp2p: Libp2p) {
    libp2p.addEventListener('peer:update', ({ detail: { peer } }) => {
      const found = new Set(peer.addresses.map(({ multiaddr }) => transportOf(multiaddr.toString())))
      const id = peer.id.toString()
      this.#offers.delete(id)
      if (found.size === 0) return
      const [oldest] = this.#offers.keys()
      if (this.#offers.size >= MAX_PEERS) this.#offers.delete(oldest!)
      this.#offers.set(
        id,
        PREFERRED.filter((transport) => found.has(transport))
      )
    })
  }

  forget(peer: string): void {
    this.#offers.delete(peer)
  }

  of(peer: string): readonly ConnectionTransport[] {
    return this.#offers.get(peer) ?? []
  }
}
