/** MCP's stdio transport, over a process group. */

import { type JSONRPCMessage, serializeMessage, type Transport } from '@modelcontextprotocol/client'
import { getDefaultEnvironment } from '@modelcontextprotocol/client/stdio'
import { MeshError } from '../../../../protocols/errors.ts'
import { ProcessGroup } from '../../../system/process-group.ts'
import type { BodyBounds } from '../../bounded-body.ts'
import type { McpCommandServer } from '../config.ts'
import { LineBuffer } from './bounded-input.ts'
import { messageIn } from './exact-messages.ts'

const MAX_LOG_LINE = 1_000
/** Python's SDK logs each request by default, in two lines. The node's pings and lists would fill the log. */
const PROBE_LOG = /Processing request of type +(server\.py|Ping|List)|^ +(Ping|List\w+)Request *$/

/** A line of more than `maxBytes` ends the child. */
export interface ChildTransportOptions extends BodyBounds {
  readonly server: McpCommandServer
  /** Receives standard error, and the lines of standard output that are not JSON-RPC. */
  onOutput(line: string): void
}

/** Replaces the SDK's stdio transport, which signals only its direct child and has no hook before a line is parsed. */
export class ChildTransport implements Transport {
  onclose: Transport['onclose']
  onmessage: Transport['onmessage']
  /** Why the child stopped serving, unless `close()` came first. */
  failure: Error | undefined
  readonly #options: ChildTransportOptions
  #group: ProcessGroup | undefined
  #closed = false

  constructor(options: ChildTransportOptions) {
    this.#options = options
  }

  async start(): Promise<void> {
    const { server, maxBytes } = this.#options
    const env = { ...getDefaultEnvironment(), ...server.env }
    const group = new ProcessGroup(server.command, server.args ?? [], { env, cwd: server.cwd })
    this.#group = group
    const lines = new LineBuffer(maxBytes)
    group.child.stdout.on('data', (chunk: Buffer) => {
      try {
        for (const line of lines.split(chunk)) this.#receive(line)
      } catch (error) {
        this.#fail(error as Error)
      }
    })
    group.child.stderr.setEncoding('utf8').on('data', (text: string) => this.#log(text))
    await group.started
    void group.disconnected.then((how) => this.#fail(new Error(`The connection closed: the process ${how}.`)))
  }

  async send(message: JSONRPCMessage): Promise<void> {
    if (this.#closed || this.#group === undefined) throw new MeshError('ERR_LINK_CLOSED', 'The connection closed.')
    // A failed write ends the connection, which fails the request.
    await new Promise((resolve) => this.#group!.child.stdin.write(serializeMessage(message), resolve))
  }

  /** Fails the requests in flight at once, and resolves when the processes have ended. */
  async close(): Promise<void> {
    if (!this.#closed) {
      this.#closed = true
      this.onclose?.()
    }
    await this.#group?.end()
  }

  #fail(error: Error): void {
    if (this.#closed) return
    this.failure = error
    void this.close()
  }

  #receive(line: Uint8Array): void {
    if (this.#closed) return
    const text = new TextDecoder().decode(this.#options.guard(line))
    const message = messageIn(text)
    if (message === undefined) this.#log(text)
    else this.onmessage?.(message)
  }

  #log(text: string): void {
    for (const line of text.split(/\r?\n/)) {
      if (line !== '' && !PROBE_LOG.test(line)) this.#options.onOutput(line.slice(0, MAX_LOG_LINE).toWellFormed())
    }
  }
}
