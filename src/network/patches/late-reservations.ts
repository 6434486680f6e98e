/** Discards a relay reservation that is granted while the node stops. */

import type { PeerId, Startable, Transport } from '@libp2p/interface'
import { MeshError } from '../../../protocols/errors.ts'

/** The relay client's private state in `@libp2p/circuit-relay-v2` 4. */
interface ReservationStore {
  readonly reservations?: { set(relay: PeerId, entry: { timeout: NodeJS.Timeout }): void }
  /** The ids of the listeners that have no reservation. */
  readonly pendingReservations?: string[]
}

/**
 * At stop, the relay client clears the refresh timers of its reservations, but does not cancel a request in flight. If
 * that request succeeds, its timer keeps the process alive for almost two hours.
 */
export function discardLateReservations(transport: Transport): Transport {
  const client = transport as Transport & Startable & { reservationStore?: ReservationStore }
  const { reservations, pendingReservations } = client.reservationStore ?? {}
  if (reservations === undefined || pendingReservations === undefined) return transport

  let isStopped = false
  client.beforeStart = () => {
    isStopped = false
  }
  client.beforeStop = () => {
    isStopped = true
    // A late refresh finds its entry gone and needs a free id. Without one, it throws before `set` sees its timer.
    if (pendingReservations.length === 0) pendingReservations.push('stopped')
  }
  const set = reservations.set.bind(reservations)
  reservations.set = (relay, entry) => {
    if (!isStopped) return set(relay, entry)
    clearTimeout(entry.timeout)
    // Throwing also keeps the listener from announcing the address, which would start another timer.
    throw new MeshError('ERR_STOPPED', 'The host has stopped')
  }
  return transport
}
