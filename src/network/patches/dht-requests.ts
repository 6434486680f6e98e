/** Times the DHT's requests by the measured round trip, and removes peers that have gone from its routing table. */

import type { AbortOptions, PeerId } from '@libp2p/interface'
import type { KadDHT, KadDHTComponents, QueryEvent } from '@libp2p/kad-dht'
import { afterTimeLeft } from '../../base/deadline.ts'
import { systemClock } from '../../system/clock.ts'

type Send = (to: PeerId, message: unknown, options: AbortOptions) => AsyncIterable<QueryEvent>

interface Internals {
  network: { sendRequest: Send; sendMessage: Send }
  routingTable: { remove(peer: PeerId): Promise<void> }
}

const MIN_TIMEOUT_MS = 5_000
export const MAX_REQUEST_MS = 60_000
/** A new connection and its first stream take about six. */
const ROUND_TRIPS = 12
const SAMPLES = 16

/**
 * libp2p gives a dial and its request 5 s together, which is too short on a long path. It then raises the timeout after
 * each silent peer, until one such peer stalls every query. It also keeps a departed peer until its bucket is full, so
 * after a few deployments a query would start with departed peers only.
 */
export function superviseRequests(table: KadDHT, { connectionManager }: KadDHTComponents): KadDHT {
  const { network, routingTable } = table as unknown as Internals
  const roundTrips: number[] = []
  const supervised = (send: Send): Send =>
    async function* (to, message, options) {
      const silent = new AbortController()
      let movedAt = systemClock.monotonic()
      const timeLeft = (): number =>
        movedAt + Math.max(MIN_TIMEOUT_MS, ROUND_TRIPS * Math.max(0, ...roundTrips)) - systemClock.monotonic()
      const timer = afterTimeLeft(systemClock, MIN_TIMEOUT_MS, timeLeft, () => silent.abort())
      const signal = AbortSignal.any([silent.signal, options.signal ?? []].flat())
      try {
        for await (const event of send(to, message, { ...options, signal })) {
          const now = systemClock.monotonic()
          if (event.name === 'PEER_RESPONSE' && roundTrips.push(now - movedAt) > SAMPLES) roundTrips.shift()
          const isGone = event.name === 'QUERY_ERROR' && connectionManager.getConnections(to).length === 0
          if (isGone && !options.signal?.aborted) await routingTable.remove(to)
          movedAt = now
          yield event
        }
      } finally {
        timer.cancel()
      }
    }
  network.sendRequest = supervised(network.sendRequest.bind(network))
  network.sendMessage = supervised(network.sendMessage.bind(network))
  return table
}
