/** Gives the circuits of libp2p's relay server backpressure and a live connection to their destination, and reports its limits. */

import type { Connection, PeerId, Stream } from '@libp2p/interface'
import type { RelayLimit } from '../../../protocols/relay-notice/codec.ts'
import { bestOf } from '../dialing/transports.ts'

/** Bytes per direction that may wait between a circuit's two streams before the source is paused. */
const MAX_QUEUED_BYTES = 2 ** 18

const LIMIT_ERRORS: Readonly<Record<string, RelayLimit>> = {
  TransferLimitError: 'connectionBytes',
  DurationLimitError: 'connectionTime'
}

/** See `Host.onRelayLimit`. */
export type LimitListener = (to: string, limit: RelayLimit, peer: string) => Promise<void> | undefined

/** Private members of the server. Both calls for one circuit get the same `options`. */
interface Server {
  reservationStore?: { reserve(peer: PeerId, ...rest: unknown[]): { status: string } }
  handleConnect?(hop: { connection: Connection; stream: { unwrap(): Stream } }, options: object): Promise<void>
  stopHop?(stop: { connection: Connection }, options: object): Promise<Stream | undefined>
}

export function manageCircuits(
  relay: object,
  connectionsTo: (peer: PeerId) => Connection[],
  onLimit: LimitListener
): void {
  const server = relay as Server
  const [connect, stop] = [server.handleConnect?.bind(server), server.stopHop?.bind(server)]
  if (connect === undefined || stop === undefined) return
  const destinations = new WeakMap<object, { stream: Stream; peer: PeerId }>()
  reportRefusals(server, onLimit)

  // libp2p tries only the oldest connection, which is the dead one after the destination has dialled again.
  server.stopHop = async (request, options) => {
    for (;;) {
      const connection = bestOf(connectionsTo(request.connection.remotePeer))
      if (connection === undefined) return undefined
      const stream = await stop({ ...request, connection }, options).catch(() => undefined)
      if (stream !== undefined) destinations.set(options, { stream, peer: connection.remotePeer })
      if (stream !== undefined || connection.status === 'open') return stream
    }
  }

  // libp2p unwraps the source's stream just before it joins the two.
  server.handleConnect = (hop, options) => {
    const unwrap = hop.stream.unwrap.bind(hop.stream)
    hop.stream.unwrap = () => {
      const [source, destination] = [unwrap(), destinations.get(options)]
      if (destination !== undefined) {
        const [a, b] = [String(hop.connection.remotePeer), String(destination.peer)]
        limitQueue(source, destination.stream)
        limitQueue(destination.stream, source)
        beforeLimitReset([source, destination.stream], (limit) =>
          Promise.all([onLimit(a, limit, b), onLimit(b, limit, a)])
        )
      }
      return source
    }
    return connect(hop, options)
  }
}

function reportRefusals({ reservationStore: store }: Server, onLimit: LimitListener): void {
  if (store === undefined) return
  const reserve = store.reserve.bind(store)
  store.reserve = (peer, ...rest) => {
    const result = reserve(peer, ...rest)
    if (result.status === 'RESERVATION_REFUSED') void onLimit(String(peer), 'reservations', String(peer))
    return result
  }
}

/** Delays the reset at a limit until `notify` resolves, so that both ends know the reason when their calls fail. */
function beforeLimitReset(streams: Stream[], notify: (limit: RelayLimit) => Promise<unknown>): void {
  let notified: Promise<unknown> | undefined
  for (const stream of streams) {
    const abort = stream.abort.bind(stream)
    stream.abort = (error) => {
      const limit = LIMIT_ERRORS[error.name]
      if (limit === undefined || stream.status !== 'open') return abort(error)
      for (const each of streams) each.send = () => true
      notified ??= notify(limit)
      void notified.then(() => abort(error))
    }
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
