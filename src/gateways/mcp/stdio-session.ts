import { PassThrough } from 'node:stream'
import { parseJSONRPCMessage, type Transport } from '@modelcontextprotocol/server'
import { type StdioServerHandle, serveStdio } from '@modelcontextprotocol/server/stdio'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { parsePlain } from '../../../protocols/envelope/json.ts'
import type { Agent } from '../../agent/agent.ts'
import { Catalog } from './catalog.ts'
import { createNotifyingServer, parseErrorOf } from './mesh-server.ts'
import type { ToolCallSettings } from './tool-call.ts'

/** One stdio client's connection, as lines of JSON. The CLI relays the lines, possibly from another process. */
export class StdioSession implements AsyncDisposable {
  readonly #output = new PassThrough({ objectMode: true })
  readonly #catalog: Catalog
  readonly #limit: DecodeLimit
  readonly #tasks: ToolCallSettings['tasks']
  readonly #server: StdioServerHandle
  readonly #transport: Transport = {
    start: async () => {},
    send: (message) => this.#send(message),
    close: async () => {
      this.#output.end()
      this.#transport.onclose?.()
    }
  }

  constructor(caller: Agent, expose: readonly string[], settings: ToolCallSettings, limit: DecodeLimit) {
    this.#limit = limit
    this.#tasks = settings.tasks
    this.#catalog = new Catalog(() => caller, expose)
    this.#server = serveStdio(() => createNotifyingServer(this.#catalog, settings), { transport: this.#transport })
  }

  /** The lines for the client. They end when the session is disposed. */
  get output(): AsyncIterable<string> {
    return this.#output
  }

  async receive(line: string): Promise<void> {
    try {
      const message = parseJSONRPCMessage(parsePlain(Buffer.from(line), this.#limit))
      // If the answer does not arrive, the task still shows its question.
      const answered = this.#tasks?.takeAnswer(message)?.catch(() => {})
      if (answered === undefined) this.#transport.onmessage?.(message)
    } catch (error) {
      await this.#send(parseErrorOf(error))
    }
  }

  /** Cancels the calls in flight. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#catalog.close()
    await this.#server.close()
  }

  async #send(message: object): Promise<void> {
    if (this.#output.writable) await new Promise((resolve) => this.#output.write(JSON.stringify(message), resolve))
  }
}
