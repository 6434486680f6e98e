/** The AutoNAT v2 server, and the client's handler for dial-backs. */

import type { Connection, Stream } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { NatComponents } from './components.ts'
import { dial } from './dial.ts'
import {
  DIAL_BACK,
  DIAL_REQUEST,
  Dialled,
  type DialResponse,
  NatStream,
  nonceOf,
  Response,
  readRequest,
  responseFields
} from './messages.ts'
import { hostOf } from './observed-addresses.ts'

/** Covers a whole request, including the dial. */
const TIMEOUT_MS = 8_000
const MAX_CONCURRENT_REQUESTS = 16

/** Dials only the IP address that the request came from, so it cannot be used against a third party. */
export class DialBack {
  readonly #components: NatComponents
  #asking = 0

  constructor(components: NatComponents) {
    this.#components = components
  }

  async start(): Promise<void> {
    await this.#components.registrar.handle(DIAL_REQUEST, (stream, connection) => this.#asked(stream, connection), {
      maxInboundStreams: 2
    })
  }

  async stop(): Promise<void> {
    await this.#components.registrar.unhandle(DIAL_REQUEST)
  }

  async #asked(stream: Stream, connection: Connection): Promise<void> {
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    const exchange = new NatStream(stream, signal)
    this.#asking++
    try {
      await exchange.write(responseFields(await this.#answer(exchange, connection, signal)))
      await exchange.close()
    } catch (error) {
      exchange.abort(error)
    } finally {
      this.#asking--
    }
  }

  async #answer(exchange: NatStream, connection: Connection, signal: AbortSignal): Promise<DialResponse> {
    const none = { index: 0, dialled: Dialled.unused }
    const request = readRequest(await exchange.read())
    if (request === undefined || this.#asking > MAX_CONCURRENT_REQUESTS) return { status: Response.rejected, ...none }
    const asker = hostOf(connection.remoteAddr)
    const index = request.addresses.findIndex((address) => connection.direct && hostOf(address) === asker)
    if (index < 0) return { status: Response.refused, ...none }
    const dialled = await this.#dial(request.addresses[index]!, connection, request.nonce, signal)
    return { status: Response.ok, index, dialled }
  }

  async #dial(address: Multiaddr, { remotePeer }: Connection, nonce: bigint, signal: AbortSignal): Promise<number> {
    let connection: Connection
    try {
      // Leave time to send the response.
      const dialling = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS / 2)])
      connection = await dial(this.#components, remotePeer, address, { signal: dialling })
    } catch {
      return Dialled.failed
    }
    try {
      const exchange = new NatStream(await connection.newStream(DIAL_BACK, { signal }), signal)
      await exchange.write([[1, nonce]])
      await exchange.read()
      return Dialled.ok
    } catch {
      return Dialled.noDialBack
    } finally {
      await connection.close({ signal }).catch((error: Error) => connection.abort(error))
    }
  }
}

/** Receives the dial-backs that this host requested. The nonce proves that a dial came from the peer that was asked. */
export class ReceivedDialBacks {
  readonly #expected = new Set<bigint>()
  readonly #components: NatComponents

  constructor(components: NatComponents) {
    this.#components = components
  }

  async start(): Promise<void> {
    await this.#components.registrar.handle(DIAL_BACK, (stream) => this.#dialled(stream), { maxInboundStreams: 2 })
  }

  async stop(): Promise<void> {
    await this.#components.registrar.unhandle(DIAL_BACK)
  }

  expect(nonce: bigint): void {
    this.#expected.add(nonce)
  }

  /** Returns whether the dial-back arrived, and forgets the nonce. */
  settle(nonce: bigint): boolean {
    return !this.#expected.delete(nonce)
  }

  async #dialled(stream: Stream): Promise<void> {
    const exchange = new NatStream(stream, AbortSignal.timeout(TIMEOUT_MS))
    try {
      this.#expected.delete(nonceOf(await exchange.read(), 1))
      // Status 0 (OK) encodes as an empty message.
      await exchange.write([])
      await exchange.close()
    } catch (error) {
      exchange.abort(error)
    }
  }
}
