/** Client for the Erlang Port Mapper Daemon (epmd), which maps a host's node names to ports. */

import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import {
  decodeAlive,
  decodeNames,
  decodePort,
  encodeAlive,
  encodeNames,
  encodePortPlease
} from '../../../protocols/distributed-erlang/epmd.ts'
import type { Registration } from '../../../protocols/distributed-erlang/messages.ts'
import { type ErrorCode, MeshError } from '../../../protocols/errors.ts'
import type { Gatekeeper } from '../../base/ports.ts'
import { gatedConnect } from '../../system/gated-connect.ts'
import { readBody } from '../bounded-body.ts'

const TIMEOUT_MS = 5_000
/** Enough for several thousand nodes on one host. */
const MAX_RESPONSE_BYTES = 2 ** 18

export class PortMapper {
  readonly #port: number

  constructor(port: number) {
    this.#port = port
  }

  /**
   * Registers the node until the socket closes. Rejects with `ERR_LISTEN` if epmd is not running or the name is taken.
   */
  async register(registration: Registration): Promise<{ creation: number; socket: Socket }> {
    const socket = await this.#ask('127.0.0.1', encodeAlive(registration), 'ERR_LISTEN')
    try {
      for (let reply = Buffer.alloc(0); ; ) {
        const [more] = await once(socket, 'data', { signal: AbortSignal.timeout(TIMEOUT_MS) })
        reply = Buffer.concat([reply, more as Buffer])
        const creation = decodeAlive(reply)
        if (creation === undefined) continue
        // Keep reading to detect the close.
        socket.resume().unref()
        return { creation, socket }
      }
    } catch (cause) {
      socket.destroy()
      throw cause instanceof MeshError
        ? cause
        : new MeshError('ERR_LISTEN', 'The port mapper (epmd) did not answer the registration', { cause })
    }
  }

  /** Returns undefined if the host has no such node. Rejects with `ERR_PEER_UNREACHABLE` or `ERR_FORBIDDEN`. */
  async port(host: string, name: string, gate?: Gatekeeper): Promise<number | undefined> {
    return decodePort(await this.#answer(host, encodePortPlease(name), gate))
  }

  /** Lists the nodes registered on this host. */
  async names(): Promise<Registration[]> {
    return decodeNames(await this.#answer('127.0.0.1', encodeNames()))
  }

  /** Sends a request and reads until epmd closes the connection. */
  async #answer(host: string, request: Uint8Array, gate?: Gatekeeper): Promise<Buffer> {
    const socket = await this.#ask(host, request, 'ERR_PEER_UNREACHABLE', gate)
    const timer = setTimeout(() => socket.destroy(new Error('The request timed out')), TIMEOUT_MS)
    try {
      return Buffer.from(await readBody(socket, MAX_RESPONSE_BYTES))
    } catch (cause) {
      const message = `The port mapper (epmd) on ${host} did not send a complete response`
      throw new MeshError('ERR_PEER_UNREACHABLE', message, { cause })
    } finally {
      clearTimeout(timer)
      socket.destroy()
    }
  }

  async #ask(host: string, request: Uint8Array, code: ErrorCode, gate?: Gatekeeper): Promise<Socket> {
    const socket = gatedConnect(gate, { host, port: this.#port }, (target) => connect(target))
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(TIMEOUT_MS) })
    } catch (cause) {
      socket.destroy()
      if (cause instanceof MeshError) throw cause
      const remedy = 'start one with `epmd -daemon`'
      throw new MeshError(code, `no port mapper (epmd) answers at ${host}:${this.#port}: ${remedy}`, { cause })
    }
    socket.on('error', () => {})
    socket.write(request)
    return socket
  }
}
