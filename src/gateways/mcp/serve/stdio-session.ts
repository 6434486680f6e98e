import { PassThrough } from 'node:stream'
import {
  isJSONRPCRequest,
  type JSONRPCMessage,
  ProtocolErrorCode,
  parseJSONRPCMessage,
  type Transport
} from '@modelcontextprotocol/server'
import { type StdioServerHandle, serveStdio } from '@modelcontextprotocol/server/stdio'
import { parsePlain } from '../../../../protocols/envelope/json/json.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import { ClientSession } from '../calls/client-session.ts'
import { CallerView, type ViewSettings } from './caller-view.ts'
import { createNotifyingServer, parseErrorOf } from './mesh-server.ts'

/** Holds a request until the node has joined the mesh, like `JoinGate.hold`. */
type Hold = () => Promise<void> | undefined

/** One stdio client's connection, as lines of JSON. The CLI relays the lines, possibly from another process. */
export class StdioSession implements AsyncDisposable {
  readonly #output = new PassThrough({ objectMode: true })
  readonly #view: CallerView
  readonly #session: ClientSession
  /** The `subscriptions/listen` requests, by id. */
  readonly #listens = new Map<unknown, AbortController>()
  readonly #server: StdioServerHandle
  readonly #hold: Hold | undefined
  readonly #transport: Transport = {
    start: async () => {},
    send: (message) => this.#send(message),
    close: async () => {
      this.#output.end()
      this.#transport.onclose?.()
    }
  }

  constructor(caller: Agent, expose: readonly string[], settings: ViewSettings, hold?: Hold) {
    this.#hold = hold
    const view = new CallerView(() => caller, expose, settings)
    this.#view = view
    this.#session = new ClientSession(view.hosted, crypto.randomUUID())
    const create = async () => createNotifyingServer(view, this.#session, await view.instructions())
    this.#server = serveStdio(create, { transport: this.#transport })
  }

  /** The lines for the client. They end when the session is disposed. */
  get output(): AsyncIterable<string> {
    return this.#output
  }

  async receive(line: string): Promise<void> {
    try {
      const message = parsePlain(Buffer.from(line), this.#view.settings.limit)
      parseJSONRPCMessage(message)
      if (!(await this.#admit(message))) return
      // An answer fails only if its host is gone, which also ends the call or leaves the task's question open.
      if (this.#view.takeAnswer(message)?.catch(() => {}) === undefined) this.#dispatch(message as JSONRPCMessage)
    } catch (error) {
      await this.#send(parseErrorOf(error))
    }
  }

  /** Cancels the calls in flight, and ends the client's sessions. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#view.catalog.close()
    this.#session.close()
    await this.#server.close()
    await this.#view.hosted.pins.end(this.#session.id)
  }

  /** Answers a request with an error if the node does not know the mesh's agents in time. */
  async #admit(request: unknown): Promise<boolean> {
    if (!isJSONRPCRequest(request) || request.method === 'ping') return true
    try {
      await this.#hold?.()
      return true
    } catch (cause) {
      const error = { code: ProtocolErrorCode.InternalError, message: (cause as Error).message }
      await this.#send({ jsonrpc: '2.0', id: request.id, error })
      return false
    }
  }

  #dispatch(message: JSONRPCMessage): void {
    const method = propertyOf(message, 'method')
    if (method === 'notifications/cancelled') this.#endListen(propertyOf(propertyOf(message, 'params'), 'requestId'))
    if (method !== 'subscriptions/listen') {
      this.#transport.onmessage?.(message)
      return
    }
    const id = propertyOf(message, 'id')
    const ended = new AbortController()
    this.#endListen(id)
    this.#listens.set(id, ended)
    void this.#view.listen(message, this.#session, ended.signal).then(() => {
      if (!ended.signal.aborted) this.#transport.onmessage?.(message)
    })
  }

  #endListen(id: unknown): void {
    this.#listens.get(id)?.abort()
    this.#listens.delete(id)
  }

  async #send(message: object): Promise<void> {
    if (this.#output.writable) await new Promise((resolve) => this.#output.write(JSON.stringify(message), resolve))
  }
}
