/** The exchange of protocol levels on each new libp2p connection. See protocols/level.md. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { MeshError } from '../../protocols/errors.ts'
import {
  decodeVersion,
  encodeVersion,
  incompatible,
  LEVEL,
  MAX_VERSION_BYTES,
  PROTOCOL_LEVEL,
  RELEASE,
  type Version
} from '../../protocols/level.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import type { Gatekeeper } from '../base/ports.ts'
import { type ConnectionCheck, holdConnections } from './patches/held-connections.ts'

const MESH_PROTOCOLS = '/phoenix/'
/** How long a refused connection stays open so that the peer can read this node's version and name it too. */
const FAREWELL_MS = 2_000
const MAX_REFUSALS = 1_024
const NO_LEVEL: Version = { level: 0 }

interface Exchange {
  /** The peer's answer. Undefined after a failed attempt, so that the next stream asks again. */
  version: Promise<Version> | undefined
  /** Resolves once the peer has read this node's version. */
  readonly answered: PromiseWithResolvers<void>
}

/**
 * Keeps nodes of different protocol levels apart. No stream of a mesh protocol or of gossipsub reaches its handler or
 * its opener until the peer has named this node's level. The exchange runs beside the negotiation of a connection's
 * first streams, so it adds no round trip.
 *
 * A peer that names no level may be a plain libp2p host, such as a relay. It is refused only once it turns out to
 * speak a mesh protocol.
 */
export class LevelCheck implements ConnectionCheck {
  readonly #gate: Pick<Gatekeeper, 'onRefused'>
  readonly #timeout: number
  readonly #exchanges = new WeakMap<Connection, Exchange>()
  /** The peers whose latest connection was refused, each with its `ERR_INCOMPATIBLE`. */
  readonly #refusals = new BoundedMap<string, MeshError>(MAX_REFUSALS)

  /** `components` are libp2p's. `timeout` bounds the exchange, in ms. */
  constructor(components: object, gate: Pick<Gatekeeper, 'onRefused'>, timeout: number) {
    this.#gate = gate
    this.#timeout = timeout
    holdConnections(components, this)
  }

  /** `broadcastProtocols` are gossipsub's ids, which plain libp2p hosts may speak too. */
  attach(libp2p: Libp2p, broadcastProtocols: readonly string[]): void {
    const options = { maxInboundStreams: 2, runOnLimitedConnection: true }
    libp2p.handle(LEVEL, (stream, connection) => this.#answer(stream, connection), options).catch(() => {})
    libp2p.use(async (stream, connection, next) => {
      const { protocol } = stream
      if (protocol.startsWith(MESH_PROTOCOLS) && protocol !== LEVEL) await this.check(connection)
      else if (broadcastProtocols.includes(protocol) && (await this.#versionOf(connection)).level !== PROTOCOL_LEVEL)
        throw new MeshError('ERR_UNSUPPORTED', 'Only nodes of the same protocol level exchange broadcasts.')
      next(stream, connection)
    })
  }

  /** The `ERR_INCOMPATIBLE` with which the peer's latest connection was refused, if it was. */
  refusalOf(peer: string): MeshError | undefined {
    return this.#refusals.get(peer)
  }

  // ---- ConnectionCheck ---------------------------------------------------------------------------------------------

  /** Starts the exchange. After a refusal, the next dial waits for its result. It then fails, and the caller backs off. */
  holds(connection: Connection): boolean {
    this.#versionOf(connection).catch(() => {})
    return this.#refusals.size > 0 && this.#refusals.has(connection.remotePeer.toString())
  }

  /** Closes the connection and rejects, unless the peer has this node's level. */
  async check(connection: Connection): Promise<void> {
    const version = await this.#versionOf(connection)
    if (version.level === PROTOCOL_LEVEL) return
    const peer = connection.remotePeer.toString()
    const cause = incompatible('the peer', version, 'this node')
    // The peer may be upgraded soon, so callers treat it like any peer that is down, and their messages wait.
    const error = new MeshError('ERR_PEER_UNREACHABLE', `Peer ${peer} cannot be reached: ${cause.message}`, {
      cause,
      details: { peer, reason: cause.message.replace(/\.$/, '') }
    })
    this.#refusals.touch(peer, cause)
    if (version !== NO_LEVEL)
      await Promise.race([this.#exchangeOn(connection).answered.promise, sleep(FAREWELL_MS, undefined, { ref: false })])
    if (connection.status === 'open') this.#gate.onRefused(peer, cause)
    connection.abort(error)
    throw error
  }

  released(): void {}

  // ---- the exchange ------------------------------------------------------------------------------------------------

  #exchangeOn(connection: Connection): Exchange {
    const exchange = this.#exchanges.get(connection) ?? { version: undefined, answered: Promise.withResolvers() }
    this.#exchanges.set(connection, exchange)
    return exchange
  }

  #versionOf(connection: Connection): Promise<Version> {
    const exchange = this.#exchangeOn(connection)
    exchange.version ??= this.#ask(connection).catch((error: Error) => {
      if (error.name === 'UnsupportedProtocolError') return NO_LEVEL
      exchange.version = undefined
      throw error
    })
    return exchange.version
  }

  async #ask(connection: Connection): Promise<Version> {
    const signal = AbortSignal.timeout(this.#timeout)
    const stream = await connection.newStream(LEVEL, { signal, runOnLimitedConnection: true })
    try {
      const answer = await lpStream(stream, { maxDataLength: MAX_VERSION_BYTES }).read({ signal })
      const version = decodeVersion(answer.subarray())
      if (version.level === PROTOCOL_LEVEL) this.#refusals.delete(connection.remotePeer.toString())
      stream.close({ signal }).catch((error: Error) => stream.abort(error))
      return version
    } catch (error) {
      stream.abort(error as Error)
      throw error
    }
  }

  async #answer(stream: Stream, connection: Connection): Promise<void> {
    const signal = AbortSignal.timeout(this.#timeout)
    stream.addEventListener('close', () => this.#exchangeOn(connection).answered.resolve())
    await lpStream(stream).write(encodeVersion({ level: PROTOCOL_LEVEL, release: RELEASE }), { signal })
    await stream.close({ signal })
  }
}
