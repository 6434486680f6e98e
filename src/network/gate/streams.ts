/** Observes every inbound stream before protocol negotiation, for rate limiting. */

import type { Connection, Libp2p, Stream, StreamMuxer } from '@libp2p/interface'

/** A member that libp2p's Connection type omits. */
interface Multiplexed {
  readonly muxer?: StreamMuxer
}

/** libp2p limits only open streams per protocol, which covers neither short-lived nor unnegotiated streams. */
export function watchStreams(libp2p: Libp2p, opened: (connection: Connection, stream: Stream) => void): void {
  libp2p.addEventListener('connection:open', ({ detail: connection }) => {
    const { muxer } = connection as Multiplexed
    muxer?.addEventListener('stream', ({ detail: stream }) => opened(connection, stream))
  })
}
