import { isPeerId, KEEP_ALIVE } from '@libp2p/interface'
import type { KadDHT, KadDHTComponents } from '@libp2p/kad-dht'
import type { Ping } from '@libp2p/ping'
import { MeshError } from '../../../protocols/errors.ts'
import { withMember } from './with-member.ts'

/** What the table tags those with whom it holds. */
export const TABLE_TAG = 'kad-peer'

/** What somebody asks of the table, as long as it is under way. */
export class Questions {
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

/**
 * The table looks for its own place, and for others to fill it with, as soon as a node has joined and every few minutes: that
 * took each newcomer up to five dials, and twice as many once it had more to look for. Only what somebody asks is worth a dial.
 */
export function sparingDials({ connectionManager }: KadDHTComponents, questions: Questions) {
  const openStream: typeof connectionManager.openStream = async (peer, protocol, options) => {
    if (!questions.open && isPeerId(peer) && connectionManager.getConnections(peer).length === 0) {
      throw new MeshError('ERR_PEER_UNREACHABLE', 'not connected')
    }
    return connectionManager.openStream(peer, protocol, options)
  }
  return withMember(connectionManager, 'openStream', openStream)
}

/**
 * The table pings each peer before it takes it in, over a stream of its own from either side. One that is connected was
 * identified a moment ago: of 36 ms of processor time that a connection cost with all services, the pings took 8. One that it
 * only heard of it would dial for that: everybody would be connected with everybody, whatever the overlay. Whoever a query
 * has to do with is connected then, and taken in. Those in the table are pinged as ever before they make room.
 */
export function sparingPings({ ping, connectionManager, peerStore }: KadDHTComponents): Ping {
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

/**
 * The table asks libp2p to keep the connections with the twenty closest peers, and to dial again whoever of them goes: also one
 * that has left, and one that the overlay does without.
 */
export function withoutKeeping({ peerStore }: KadDHTComponents): KadDHTComponents['peerStore'] {
  const merge: typeof peerStore.merge = (peer, { tags, ...data }, options) => {
    const keeps = Object.keys(tags ?? {}).some((tag) => tag.startsWith(KEEP_ALIVE))
    return peerStore.merge(peer, keeps || tags === undefined ? data : { ...data, tags }, options)
  }
  return withMember(peerStore, 'merge', merge)
}

/**
 * Stops the table from tracking its twenty closest peers. It tracks them only to set the tags that `withoutKeeping`
 * drops, and each entry keeps a pooled buffer alive after its peer has left. Call this before the table starts.
 */
export function withoutClosestPeers(table: KadDHT): KadDHT {
  const { routingTable } = table as unknown as { routingTable: { closestPeerTagger: { onPeerPing(): void } } }
  routingTable.closestPeerTagger.onPeerPing = () => {}
  return table
}
