/** Stops the DHT from opening and keeping connections for routing table maintenance. */

import { isPeerId, KEEP_ALIVE } from '@libp2p/interface'
import type { KadDHT, KadDHTComponents } from '@libp2p/kad-dht'
import type { Ping } from '@libp2p/ping'
import { MeshError } from '../../../protocols/errors.ts'
import { withMember } from '../with-member.ts'

/** The peer store tag of peers in the DHT routing table. */
export const TABLE_TAG = 'kad-peer'

/** Counts application queries in flight. */
export class ActiveQueries {
  #count = 0

  get open(): boolean {
    return this.#count > 0
  }

  countedOf(table: KadDHT): KadDHT {
    table.get = this.#counted(table.get)
    table.put = this.#counted(table.put)
    table.provide = this.#counted(table.provide)
    table.findProviders = this.#counted(table.findProviders)
    table.findPeer = this.#counted(table.findPeer)
    return table
  }

  #counted<Args extends unknown[], Event>(ask: (...args: Args) => AsyncIterable<Event>) {
    const questions = this
    return async function* (...args: Args): AsyncGenerator<Event> {
      questions.#count++
      try {
        yield* ask(...args)
      } finally {
        questions.#count--
      }
    }
  }
}

/** Lets the DHT dial only during an application query. Its self-query would cost each node five to ten dials. */
export function limitDials({ connectionManager }: KadDHTComponents, questions: ActiveQueries) {
  const openStream: typeof connectionManager.openStream = async (peer, protocol, options) => {
    if (!questions.open && isPeerId(peer) && connectionManager.getConnections(peer).length === 0) {
      throw new MeshError('ERR_PEER_UNREACHABLE', 'not connected')
    }
    return connectionManager.openStream(peer, protocol, options)
  }
  return withMember(connectionManager, 'openStream', openStream)
}

/**
 * Skips the ping before a peer enters the routing table. A connected peer was just identified, and dialling the others
 * would connect every pair of nodes. Queries still add the peers that they contact, and existing entries are still
 * pinged before eviction.
 */
export function limitPings({ ping, connectionManager, peerStore }: KadDHTComponents): Ping {
  return {
    ping: async (peer, options) => {
      if (isPeerId(peer)) {
        if (connectionManager.getConnections(peer).length > 0) return 0
        const known = await peerStore.get(peer)
        if (!known.tags.has(TABLE_TAG)) throw new MeshError('ERR_PEER_UNREACHABLE', 'not connected')
      }
      return ping.ping(peer, options)
    }
  }
}

/** Drops the DHT's keep-alive tags, which make libp2p redial the 20 closest peers even if they left or were pruned. */
export function withoutKeepAlive({ peerStore }: KadDHTComponents): KadDHTComponents['peerStore'] {
  const merge: typeof peerStore.merge = (peer, { tags, ...data }, options) => {
    const keeps = Object.keys(tags ?? {}).some((tag) => tag.startsWith(KEEP_ALIVE))
    return peerStore.merge(peer, keeps || tags === undefined ? data : { ...data, tags }, options)
  }
  return withMember(peerStore, 'merge', merge)
}

interface Internals {
  routingTable: { closestPeerTagger: { start(): void } }
  routingTableRefresh: { afterStart(): void }
  contentRouting: { routingTable: { kBucketSize: number } }
}

/**
 * Stops two timers that wake an idle node for nothing. The table tracks its twenty closest peers only to set the tags
 * that `withoutKeepAlive` drops, and its refresh finds only peers that `limitPings` refuses. Call this before the table
 * starts.
 */
export function withoutMaintenance(table: KadDHT): KadDHT {
  const { routingTable, routingTableRefresh } = table as unknown as Internals
  routingTable.closestPeerTagger.start = () => {}
  routingTableRefresh.afterStart = () => {}
  return table
}

/** A search for providers would end at the first eight, which may all have stopped. It reads only that number here. */
export function withAllProviders(table: KadDHT): KadDHT {
  const { contentRouting } = table as unknown as Internals
  contentRouting.routingTable = { kBucketSize: Number.POSITIVE_INFINITY }
  return table
}
