/** Keeps gossipsub from using timers and streams while it has no work. */

import type { GossipSub } from '@libp2p/gossipsub'
import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { bestOf } from '../dialing/transports.ts'

/** The methods of gossipsub that can give its heartbeat work. */
const ACTIVITIES = ['handleReceivedRpc', 'publish', 'subscribe', 'unsubscribe', 'removePeer'] as const

/** Private members of gossipsub. */
interface Internals extends Record<(typeof ACTIVITIES)[number], (...args: unknown[]) => unknown> {
  readonly opts: { heartbeatInterval: number; mcacheLength: number }
  readonly status: { heartbeatTimeout?: NodeJS.Timeout }
  readonly peers: ReadonlyMap<string, PeerId>
  readonly subscriptions: ReadonlySet<string>
  readonly seenCache: { size: number }
  readonly backoff: { size: number }
  readonly score: { start(): void; background(): void }
  isStarted(): boolean
  /** Runs one heartbeat and schedules the next. */
  runHeartbeat(): void
  onPeerConnected(peer: PeerId, connection: Connection): void
  createOutboundStream(peer: PeerId, connection: Connection): Promise<void>
}

/**
 * The heartbeat repairs the mesh and expires caches, and a second timer decays the peer scores. Here both share one timer.
 * It stops when nothing has happened for a few heartbeats, and no message ID or backoff is left to expire.
 */
export function pauseIdleHeartbeat(gossip: GossipSub): void {
  const internals = gossip as unknown as Internals
  const { opts, score, seenCache, backoff, runHeartbeat } = internals
  let beatsLeft = 0
  let isPaused = false
  score.start = () => {}
  internals.runHeartbeat = () => {
    score.background()
    isPaused = beatsLeft-- <= 0 && seenCache.size === 0 && backoff.size === 0
    if (!isPaused) runHeartbeat()
  }
  for (const name of ACTIVITIES) {
    const method = internals[name].bind(gossip)
    internals[name] = (...args) => {
      // Gossipsub is told of every disconnection, including those of peers that it has no streams with.
      if (name === 'removePeer' && !internals.peers.has(String(args[0]))) return undefined
      beatsLeft = opts.mcacheLength
      if (isPaused && internals.isStarted()) {
        isPaused = false
        internals.status.heartbeatTimeout = setTimeout(internals.runHeartbeat, opts.heartbeatInterval)
      }
      return method(...args)
    }
  }
}

/**
 * Gossipsub opens a stream on every connection. Here only a node with a subscription does. Its peers open theirs in
 * response, so two nodes have streams once either of them subscribes.
 */
export function openStreamsOnDemand(libp2p: Libp2p, gossip: GossipSub): void {
  const internals = gossip as unknown as Internals
  const connect = internals.onPeerConnected.bind(gossip)
  const subscribe = internals.subscribe.bind(gossip)
  const open = internals.createOutboundStream.bind(gossip)
  /** The connections whose peer supports gossipsub. */
  const supported = new WeakSet<Connection>()
  const opening = new Map<string, Promise<void>>()
  internals.onPeerConnected = (peer, connection) => {
    supported.add(connection)
    if (internals.subscriptions.size > 0 || internals.peers.has(peer.toString())) connect(peer, connection)
  }
  internals.subscribe = (topic) => {
    for (const peer of internals.subscriptions.size === 0 ? libp2p.getPeers() : []) {
      const connection = bestOf(libp2p.getConnections(peer).filter((each) => supported.has(each)))
      if (connection !== undefined) connect(peer, connection)
    }
    return subscribe(topic)
  }
  // Gossipsub awaits each stream before the next, which would cost a first subscription one round trip per peer.
  internals.createOutboundStream = async (peer, connection) => {
    const id = peer.toString()
    const attempt: Promise<void> = Promise.resolve(opening.get(id))
      .then(() => open(peer, connection))
      .finally(() => opening.get(id) === attempt && opening.delete(id))
    opening.set(id, attempt)
  }
}
