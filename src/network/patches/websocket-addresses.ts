/** Adapts libp2p's relay client to WebSocket addresses. */

import type { Transport, Upgrader } from '@libp2p/interface'
import { watchUpgrades } from '../upgrades.ts'
import { withoutPath } from '../websocket/address.ts'
import { withMember } from '../with-member.ts'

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
