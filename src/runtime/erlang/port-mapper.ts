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
import { gatedConnect } from '../gated-connect.ts'
import type { Gatekeeper } from '../ports.ts'

/** ms that a port mapper may take for an answer. A guess: it looks into a list. */
const PATIENCE = 5_000
/** Bytes of an answer: some thousand nodes on one host. */
const MOST = 2 ** 18

/** The port mappers (EPMD) of all hosts: each knows where the Erlang nodes of its own listen. */
export class PortMapper {
  readonly #port: number

  constructor(port: number) {
    this.#port = port
  }

  /**
   * Makes the node known on this host until the socket closes. Rejects with `ERR_LISTEN` where nobody maps ports here, or the name
   * is taken.
   */
  async register(registration: Registration): Promise<{ creation: number; socket: Socket }> {
    const socket = await this.#ask('127.0.0.1', encodeAlive(registration), 'ERR_LISTEN')
    try {
      for (let reply = Buffer.alloc(0); ; ) {
        const [more] = await once(socket, 'data', { signal: AbortSignal.timeout(PATIENCE) })
        reply = Buffer.concat([reply, more as Buffer])
        const creation = decodeAlive(reply)
        if (creation === undefined) continue
        // It is read on, so that its end is noticed.
        socket.resume().unref()
        return { creation, socket }
      }
    } catch (cause) {
      socket.destroy()
      throw cause instanceof MeshError
        ? cause
        : new MeshError('ERR_LISTEN', 'the port mapper gives no answer', { cause })
    }
  }

  /** Undefined where the host has no such node. Rejects with `ERR_PEER_UNREACHABLE` or `ERR_FORBIDDEN`. */
  async port(host: string, name: string, gate?: Gatekeeper): Promise<number | undefined> {
    return decodePort(await this.#answer(host, encodePortPlease(name), gate))
  }

  /** The nodes of this host. */
  async names(): Promise<Registration[]> {
    return decodeNames(await this.#answer('127.0.0.1', encodeNames()))
  }

  /** All that it says before it closes. */
  async #answer(host: string, request: Uint8Array, gate?: Gatekeeper): Promise<Buffer> {
    const socket = await this.#ask(host, request, 'ERR_PEER_UNREACHABLE', gate)
    const timer = setTimeout(() => socket.destroy(new Error('it does not answer')), PATIENCE)
    const chunks: Buffer[] = []
    let size = 0
    try {
      for await (const chunk of socket) {
        chunks.push(chunk)
        size += chunk.length
        if (size > MOST) throw new Error('it does not end')
      }
      return Buffer.concat(chunks)
    } catch (cause) {
      throw new MeshError('ERR_PEER_UNREACHABLE', `the port mapper of ${host} gives no answer`, { cause })
    } finally {
      clearTimeout(timer)
      socket.destroy()
    }
  }

  async #ask(host: string, request: Uint8Array, code: ErrorCode, gate?: Gatekeeper): Promise<Socket> {
    const socket = gatedConnect(gate, { host, port: this.#port }, (target) => connect(target))
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(PATIENCE) })
    } catch (cause) {
      socket.destroy()
      if (cause instanceof MeshError) throw cause
      const remedy = '`epmd -daemon` starts one, and so does any Erlang node'
      throw new MeshError(code, `no port mapper (epmd) answers at ${host}:${this.#port}: ${remedy}`, { cause })
    }
    socket.on('error', () => {})
    socket.write(request)
    return socket
  }
}
