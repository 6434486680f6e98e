/** The libp2p internals that NAT traversal uses. */

import type {
  Connection,
  Libp2pEvents,
  PeerId,
  StreamHandler,
  StreamHandlerOptions,
  Transport,
  TypedEventTarget,
  Upgrader
} from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'

/** libp2p does not declare all of these options, but passes them to the TCP transport. */
export interface DialOptions {
  readonly signal: AbortSignal
  /** False in a simultaneous open if the other side starts the handshake. */
  readonly initiator?: boolean
  /** The source port, which may be shared with another connection. */
  readonly localPort?: number
}

export interface NatComponents {
  readonly peerId: PeerId
  readonly events: TypedEventTarget<Libp2pEvents>
  readonly upgrader: Upgrader
  readonly registrar: {
    handle(protocol: string, handler: StreamHandler, options?: StreamHandlerOptions): Promise<void>
    unhandle(protocol: string): Promise<void>
  }
  readonly connectionManager: { getConnections(peer?: PeerId): Connection[] }
  readonly transportManager: {
    getAddrs(): Multiaddr[]
    getTransports(): Transport[]
    dial(address: Multiaddr, options: DialOptions): Promise<Connection>
  }
  readonly addressManager: {
    confirmObservedAddr(address: Multiaddr, options: { type: 'observed' }): void
    removeObservedAddr(address: Multiaddr): void
  }
}
