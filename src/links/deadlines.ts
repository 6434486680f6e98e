/** Checks a link for handshake timeouts, read timeouts and invalid keys. */

import { MeshError } from '../../protocols/errors.ts'
import type { Host } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

export interface LinkDeadlines {
  /** Time in ms for a stream to open, and for its first frame to arrive. */
  handshakeTimeout: number
  /** Time in ms for which a link may stall, or an incomplete frame may fall behind the least rate. */
  readTimeout: number
  /** Idle time in ms after which an outbound link is closed. */
  idleTimeout: number
}

/**
 * The ms for a stream to open, and for its hello to arrive. Packet loss stalls a handshake like any other frame, so a
 * connected member gets as long as an open link would.
 */
export function handshakeTime(host: Host, peer: string, { handshakeTimeout, readTimeout }: LinkDeadlines): number {
  const isKnown = host.isMember?.(peer) === true && host.isConnected(peer)
  return isKnown ? Math.max(handshakeTimeout, readTimeout) : handshakeTimeout
}

/** Returns the error with which to abort the link, if any. A peer that is away is not blamed for its silence. */
export function deadlineError(
  link: StreamLink,
  now: number,
  host: Host,
  limits: LinkDeadlines,
  peers: { isReconnecting(peer: string): boolean }
): MeshError | undefined {
  const { readTimeout } = limits
  const { security } = link
  // This error code does not count as a violation by the peer.
  if (security?.state === 'over') {
    return new MeshError(
      'ERR_LINK_CLOSED',
      `An agent key of the secure link with ${link.peer} has expired or was revoked`
    )
  }
  if ((link.greeted && link.held === 0) || link.isSuspended) return undefined
  const code = peers.isReconnecting(link.peer) ? 'ERR_LINK_CLOSED' : 'ERR_LIMIT'
  if (link.held > 0 && now - link.progress.steadyUntil > readTimeout) {
    return new MeshError(code, `a frame stayed unfinished for ${readTimeout} ms without progress`)
  }
  if (link.greeted) return undefined
  const timeout = handshakeTime(host, link.peer, limits)
  const waited = now - Math.max(link.attachedAt, link.suspendedUntil)
  return waited > timeout ? new MeshError(code, `no hello within ${timeout} ms`) : undefined
}
