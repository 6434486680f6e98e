/** Moves a relay reservation to a clearly nearer relay. */

import { type CircuitRelayTransportComponents, RELAY_V2_HOP_CODEC } from '@libp2p/circuit-relay-v2'
import { KEEP_ALIVE, type PeerId, type Startable, type TopologyFilter, type Transport } from '@libp2p/interface'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { isNearer } from '../../base/core/locality.ts'
import { PeriodicCheck } from '../../base/periodic-check.ts'
import { systemClock } from '../../system/clock.ts'

const CHECK_MS = 2_000
/** How long a relay that has refused a reservation is left alone. */
const REFUSED_MS = 300_000
const MAX_REFUSED = 256
/** The tag with which the relay client keeps its connection to a relay. */
const RELAY_TAG = `${KEEP_ALIVE}-circuit-relay`

interface Reservation {
  /** The listener that announces it. Undefined for a relay that the user has configured. */
  readonly id?: string
  readonly timeout: NodeJS.Timeout
}

/** The relay client's private state in `@libp2p/circuit-relay-v2` 4. */
interface ReservationStore {
  readonly reservations: Map<PeerId, Reservation>
  /** The ids of the listeners that have no reservation. */
  pendingReservations: string[]
  addRelay(relay: PeerId, type: string): Promise<unknown>
}

/**
 * libp2p keeps the first relays that connect, however far they are. This replaces the farthest one at a time. The former
 * relay keeps serving its circuits, and its reservation lasts as long as the connection, so no peer loses its way.
 */
export function preferNearRelays(
  transport: Transport,
  { connectionManager, peerStore }: CircuitRelayTransportComponents,
  excluded: TopologyFilter,
  distanceTo: (peer: string) => number | undefined
): Transport {
  const store = (transport as { reservationStore?: ReservationStore }).reservationStore
  if (store?.reservations === undefined || store.pendingReservations === undefined) return transport
  const { reservations, pendingReservations: pending } = store
  /** When each relay may be asked again, in monotonic ms. */
  const refused = new BoundedMap<string, number>(MAX_REFUSED)
  const ranked = (peers: PeerId[]): { peer: PeerId; distance: number }[] =>
    peers
      .flatMap((peer) => {
        const distance = distanceTo(peer.toString())
        return distance === undefined ? [] : { peer, distance }
      })
      .sort((a, b) => a.distance - b.distance)

  const nearerThan = async (limit: number): Promise<PeerId | undefined> => {
    const connected = connectionManager.getConnections().filter(({ direct }) => direct)
    for (const { peer, distance } of ranked(connected.map(({ remotePeer }) => remotePeer))) {
      if (!isNearer(distance, limit)) break
      if (reservations.has(peer) || excluded.has(peer) || performance.now() < (refused.get(`${peer}`) ?? 0)) continue
      if ((await peerStore.get(peer)).protocols.includes(RELAY_V2_HOP_CODEC)) return peer
    }
    return undefined
  }

  const check = async (): Promise<void> => {
    const far = ranked([...reservations.keys()].filter((relay) => reservations.get(relay)!.id !== undefined)).at(-1)
    const near = far && (await nearerThan(far.distance))
    const id = far && reservations.get(far.peer)?.id
    if (far === undefined || near === undefined || id === undefined || pending.length > 0) return
    // The listener is offered again while it still has its reservation, so the node is never without that address.
    pending.push(id)
    await store.addRelay(near, 'discovered').catch(() => refused.touch(`${near}`, performance.now() + REFUSED_MS))
    // Meanwhile the far relay may have been lost, and any other one may have taken the listener.
    const holders = [...reservations.keys()].filter((relay) => reservations.get(relay)!.id === id)
    pending.splice(0, pending.length, ...pending.filter((other) => other !== id), ...(holders.length === 0 ? [id] : []))
    if (holders.length < 2) return
    clearTimeout(reservations.get(far.peer)?.timeout)
    reservations.delete(far.peer)
    await peerStore.merge(far.peer, { tags: { [RELAY_TAG]: undefined } })
  }

  let checking: Promise<unknown> | undefined
  const checks = new PeriodicCheck(systemClock, CHECK_MS, () => {
    if (reservations.size === 0) return
    checking ??= Promise.allSettled([check()]).then(() => (checking = undefined))
  })
  const client = transport as Transport & Startable
  const [start, stop] = [client.start.bind(client), client.stop.bind(client)]
  client.start = () => {
    checks.start()
    return start()
  }
  client.stop = () => {
    checks.stop()
    return stop()
  }
  return transport
}
