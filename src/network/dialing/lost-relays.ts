import type { Libp2p } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { isDirect, routeOf } from './known-paths.ts'
import type { Races } from './races.ts'

/** Longer than peers wait for this node by default. */
const REDIAL_MS = 90_000

/**
 * Dials a relay whose reservation was lost, until it is back or the node has its `wanted` relays again. The new
 * connection renews the reservation.
 */
export function redialLostRelays(libp2p: Libp2p, races: Races, wanted: number): void {
  const lost = new BoundedSet<string>(wanted)
  const relays = new Map<object, string>()
  libp2p.addEventListener('transport:listening', ({ detail: listener }) => {
    const [former, [route]] = [relays.get(listener), listener.getAddrs().map(routeOf)]
    if (route !== undefined && !isDirect(route)) relays.set(listener, route)
    else if (former !== undefined) {
      relays.delete(listener)
      lost.add(former)
      races.seek(peerIdFromString(former), REDIAL_MS)
    }
    if (relays.size < wanted) return
    for (const relay of lost) races.stopSeeking(relay)
    lost.clear()
  })
}
