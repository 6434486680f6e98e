/** Gives the circuits of libp2p's relay server backpressure, and a live connection to their destination. */

import type { Connection, PeerId, Stream } from '@libp2p/interface'
import { bestOf } from '../dialing/transports.ts'

/** Bytes per direction that may wait between a circuit's two streams before the source is paused. */
const MAX_QUEUED_BYTES = 2 ** 18

/** Private members of the server. Both calls for one circuit get the same `options`. */
interface Server {
  handleConnect?(hop: { stream: { unwrap(): Stream } }, options: object): Promise<void>
  stopHop?(stop: { connection: Connection }, options: object): Promise<Stream | undefined>
}

export function manageCircuits(relay: object, connectionsTo: (peer: PeerId) => Connection[]): void {
  const server = relay as Server
  const [connect, stop] = [server.handleConnect?.bind(server), server.stopHop?.bind(server)]
  if (connect === undefined || stop === undefined) return
  const destinations = new WeakMap<object, Stream>()

  // libp2p tries only the oldest connection, which is the dead one after the destination has dialled again.
  server.stopHop = async (request, options) => {
    for (;;) {
      const connection = bestOf(connectionsTo(request.connection.remotePeer))
      if (connection === undefined) return undefined
      const stream = await stop({ ...request, connection }, options).catch(() => undefined)
      if (stream !== undefined) destinations.set(options, stream)
      if (stream !== undefined || connection.status === 'open') return stream
    }
  }

  // libp2p unwraps the source's stream just before it joins the two.
  server.handleConnect = (hop, options) => {
    const unwrap = hop.stream.unwrap.bind(hop.stream)
    hop.stream.unwrap = () => {
      const [source, destination] = [unwrap(), destinations.get(options)]
      if (destination !== undefined) {
        limitQueue(source, destination)
        limitQueue(destination, source)
      }
      return source
    }
    return connect(hop, options)
  }
}

/** libp2p reads `from` into an unbounded queue, from which it writes to `to`. */
function limitQueue(from: Stream, to: Stream): void {
  let queued = 0
  const resume = (): void => {
    if (from.readStatus === 'paused') from.resume()
  }
  from.addEventListener('message', ({ data }) => {
    queued += data.byteLength
    if (queued > MAX_QUEUED_BYTES && from.readStatus === 'readable') from.pause()
  })
  // libp2p stops listening at this event, so the unread data has to reach it first.
  from.addEventListener('remoteCloseWrite', resume)
  const send = to.send.bind(to)
  to.send = (data) => {
    queued -= data.byteLength
    if (queued <= MAX_QUEUED_BYTES) resume()
    return send(data)
  }
}
