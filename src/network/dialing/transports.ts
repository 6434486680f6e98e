/** Classifies and ranks connections by transport. */

import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import type { ConnectionTransport } from '../../base/ports.ts'

/** Default preference. TCP uses the least CPU within a cluster. Added transports rank between QUIC and relays. */
const RANKS: Readonly<Record<string, number>> = { tcp: 0, quic: 1, relay: 3 }
const ADDED_RANK = 2
/** Multiaddr protocols that locate or authenticate an endpoint, and do not name its transport. */
const NOT_TRANSPORTS = /^(?:ip[46].*|dns.*|p2p|certhash|sni|tls|noise|http-path)$/
/** The addresses of the built-in transports, which need no parsing. */
const BUILT_IN = /^\/[^/]+\/[^/]+\/(?:(tcp)\/\d+|udp\/\d+\/(quic)-v1)(?:\/p2p\/\w+)?$/

/** An added transport has the name of the last transport protocol in its address, such as `ws` or `webtransport`. */
export function transportOf(address: string): ConnectionTransport {
  const builtIn = BUILT_IN.exec(address)
  if (builtIn !== null) return builtIn[1] ?? builtIn[2]!
  const name = protocolsOf(address).findLast((protocol) => !NOT_TRANSPORTS.test(protocol)) ?? 'tcp'
  return name === 'p2p-circuit' ? 'relay' : name === 'quic-v1' ? 'quic' : name
}

function protocolsOf(address: string): string[] {
  try {
    return multiaddr(address)
      .getComponents()
      .map(({ name }) => name)
  } catch {
    // Dialling it reports the error.
    return []
  }
}

/** Lower is better. */
export function rankOf(transport: ConnectionTransport): number {
  return RANKS[transport] ?? ADDED_RANK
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
