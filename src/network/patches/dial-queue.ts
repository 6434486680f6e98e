/** Replaces libp2p's dial queue, which tries a peer's addresses one at a time and its relays last. */

import { type AbortOptions, type Address, type Connection, isPeerId, type Libp2p, type PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'

interface Components {
  readonly transportManager: { getAddrs(): Multiaddr[] }
  readonly connectionManager: {
    readonly dialQueue: {
      dial(target: unknown, options?: AbortOptions & { force?: boolean }): Promise<Connection>
      calculateMultiaddrs(peer: PeerId, addresses: Set<string>, options: AbortOptions): Promise<Address[]>
    }
  }
}

function componentsOf(libp2p: Libp2p): Components {
  return (libp2p as unknown as { components: Components }).components
}

/** Hands the dials that the DHT, the relay client and other services make by peer ID to `dial`. */
export function redirectDials(libp2p: Libp2p, dial: (peer: PeerId, signal?: AbortSignal) => Promise<Connection>): void {
  const { dialQueue } = componentsOf(libp2p).connectionManager
  const queued = dialQueue.dial.bind(dialQueue)
  dialQueue.dial = (target, options) =>
    isPeerId(target) && options?.force !== true && libp2p.status === 'started'
      ? dial(target, options?.signal)
      : queued(target, options)
}

/** Resolves a `/dnsaddr`. Throws libp2p's usual error if the gate forbids the address or no transport supports it. */
export async function dialable(
  libp2p: Libp2p,
  peer: PeerId,
  address: string,
  signal: AbortSignal
): Promise<Multiaddr[]> {
  const { dialQueue } = componentsOf(libp2p).connectionManager
  return (await dialQueue.calculateMultiaddrs(peer, new Set([address]), { signal })).map(({ multiaddr }) => multiaddr)
}

/** The addresses of this node's own sockets, whatever it announces. */
export function listenAddresses(libp2p: Libp2p): Multiaddr[] {
  return componentsOf(libp2p).transportManager.getAddrs()
}

/** The relay transport requests a circuit on the first connection in libp2p's list, even if that one is relayed. */
export function useForCircuits(libp2p: Libp2p, connection: Connection): void {
  libp2p.getConnections(connection.remotePeer).sort((a, b) => Number(b === connection) - Number(a === connection))
}
