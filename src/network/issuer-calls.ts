/** Carries the calls of `protocols/invitations`: one request and one reply on a libp2p stream. */

import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import {
  INVITATIONS,
  MAX_REPLY_BYTES,
  MAX_REQUEST_BYTES,
  MAX_STRANGER_BYTES
} from '../../protocols/invitations/constants.ts'
import { Limiter } from '../base/limiter.ts'
import type { IssuerChannel } from '../base/ports.ts'
import { parsePeer } from './dialing/dialer.ts'
import { bestOf } from './dialing/transports.ts'
import { streamRefused, unreachable } from './errors.ts'

/** Well below the 32 streams of a protocol that libp2p accepts, because closed ones count for a moment longer. */
const MAX_CALLS = 8

export class IssuerCalls implements IssuerChannel {
  readonly #libp2p: Libp2p
  readonly #timeout: number
  readonly #isStranger: (connection: Connection) => boolean
  readonly #calls = new Limiter(MAX_CALLS)

  /** `timeout` bounds a call, in ms. */
  constructor(libp2p: Libp2p, timeout: number, isStranger: (connection: Connection) => boolean) {
    this.#libp2p = libp2p
    this.#timeout = timeout
    this.#isStranger = isStranger
  }

  serve(answer: Parameters<IssuerChannel['serve']>[0]): void {
    const handle = async (stream: Stream, connection: Connection): Promise<void> => {
      const signal = AbortSignal.timeout(this.#timeout)
      const maxDataLength = this.#isStranger(connection) ? MAX_STRANGER_BYTES : MAX_REQUEST_BYTES
      const frames = lpStream(stream, { maxDataLength, maxBufferSize: 2 * maxDataLength })
      const request = await frames.read({ signal })
      await frames.write(await answer(connection.remotePeer.toString(), request.slice()), { signal })
      await stream.close({ signal })
    }
    this.#libp2p.handle(INVITATIONS, handle, { runOnLimitedConnection: true }).catch(() => {})
  }

  call(peer: string, request: Uint8Array): Promise<Uint8Array> {
    return this.#calls.run(async () => {
      const connection = bestOf(this.#libp2p.getConnections(parsePeer(peer)))
      if (connection === undefined) throw unreachable(peer, 'the connection has closed')
      return this.callOn(connection, request)
    })
  }

  async callOn(connection: Connection, request: Uint8Array): Promise<Uint8Array> {
    const signal = AbortSignal.timeout(this.#timeout)
    let stream: Stream | undefined
    try {
      stream = await connection.newStream(INVITATIONS, { signal, runOnLimitedConnection: true })
      const frames = lpStream(stream, { maxDataLength: MAX_REPLY_BYTES, maxBufferSize: 2 * MAX_REPLY_BYTES })
      await frames.write(request, { signal })
      const reply = (await frames.read({ signal })).slice()
      stream.close({ signal }).catch((error: Error) => stream!.abort(error))
      return reply
    } catch (cause) {
      stream?.abort(cause as Error)
      throw streamRefused(connection.remotePeer.toString(), INVITATIONS, cause)
    }
  }
}
