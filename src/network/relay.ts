/** Configures the circuit relay server and client. */

import {
  type CircuitRelayTransportComponents,
  circuitRelayServer,
  circuitRelayTransport
} from '@libp2p/circuit-relay-v2'
import type { ConnectionGater, Libp2pEvents, PeerId, TopologyFilter, Transport } from '@libp2p/interface'
import { isLoopback } from '@libp2p/utils'
import type { RelayConfig } from './core/options.ts'
import type { HostLimits } from './limits.ts'
import { discardLateReservations } from './patches/late-reservations.ts'
import { preferNearRelays } from './patches/nearer-relays.ts'
import { type LimitListener, manageCircuits } from './patches/relay-circuits.ts'
import { renewReservations } from './patches/renewed-reservations.ts'

export const defaultRelay: RelayConfig = {
  server: true,
  reservations: 1_024
}

/** libp2p needs both limits if either is set. These values (about 24 days for time) stand for no limit. */
const UNLIMITED_MS = 2 ** 31 - 1
const UNLIMITED_BYTES = Number.MAX_SAFE_INTEGER

/**
 * Relayed traffic is encrypted end to end. There are no data or time limits by default, because they would keep
 * interrupting connections between members.
 */
export function relayServer({ reservations, connectionBytes, connectionTime }: RelayConfig, onLimit: LimitListener) {
  const create = circuitRelayServer({
    reservations: {
      maxReservations: reservations,
      applyDefaultLimit: connectionBytes !== undefined || connectionTime !== undefined,
      defaultDataLimit: BigInt(connectionBytes ?? UNLIMITED_BYTES),
      defaultDurationLimit: connectionTime ?? UNLIMITED_MS
    },
    maxInboundHopStreams: reservations,
    maxOutboundHopStreams: reservations,
    maxOutboundStopStreams: reservations
  })
  return (components: Parameters<typeof create>[0] & Pick<CircuitRelayTransportComponents, 'events'>) => {
    const server = create(components)
    manageCircuits(server, (peer) => components.connectionManager.getConnections(peer), onLimit)
    // A reservation is useless without a connection, but libp2p keeps it for two hours and counts it against the limit.
    components.events.addEventListener('peer:disconnect', ({ detail: peer }) => {
      server.reservations.get(peer)?.signal.clear()
      server.reservations.delete(peer)
    })
    // libp2p does not cancel the reservations' timers, which would keep a stopped node in memory.
    const beforeStop = (): void => {
      for (const { signal } of server.reservations.values()) signal.clear()
    }
    return Object.assign(server, { beforeStop })
  }
}

/** Restricts reservations to `peers`. Any peer can dial a holder of a reservation through the relay. */
export function relayGater({ peers }: RelayConfig, onLimit: LimitListener): ConnectionGater {
  if (peers === undefined) return {}
  const allowed = new Set(peers)
  return {
    denyInboundRelayReservation: (source) => {
      const peer = source.toString()
      if (!allowed.has(peer)) void onLimit(peer, 'peers', peer)
      return !allowed.has(peer)
    }
  }
}

/**
 * Considers a peer on every connect, so that a restarted relay is reserved again. Skips loopback peers unless this node
 * is `hidden`: they are no more reachable, and each reservation is announced to the whole mesh.
 */
function candidates(components: CircuitRelayTransportComponents, hidden: boolean): TopologyFilter {
  const isHere = (peer: PeerId): boolean =>
    components.connectionManager.getConnections(peer).every(({ remoteAddr }) => isLoopback(remoteAddr))
  return { has: (peer) => !hidden && isHere(peer), add: () => {}, remove: () => {} }
}

/** libp2p would walk the DHT while a relay is missing, which never ends in a two-node mesh. */
const noWalk = { async *walk() {} }

/**
 * Also stops the transport from dialling every discovered peer. A `hidden` node still needs those dials, because a peer
 * that is connected through a relay cannot act as its relay.
 */
function withoutSearch(components: CircuitRelayTransportComponents, hidden: boolean): CircuitRelayTransportComponents {
  const { events } = components
  const unsought = new Proxy(events, {
    get: (target, key) => {
      if (key !== 'addEventListener') return Reflect.get(target, key).bind(target)
      return (type: keyof Libp2pEvents, ...rest: [never]) => {
        if (type !== 'peer:discovery') target.addEventListener(type, ...rest)
      }
    }
  })
  return new Proxy(components, {
    get: (target, key) => {
      if (key === 'randomWalk') return noWalk
      return key === 'events' && !hidden ? unsought : Reflect.get(target, key)
    }
  })
}

/**
 * Dials through relays, and reserves slots on the first peers to connect, until nearer ones are known. `hidden` means
 * that this node may not be directly dialable.
 */
export function relayTransport(
  limits: HostLimits,
  hidden: boolean,
  distance: (peer: string) => number | undefined
): (components: CircuitRelayTransportComponents) => Transport {
  return (components) => {
    const discoveryFilter = candidates(components, hidden)
    const create = circuitRelayTransport({
      discoveryFilter,
      maxInboundStopStreams: limits.relayedConnections,
      maxOutboundStopStreams: limits.relayedConnections
    })
    const transport = renewReservations(create(withoutSearch(components, hidden)), components)
    return discardLateReservations(preferNearRelays(transport, components, discoveryFilter, distance))
  }
}

/** Each entry requests one reservation on any relay. */
export function relayListen(limits: HostLimits): string[] {
  return Array<string>(limits.relays).fill('/p2p-circuit')
}
