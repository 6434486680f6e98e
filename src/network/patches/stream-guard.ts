/** Observes every inbound stream before protocol negotiation, for rate limiting. */

import type { Connection, Libp2p, Stream, StreamMuxer } from '@libp2p/interface'
import type { MeshError } from '../../../protocols/errors.ts'
import { guardError } from './guard-error.ts'

/** A member that libp2p's Connection type omits. */
interface Multiplexed {
  readonly muxer?: StreamMuxer
}

/** libp2p limits only open streams per protocol, which covers neither short-lived nor unnegotiated streams. */
export function watchStreams(
  libp2p: Libp2p,
  opened: (connection: Connection, stream: Stream) => void,
  refused: (peer: string, error: MeshError) => void
): void {
  libp2p.addEventListener('connection:open', ({ detail: connection }) => {
    const { muxer } = connection as Multiplexed
    if (typeof muxer?.addEventListener !== 'function') {
      const error = guardError('the stream rate limit', 'libp2p')
      refused(connection.remotePeer.toString(), error)
      connection.abort(error)
      return
    }
    muxer.addEventListener('stream', ({ detail: stream }) => opened(connection, stream))
  })
}
