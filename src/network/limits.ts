import { DEFAULT_WINDOW_BUDGET_BYTES, MAX_WINDOW_BYTES } from '../base/core/flow/adaptive-window.ts'

/** Resource limits and timeouts of a libp2p host. Times are in ms and sizes in bytes. */
export interface HostLimits {
  /** Connections kept before libp2p prunes them. Each takes 0.1 to 0.3 MB. Default 6,000, because a call may go to every member. */
  connections: number
  /** Inbound connections whose handshake is unfinished. Default 1,000. */
  pendingConnections: number
  /** New connections per second from one address. Default 1,000, because hosts behind one NAT may start together. */
  inboundConnectionsPerSecond: number
  /** Streams per protocol, direction and connection. Default 64. */
  streamsPerProtocol: number
  /** Unread bytes per stream, which a Yamux window reaches only on a long, fast path. Default 16 MiB. */
  channelReadBytes: number
  /** The memory by which all Yamux windows together may exceed their minimum. Default 64 MiB. */
  windowBudgetBytes: number
  /** Silence after which a QUIC connection closes. Default 30 s. */
  quicIdleTimeout: number
  /** Silence after which a QUIC connection sends a keep-alive. Default 15 s. */
  quicKeepAlive: number
  /** Interval of WebSocket pings. Default 15 s, because proxies close connections after 30 to 60 s of silence. */
  webSocketKeepAlive: number
  /**
   * Timeout for a dial across all addresses, including the handshake, and for an inbound handshake. Default 20 s:
   * libp2p's 10 s aborts many handshakes on CPU-starved hosts.
   */
  dialTimeout: number
  /** Time that one address gets to answer before the next is tried. Default 3 s. */
  addressDialTimeout: number
  /** Silence after which a connection is closed, if the peer answers on another. Default 5 s. */
  failureTimeout: number
  /** Time for a stream to open on a connection, which packet loss may have stalled. Default 30 s. */
  streamTimeout: number
  /** Time that a DHT query may go without an answer from any peer. Default 10 s. */
  queryTimeout: number
  /** Timeout for `stop()`, after which open connections are reset. Default 2 s. */
  stopTimeout: number
  /** Time that a closing channel waits for the peer to close before it resets. Default 5 s. */
  channelCloseTimeout: number
  /** Relay reservations to hold. Default 2, so that one relay can fail. */
  relays: number
  /** Relayed connections that end at this host. Default 1,024. */
  relayedConnections: number
  /** The largest broadcast message. Default 1 MiB. */
  broadcastBytes: number
}

export const defaultHostLimits: HostLimits = {
  connections: 6_000,
  pendingConnections: 1_000,
  inboundConnectionsPerSecond: 1_000,
  streamsPerProtocol: 64,
  channelReadBytes: MAX_WINDOW_BYTES,
  windowBudgetBytes: DEFAULT_WINDOW_BUDGET_BYTES,
  quicIdleTimeout: 30_000,
  quicKeepAlive: 15_000,
  webSocketKeepAlive: 15_000,
  dialTimeout: 20_000,
  addressDialTimeout: 3_000,
  failureTimeout: 5_000,
  streamTimeout: 30_000,
  queryTimeout: 10_000,
  stopTimeout: 2_000,
  channelCloseTimeout: 5_000,
  relays: 2,
  relayedConnections: 1_024,
  broadcastBytes: 2 ** 20
}
