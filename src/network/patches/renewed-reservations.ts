/** Asks a connected relay again for a reservation that was lost or has timed out. */

import type { CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2'
import type { PeerId, Transport } from '@libp2p/interface'

/** Requests run one at a time, so a relay that never answers must not keep the others waiting. */
const MAX_ATTEMPTS = 4

/** The relay client's private state in `@libp2p/circuit-relay-v2` 4. */
interface ReservationStore extends EventTarget {
  addRelay?(relay: PeerId, type: string): Promise<unknown>
}

/**
 * libp2p asks a relay once, when it connects, and drops the reservation with the connection that made it. A host would
 * stay without an address after one slow answer, or after losing one of two connections to its relay.
 */
export function renewReservations(
  transport: Transport,
  { connectionManager }: CircuitRelayTransportComponents
): Transport {
  const store = (transport as { reservationStore?: ReservationStore }).reservationStore
  const add = store?.addRelay?.bind(store)
  if (store === undefined || add === undefined) return transport
  const connectionTo = (relay: PeerId) =>
    connectionManager.getConnections(relay).find(({ direct, status }) => direct && status === 'open')

  const reserve = async (relay: PeerId, type: string): Promise<unknown> => {
    for (let attempt = 1; ; attempt++) {
      const used = connectionTo(relay)
      try {
        return await add(relay, type)
      } catch (error) {
        // The failed request leaves libp2p's queue only after it has been rejected.
        await new Promise(setImmediate)
        const current = connectionTo(relay)
        const maySucceed = current !== used || (error as Error).name === 'TimeoutError'
        if (current === undefined || !maySucceed || attempt === MAX_ATTEMPTS) throw error
      }
    }
  }
  store.addRelay = reserve
  store.addEventListener('relay:removed', (event) => {
    const { relay, details } = (event as CustomEvent<{ relay: PeerId; details: { type: string } }>).detail
    if (connectionTo(relay) !== undefined) reserve(relay, details.type).catch(() => {})
  })
  return transport
}
