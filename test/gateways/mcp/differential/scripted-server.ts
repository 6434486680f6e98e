/** An MCP server of one revision that sends the messages of a script, and records what it receives. */

import { once } from 'node:events'
import { createServer as createHttpServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { type AddressInfo, createServer, type Server as Listener, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import type { Scope } from '../kit.ts'
import type { Server } from './routes.ts'
import { type Json, linesOf, parse, type Revision, SPEC, stringify } from './wire.ts'

/** How the server handles one request. */
export interface Script {
  /** Sent to the client first. */
  readonly request: Json | undefined
  readonly notifications: readonly Json[]
  /** `{ result }` or `{ error }` */
  readonly response: Json
}

type Send = (message: Json) => void

const SCRIPTED = ['tools/call', 'prompts/get', 'resources/read', 'completion/complete']
const CACHEABLE = /\/(list|read|discover)$/
const capabilities = { tools: {}, resources: {}, prompts: {}, completions: {}, logging: {} }
const serverInfo = { name: 'scripted', version: '1.0.0' }

export class ScriptedServer {
  readonly #revision: Revision
  readonly #lists: Json
  readonly #answers = new Map<string, (answer: Json) => void>()
  #lastId = 0
  script: Script = { request: undefined, notifications: [], response: { result: {} } }
  /** The parameters of the latest scripted request, and the client's answer to the script's request. */
  received: { params: Json; answer: Json | undefined } | undefined

  /** `lists` holds the result of each list method. */
  constructor(revision: Revision, lists: Json) {
    this.#revision = revision
    this.#lists = lists
  }

  /** The command only connects its standard streams to this process. */
  async listen(scope: Scope, transport: 'HTTP' | 'stdio'): Promise<Server> {
    const listener: Listener =
      transport === 'HTTP'
        ? createHttpServer((request, response) => void this.#serveHttp(request, response))
        : createServer({ noDelay: true }, (socket) => void this.#serveLines(socket).catch(() => socket.destroy()))
    const sockets = new Set<Socket>()
    listener.on('connection', (socket) => sockets.add(socket)).listen(0, '127.0.0.1')
    scope.defer(() => {
      listener.close()
      for (const socket of sockets) socket.destroy()
    })
    await once(listener, 'listening')
    const { port } = listener.address() as AddressInfo
    if (transport === 'HTTP') return { url: `http://127.0.0.1:${port}/mcp` }
    const pipe = `process.stdin.pipe(net.connect(${port}, '127.0.0.1').setNoDelay()).pipe(process.stdout)`
    return { command: process.execPath, args: ['-e', pipe] }
  }

  async #serveLines(socket: Socket): Promise<void> {
    for await (const line of linesOf(socket)) {
      void this.#handle(parse(line), (message) => socket.write(`${stringify({ jsonrpc: '2.0', ...message })}\n`))
    }
  }

  async #serveHttp(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.method !== 'POST') return void response.writeHead(405).end()
    const received = parse(await text(request))
    const isRequest = 'id' in received && 'method' in received
    response.writeHead(isRequest ? 200 : 202, isRequest ? { 'content-type': 'text/event-stream' } : {})
    await this.#handle(received, (message) => response.write(`data: ${stringify({ jsonrpc: '2.0', ...message })}\n\n`))
    response.end()
  }

  async #handle({ jsonrpc: _version, id, ...message }: Json, send: Send): Promise<void> {
    const { method, params = {} } = message
    if (id === undefined) return
    if (method === undefined) return this.#answers.get(id)?.(message)
    const response = SCRIPTED.includes(method) ? await this.#play(params, send) : this.#describe(method)
    if (this.#revision === '2025-11-25' || 'error' in response) return send({ id, ...response })
    const cache = CACHEABLE.test(method) && !response.result.inputRequests && { ttlMs: 0, cacheScope: 'private' }
    send({ id, result: { resultType: 'complete', ...cache, ...response.result } })
  }

  #describe(method: string): Json {
    const revision = this.#revision
    const results: Json =
      revision === '2025-11-25'
        ? { initialize: { protocolVersion: revision, capabilities, serverInfo }, ping: {}, 'logging/setLevel': {} }
        : {
            'server/discover': {
              supportedVersions: [revision],
              capabilities,
              _meta: { [`${SPEC}serverInfo`]: serverInfo }
            }
          }
    const result = results[method] ?? this.#lists[method]
    return result === undefined ? { error: { code: -32601, message: 'Method not found' } } : { result }
  }

  async #play({ inputResponses, ...params }: Json, send: Send): Promise<Json> {
    const { request, notifications, response } = this.script
    let answer = inputResponses && { result: inputResponses.question }
    if (request !== undefined && answer === undefined) {
      if (this.#revision === '2026-07-28') {
        return { result: { resultType: 'input_required', inputRequests: { question: request } } }
      }
      answer = await this.#ask(request, send)
    }
    this.received = { params, answer }
    const { progressToken, [`${SPEC}logLevel`]: logLevel } = params._meta ?? {}
    for (const { method, params } of notifications) {
      if (method === 'notifications/progress') {
        if (progressToken !== undefined) send({ method, params: { ...params, progressToken } })
      } else if (this.#revision === '2025-11-25' || logLevel !== undefined) send({ method, params })
    }
    return response
  }

  #ask(request: Json, send: Send): Promise<Json> {
    const id = `server-${++this.#lastId}`
    send({ id, ...request })
    return new Promise((resolve) => this.#answers.set(id, resolve))
  }
}
