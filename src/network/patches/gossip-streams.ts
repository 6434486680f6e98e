/** Keeps gossipsub working on slow connections, and across the loss of one among several. */

import type { GossipSub } from '@libp2p/gossipsub'
import type { Connection, Libp2p, PeerId, Stream } from '@libp2p/interface'
import { bestOf } from '../dialing/transports.ts'

/** Private members of gossipsub. */
interface Internals {
  readonly peers?: ReadonlyMap<string, PeerId>
  readonly streamsOutbound?: ReadonlyMap<string, { rawStream?: Stream }>
  /** Opens a stream unless the peer has one. */
  onPeerConnected?(peer: PeerId, connection: Connection): void
  readonly mcache?: {
    getWithIWantCount?(id: string, peer: string): { count: number } | null
    getGossipIDs(topics: Set<string>): Map<string, Uint8Array[]>
  }
  readonly subscriptions: ReadonlySet<string>
  /** The peers that subscribe to each topic. */
  readonly topics: ReadonlyMap<string, ReadonlySet<string>>
  readonly score: { scoreCacheValidityMs: number }
  addToMesh(peer: string, topic: string, reason: string): void
  doEmitGossip(topic: string, peers: Set<string>, ids: Uint8Array[]): void
}

/**
 * Gossipsub has one outbound stream per peer, and opens it only when a connection opens. If that stream's connection
 * closes while another remains, the peer would never get a message again.
 */
export function reopenGossipStreams(libp2p: Libp2p, gossip: GossipSub): void {
  const internals = gossip as unknown as Internals
  libp2p.addEventListener('connection:close', ({ detail: { remotePeer } }) => {
    const remaining = bestOf(libp2p.getConnections(remotePeer))
    if (remaining === undefined || !internals.peers?.has(remotePeer.toString())) return
    // The streams of the closed connection have ended by then.
    setImmediate(() => internals.onPeerConnected?.(remotePeer, remaining))
  })
}

/**
 * A message is announced in three heartbeats, and a peer asks for it each time until it has arrived. Gossipsub would
 * queue three copies on the stream that is still carrying the first.
 */
export function answerRequestsOnce(gossip: GossipSub): void {
  const { mcache } = gossip as unknown as Internals
  const get = mcache?.getWithIWantCount?.bind(mcache)
  if (mcache === undefined || get === undefined) return
  mcache.getWithIWantCount = (id, peer) => {
    const entry = get(id, peer)
    return entry?.count === 1 ? entry : null
  }
}

/**
 * Forwarding starts only after a connection has failed, so a new mesh peer may lack the latest messages. Gossipsub announces
 * them only to peers outside the mesh. It would also refuse the graft while it has the peer's earlier score in its cache.
 */
export function catchUpMeshPeers(gossip: GossipSub): void {
  const internals = gossip as unknown as Internals
  const add = internals.addToMesh.bind(gossip)
  internals.score.scoreCacheValidityMs = 0
  internals.addToMesh = (peer, topic, reason) => {
    add(peer, topic, reason)
    internals.doEmitGossip(topic, new Set([peer]), internals.mcache?.getGossipIDs(new Set([topic])).get(topic) ?? [])
  }
}

/** Whether this node or the peer subscribes to a topic. */
export function eitherSubscribes(gossip: GossipSub, peer: string, topic: string): boolean {
  const { subscriptions, topics } = gossip as unknown as Internals
  return subscriptions.has(topic) || topics.get(topic)?.has(peer) === true
}

/** Whether gossipsub can send to a peer. It drops messages while the stream is opening. */
export function hasGossipStream(gossip: GossipSub, peer: string): boolean {
  return (gossip as unknown as Internals).streamsOutbound?.has(peer) ?? true
}

/** The bytes that wait in gossipsub's stream to a peer. */
export function gossipBacklog(gossip: GossipSub, peer: string): number {
  return (gossip as unknown as Internals).streamsOutbound?.get(peer)?.rawStream?.writeBufferLength ?? 0
}
