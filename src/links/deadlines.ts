import { MeshError } from '../../protocols/errors.ts'
import type { StreamLink } from './link.ts'

export interface LinkDeadlines {
  /** ms for the first frame of a new stream, or for the stream itself to open. */
  handshakeTimeout: number
  /** ms that a frame may stay unfinished. */
  readTimeout: number
  /** ms without a frame after which an outbound link is closed. */
  idleTimeout: number
}

/** Why the stream has to end now, if it has to. */
export function breach(
  link: StreamLink,
  now: number,
  { readTimeout, handshakeTimeout }: LinkDeadlines
): MeshError | undefined {
  const { security } = link
  // Whoever has taken it back, the peer has done nothing wrong.
  if (security?.state === 'over') {
    return new MeshError('ERR_LINK_CLOSED', `a key between agents here and of ${link.peer} counts no longer`)
  }
  for (const since of [link.unfinishedSince, security?.unfinishedSince ?? -1]) {
    if (since < 0 || now - since <= readTimeout) continue
    return new MeshError('ERR_LIMIT', `a frame stayed unfinished for ${readTimeout} ms`)
  }
  if (link.greeted || now - link.attachedAt <= handshakeTimeout) return undefined
  return new MeshError('ERR_LIMIT', `no hello within ${handshakeTimeout} ms`)
}
