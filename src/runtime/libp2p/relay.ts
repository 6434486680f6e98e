import {
  type CircuitRelayTransportComponents,
  circuitRelayServer,
  circuitRelayTransport
} from '@libp2p/circuit-relay-v2'
import type { ConnectionGater, Libp2pEvents, PeerId, TopologyFilter, Transport } from '@libp2p/interface'
import { isLoopback } from '@libp2p/utils'
import type { HostLimits } from './limits.ts'

/** For whom a node relays, and how much. */
export interface RelayConfig {
  readonly server: boolean
  /** PeerIds that may have a place; undefined: everybody. */
  readonly peers?: readonly string[] | undefined
  readonly reservations: number
  /** Undefined: no bound. */
  readonly connectionBytes?: number | undefined
  /** ms; undefined: no bound. */
  readonly connectionTime?: number | undefined
}

export const defaultRelay: RelayConfig = {
  server: true,
  reservations: 1_024
}

/** What libp2p puts in place of a bound that it insists on: 24 days, and more than they carry. */
const FOR_EVER = 2 ** 31 - 1
const ANY_AMOUNT = Number.MAX_SAFE_INTEGER

/**
 * Passes on bytes only, end-to-end encrypted by the two at its ends. Left alone without limits of data or time, because
 * those are for strangers and would make each relayed connection one that may vanish at any moment.
 */
export function relayServer({ reservations, connectionBytes, connectionTime }: RelayConfig) {
  const create = circuitRelayServer({
    reservations: {
      maxReservations: reservations,
      applyDefaultLimit: connectionBytes !== undefined || connectionTime !== undefined,
      defaultDataLimit: BigInt(connectionBytes ?? ANY_AMOUNT),
      defaultDurationLimit: connectionTime ?? FOR_EVER
    },
    maxInboundHopStreams: reservations,
    maxOutboundHopStreams: reservations,
    maxOutboundStopStreams: reservations
  })
  return (components: Parameters<typeof create>[0] & Pick<CircuitRelayTransportComponents, 'events'>) => {
    const server = create(components)
    // A reservation is useless without a connection, but libp2p keeps it for two hours and counts it against the limit.
    components.events.addEventListener('peer:disconnect', ({ detail: peer }) => {
      server.reservations.get(peer)?.signal.clear()
      server.reservations.delete(peer)
    })
    return server
  }
}

/** Refuses a place to whom it is not for. Who has one may be reached through it by anybody. */
export function relayGater({ peers }: RelayConfig): ConnectionGater {
  if (peers === undefined) return {}
  const allowed = new Set(peers)
  return { denyInboundRelayReservation: (source) => !allowed.has(source.toString()) }
}

/**
 * Every connected peer is a candidate each time that it connects, so a relay that comes back is reserved again. Not one on our own
 * machine, unless we listen nowhere: it is no easier to reach than we are, and a reservation is told to the whole mesh. On one machine
 * that was a quarter of what it took to join.
 */
function candidates(components: CircuitRelayTransportComponents, hidden: boolean): TopologyFilter {
  const isHere = (peer: PeerId): boolean =>
    components.connectionManager.getConnections(peer).every(({ remoteAddr }) => isLoopback(remoteAddr))
  return { has: (peer) => !hidden && isHere(peer), add: () => {}, remove: () => {} }
}

/** libp2p would search the whole table for relays for as long as one is missing, which in a mesh of two is for ever. */
const noWalk = { async *walk() {} }

/**
 * It would also dial whomever the table hears of: of a joining node's dials a third were for that. One that nobody can dial needs it:
 * whoever reaches it through a relay first is no relay for it.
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

/** Dials through a relay, and reserves a slot on the peers that are connected first: the bootstrap peers. `hidden`: nobody can dial us. */
export function relayTransport(
  limits: HostLimits,
  hidden: boolean
): (components: CircuitRelayTransportComponents) => Transport {
  return (components) =>
    circuitRelayTransport({
      discoveryFilter: candidates(components, hidden),
      maxInboundStopStreams: limits.relayedConnections,
      maxOutboundStopStreams: limits.relayedConnections
    })(withoutSearch(components, hidden))
}

/** Each asks for one reservation, on whichever relay is found. */
export function relayListen(limits: HostLimits): string[] {
  return Array<string>(limits.relays).fill('/p2p-circuit')
}
