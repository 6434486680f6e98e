/** libp2p's Identify with a shorter answer, which every new connection carries in both directions. */

import { publicKeyToProtobuf } from '@libp2p/crypto/keys'
import { type IdentifyComponents, identify } from '@libp2p/identify'
import type { Connection, StreamHandler } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { CODE_P2P, multiaddr } from '@multiformats/multiaddr'
import { encodeFields, type Field } from '../nat/protobuf.ts'
import { remoteIpsOf } from './internals.ts'

/** The field numbers of https://github.com/libp2p/specs/tree/master/identify. */
const FIELD = { publicKey: 1, listenAddrs: 2, protocols: 3, observedAddr: 4, protocolVersion: 5, agentVersion: 6 }
/** AutoNAT ignores a loopback address, and `KnownPaths` takes it for the sign of a proxy. */
const BEHIND_PROXY = multiaddr('/ip4/127.0.0.1/tcp/0/ws')

/** Private members of the service. */
interface Internals {
  readonly host: { protocolVersion: string; agentVersion: string }
  handleProtocol: StreamHandler
}

/**
 * The answer omits the optional signed peer record, which costs a signature and a verification per connection. The
 * connection already proves who has sent the addresses. It also omits the protocols that are `isUnlisted`.
 */
export function shortIdentify(timeout: number, isUnlisted: (protocol: string) => boolean) {
  return (components: IdentifyComponents): object => {
    const service = identify({ runOnLimitedConnection: true, timeout })(components) as unknown as Internals
    const { privateKey, addressManager, registrar, peerStore, events } = components
    service.handleProtocol = async (stream, connection) => {
      const addresses = addressManager.getAddresses().map((address) => address.decapsulateCode(CODE_P2P))
      const protocols = registrar.getProtocols().filter((protocol) => !isUnlisted(protocol))
      const answer = encodeFields([
        [FIELD.publicKey, publicKeyToProtobuf(privateKey.publicKey)],
        ...addresses.map(({ bytes }): Field => [FIELD.listenAddrs, bytes]),
        ...protocols.map((protocol): Field => [FIELD.protocols, Buffer.from(protocol)]),
        ...observed(connection),
        [FIELD.protocolVersion, Buffer.from(service.host.protocolVersion)],
        [FIELD.agentVersion, Buffer.from(service.host.agentVersion)]
      ])
      const signal = AbortSignal.timeout(timeout)
      await lpStream(stream).write(answer, { signal })
      await stream.close({ signal })
    }
    // Addresses that third parties report must not push a peer's own out of the store.
    events.addEventListener('peer:identify', ({ detail: { peerId, listenAddrs } }) => {
      const addresses = listenAddrs.map((multiaddr) => ({ multiaddr, isCertified: true }))
      peerStore.merge(peerId, { addresses }).catch(() => {})
    })
    return service
  }
}

/**
 * The address at which the peer is seen. On a WebSocket that is often the address or name of a proxy. The peer must
 * neither probe it as its own, nor conclude that it can reach this host directly.
 */
function observed(connection: Connection): Field[] {
  const address = remoteIpsOf(connection) === undefined ? connection.remoteAddr : BEHIND_PROXY
  return /^\/(?:ip[46]|dns)/.test(address.toString()) ? [[FIELD.observedAddr, address.bytes]] : []
}
