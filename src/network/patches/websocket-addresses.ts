/** Adapts libp2p's relay client and Identify to WebSocket addresses. */

import type { Connection, StreamHandler, Transport, Upgrader } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { watchUpgrades } from '../upgrades.ts'
import { withoutPath } from '../websocket/address.ts'
import { withMember } from '../with-member.ts'
import { remoteIpsOf } from './internals.ts'

/** AutoNAT ignores a loopback address, and `KnownPaths` takes it for the sign of a proxy. */
const BEHIND_PROXY = multiaddr('/ip4/127.0.0.1/tcp/0/ws')

/** libp2p would not dial a circuit through a relay whose address has a path, and would take one for a direct connection. */
export function withRelayPaths<Components extends { upgrader: Upgrader }>(
  create: (components: Components) => Transport
): (components: Components) => Transport {
  return (components) => {
    const upgrader = watchUpgrades(components.upgrader, (connection) => {
      connection.remoteAddr = withoutPath(connection.remoteAddr)
    })
    const transport = create(withMember(components, 'upgrader', upgrader))
    const dialFilter = transport.dialFilter.bind(transport)
    transport.dialFilter = (addresses) => addresses.filter((one) => dialFilter([withoutPath(one)]).length > 0)
    return transport
  }
}

/**
 * Identify tells a peer the address at which it is seen. On a WebSocket that is often the address or name of a proxy. The
 * peer must neither probe it as its own, nor conclude that it can reach this host directly.
 */
export function withoutProxyObservations<Components, Service>(
  create: (components: Components) => Service
): (components: Components) => Service {
  return (components) => {
    const service = create(components) as Service & { handleProtocol: StreamHandler }
    const { handleProtocol } = service
    const shown = (connection: Connection): Connection =>
      remoteIpsOf(connection) === undefined ? connection : withMember(connection, 'remoteAddr', BEHIND_PROXY)
    service.handleProtocol = (stream, connection) => handleProtocol(stream, shown(connection))
    return service
  }
}
