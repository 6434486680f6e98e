/** The WebSocket transport of every node. Its packages are imported for the first listener or dial. */

import { type Transport, transportSymbol } from '@libp2p/interface'
import type { WebSocketsComponents } from '@libp2p/websockets'
import { multiaddr } from '@multiformats/multiaddr'
import type { VirtualHostTransport } from '../dialing/name-resolver.ts'
import type { WebSocketOptions } from '../patches/websockets.ts'
import { isPlainWebSocket, targetOf } from './address.ts'
import { proxyFor } from './proxy-settings.ts'

interface Components extends WebSocketsComponents {
  readonly transportManager: { getTransports(): Transport[] }
}

/** A transport that the application has added keeps the addresses that it supports. */
export async function webSocketTransport(
  listen: readonly string[],
  options: WebSocketOptions
): Promise<(components: Components) => VirtualHostTransport> {
  const load = () => import('../patches/websockets.ts')
  // libp2p creates listeners synchronously.
  let library = listen.some((address) => isPlainWebSocket(multiaddr(address))) ? await load() : undefined
  return (components) => {
    let loaded: Transport | undefined
    const inner = (): Transport => (loaded ??= library!.guardedWebSockets(components, options))
    const others = (): Transport[] => components.transportManager.getTransports().filter((each) => each !== transport)
    const transport: VirtualHostTransport = {
      [transportSymbol]: true,
      [Symbol.toStringTag]: 'phoenix-mesh/websocket',
      usesProxy: (address) => proxyFor(targetOf(address)!, process.env) !== undefined,
      dial: async (address, init) => {
        library ??= await load()
        return inner().dial(address, init)
      },
      createListener: (init) => inner().createListener(init),
      dialFilter: (addresses) =>
        addresses.filter((one) => targetOf(one) && others().every((each) => each.dialFilter([one]).length === 0)),
      listenFilter: (addresses) =>
        addresses.filter(
          (one) => isPlainWebSocket(one) && others().every((each) => each.listenFilter([one]).length === 0)
        )
    }
    return transport
  }
}
