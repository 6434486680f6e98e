/** Checks a link for handshake timeouts, read timeouts and invalid keys. */

import { MeshError } from '../../protocols/errors.ts'
import type { StreamLink } from './link.ts'

export interface LinkDeadlines {
  /** Time in ms for a stream to open, and for its first frame to arrive. */
  handshakeTimeout: number
  /** Time in ms by which an incomplete frame may fall behind the least rate. */
  readTimeout: number
  /** Idle time in ms after which an outbound link is closed. */
  idleTimeout: number
}

/** Returns the error with which to abort the link, if any. */
export function deadlineError(
  link: StreamLink,
  now: number,
  { readTimeout, handshakeTimeout }: LinkDeadlines
): MeshError | undefined {
  const { security } = link
  // This error code does not count as a violation by the peer.
  if (security?.state === 'over') {
    return new MeshError(
      'ERR_LINK_CLOSED',
      `An agent key of the secure link with ${link.peer} has expired or was revoked`
    )
  }
  if (link.held > 0 && now - link.progress.steadyUntil > readTimeout) {
    return new MeshError('ERR_LIMIT', `a frame stayed unfinished for ${readTimeout} ms without progress`)
  }
  if (link.greeted || now - link.attachedAt <= handshakeTimeout) return undefined
  return new MeshError('ERR_LIMIT', `no hello within ${handshakeTimeout} ms`)
}
