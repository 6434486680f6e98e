/** Runs the connection check on libp2p's connections, and answers the probes of peers. */

import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { CONNECTION_CHECK, MAX_COUNT, NO_COUNT } from '../../protocols/connection-check/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { BoundedSet } from '../base/core/collections/bounded-map.ts'
import { systemClock } from '../system/clock.ts'
import { ConnectionCheck, type ProbeAnswer } from './core/connection-check.ts'
import type { HostLimits } from './limits.ts'
import { countReceivedBytes, ping } from './patches/internals.ts'

/** A peer has one probe in flight. The rest allows for streams whose close is still on its way. */
const MAX_PROBE_STREAMS = 8

export class ConnectionMonitor {
  /** The usual round-trip time to a peer in ms, if known. */
  readonly roundTrip: (peer: string) => number | undefined
  readonly #check: ConnectionCheck<Connection>
  readonly #counters = new WeakMap<Connection, () => number>()
  /** The peers with which this process has had a connection that is now closed. */
  readonly #lost: BoundedSet<string>

  constructor(libp2p: Libp2p, limits: HostLimits, roundTrip: (peer: string) => number | undefined) {
    this.roundTrip = roundTrip
    this.#lost = new BoundedSet(limits.connections)
    this.#check = new ConnectionCheck<Connection>({
      clock: systemClock,
      failureTimeout: limits.failureTimeout,
      roundTrip,
      // Two peers that dial each other at once keep both connections. A stream costs many times as much as a ping.
      probe: (connection, done, isRoutine) => void ((isRoutine && ping(connection)) || probe(connection)).then(done),
      received: (connection) => this.received(connection),
      abort: (connection) => {
        const message = `A connection to ${connection.remotePeer} stayed silent while the peer answered on another.`
        connection.abort(new MeshError('ERR_LINK_CLOSED', message))
      }
    })
    libp2p.addEventListener('connection:open', ({ detail: connection }) => {
      if (connection.status !== 'open') return
      this.#counters.set(connection, countReceivedBytes(connection))
      this.#check.opened(connection.remotePeer.toString(), connection, connection.direction)
    })
    libp2p.addEventListener('connection:close', ({ detail: connection }) => {
      const peer = connection.remotePeer.toString()
      this.#lost.add(peer)
      this.#check.closed(peer, connection)
    })
    const options = { maxInboundStreams: MAX_PROBE_STREAMS, runOnLimitedConnection: true }
    libp2p.handle(CONNECTION_CHECK, (stream, connection) => this.#answer(stream, connection), options).catch(() => {})
  }

  /** The bytes that have arrived on the peer's open connections, including those of incomplete Noise messages. */
  receivedFrom(peer: string): number {
    return this.#check.connections(peer).reduce((sum, connection) => sum + this.received(connection), 0)
  }

  received(connection: Connection): number {
    return this.#counters.get(connection)?.() ?? 0
  }

  async #answer(stream: Stream, { remotePeer }: Connection): Promise<void> {
    const peer = remotePeer.toString()
    const count = this.#check.connections(peer).length
    // A process that never had another connection cannot speak for those of a running copy with its identity.
    stream.send(Uint8Array.of(count > 1 || this.#lost.has(peer) ? Math.min(count, MAX_COUNT) : NO_COUNT))
    await finish(stream)
  }
}

/** Stays pending on a dead connection until that closes. Never rejects. */
export async function probe(connection: Connection): Promise<ProbeAnswer | undefined> {
  let stream: Stream | undefined
  try {
    // Without a signal, libp2p would apply its own timeout.
    const { signal } = new AbortController()
    stream = await connection.newStream(CONNECTION_CHECK, { signal, runOnLimitedConnection: true })
    for await (const chunk of stream) {
      const [count] = chunk.subarray(0, 1)
      return { connections: count === NO_COUNT ? undefined : count }
    }
    return {}
  } catch (error) {
    return (error as Error).name === 'UnsupportedProtocolError' ? {} : undefined
  } finally {
    if (stream !== undefined) void finish(stream)
  }
}

/** Closes the stream, and discards whatever else the peer sends on it. */
function finish(stream: Stream): Promise<void> {
  stream.addEventListener('message', () => {})
  return stream.close().catch((error: Error) => stream.abort(error))
}
