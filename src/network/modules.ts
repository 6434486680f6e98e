/** Adds an application's own libp2p modules to the node without weakening its admission rules. */

import { type PeerDiscovery, type PeerDiscoveryProvider, peerDiscoverySymbol, type Transport } from '@libp2p/interface'
import { MeshError } from '../../protocols/errors.ts'
import type { DiscoveryDialer } from './dialing/discovery-dialer.ts'
import { beforeUpgrades } from './upgrades.ts'

/** Additional libp2p modules, in the form that `createLibp2p()` takes. */
export interface Libp2pModules {
  /** Transports such as `webSockets()`. Their addresses are valid in `listen`, `announce` and `bootstrap`. */
  transports?: readonly ((components: never) => Transport)[] | undefined
  /** Discovery modules such as `mdns()`. The node joins the peers that they find. */
  peerDiscovery?: readonly ((components: never) => PeerDiscovery)[] | undefined
  /** Services by name. They start and stop with the node, and are available in `node.libp2p.services`. */
  services?: Readonly<Record<string, (components: never) => unknown>> | undefined
}

/** Wraps factories to check that each result has `method`. A common mistake is `webSockets` for `webSockets()`. */
export function checkedFactories<Module>(
  option: keyof Libp2pModules,
  method: keyof Module,
  factories: readonly ((components: never) => Module)[] = []
): ((components: unknown) => Module)[] {
  return factories.map((create, index) => (components) => {
    const module = create(components as never)
    if (typeof module?.[method] === 'function') return module
    const key = `libp2p.${option}[${index}]`
    const message = `${key} is not a module of that kind. Pass the result of calling the package's function.`
    throw new MeshError('ERR_CONFIG', message, { details: { key } })
  })
}

/** Refuses the connections of a transport that skips libp2p's pre-shared key handshake, as QUIC and WebRTC do. */
export function requireProtection(transport: Transport): Transport {
  return beforeUpgrades(transport, (connection, { skipProtection }) => {
    if (skipProtection !== true) return
    const error = new MeshError('ERR_FORBIDDEN', `${transport[Symbol.toStringTag]} does not support privateNetwork.`)
    connection.abort(error)
    throw error
  })
}

/**
 * Appends `added` to the built-in services. libp2p keeps services and its own components in one namespace, where a
 * duplicate name would silently replace a component such as the connection gater.
 */
export function withServices<BuiltIn extends object>(
  builtIn: BuiltIn,
  added: Libp2pModules['services'],
  discovery: DiscoveryDialer
): BuiltIn {
  const checked = Object.entries(added ?? {}).map(([name, create]) => {
    const factory = (components: never): unknown => {
      if (name in builtIn || hasComponent(components, name)) {
        const key = `libp2p.services.${name}`
        throw new MeshError('ERR_CONFIG', `${key} is already provided by the node. Remove or rename it.`, {
          details: { key }
        })
      }
      const service = create(components)
      const source = (service as Partial<PeerDiscoveryProvider> | undefined)?.[peerDiscoverySymbol]
      // Some services only declare the symbol, without being an event target.
      if (source?.addEventListener !== undefined) discovery.watch(source)
      return service
    }
    return [name, factory]
  })
  return { ...builtIn, ...Object.fromEntries(checked) }
}

function hasComponent(components: Record<string, unknown>, name: string): boolean {
  try {
    return components[name] !== undefined
  } catch {
    // libp2p throws for an unknown name.
    return false
  }
}
