/** Sends gossip messages over links. */

import { MeshError } from '../../protocols/errors.ts'
import { encodeGossip } from '../../protocols/gossip/codec.ts'
import { FRAME, GOSSIP } from '../../protocols/gossip/constants.ts'
import type { GossipMessage } from '../../protocols/gossip/messages.ts'
import type { Link, Links } from '../links/types.ts'

/** Frame kinds that use flow-control credit and stay in order. */
export const COUNTED = new Set<number>([FRAME.packet, FRAME.mapChanges, FRAME.mapCensus])

export interface OutgoingGossip {
  readonly to: string
  readonly message: GossipMessage
}

/**
 * Sends in order over one link per peer, using `reply` for the requester. Later messages depend on earlier ones, so
 * after a failure the peer's remaining messages are skipped. The next round starts again.
 */
export function sendAll(links: Links, sendings: readonly OutgoingGossip[], reply?: Link): void {
  const open = new Map<string, Link | undefined>()
  if (reply !== undefined) open.set(reply.peer, reply)
  for (const { to, message } of sendings) {
    try {
      if (!open.has(to)) open.set(to, links.to(to, GOSSIP, 'bulk'))
      const { kind, body } = encodeGossip(message)
      open.get(to)?.send(kind, body, COUNTED.has(kind))
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      open.set(to, undefined)
    }
  }
}
