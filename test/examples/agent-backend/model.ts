import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

/** Paces the clients, which wait for each answer. */
const WORD_MS = 40

export const answerTo = (prompts: readonly string[]): string => `You said: ${prompts.join(' ')}`

/** Mock model that counts its calls and can pause an answer. A URL's path names the calling process. */
export class Model implements AsyncDisposable {
  /** Every call, with its last prompt. */
  readonly calls: { caller: string; prompt: string }[] = []
  readonly #holds = new Map<string, Promise<void>>()
  readonly #server = createServer((request, response) =>
    this.#answer(request, response).catch(() => response.destroy())
  )

  static async start(): Promise<Model> {
    const model = new Model()
    await once(model.#server.listen(0, '127.0.0.1'), 'listening')
    return model
  }

  /** Calls from a process whose name starts with `broken` fail, as with an expired API key. */
  urlFor(name: string): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/${name}`
  }

  /** The processes that have sent a prompt, in order and with repetitions. */
  callersOf(prompt: string): string[] {
    return this.calls.flatMap((call) => (call.prompt === prompt ? call.caller : []))
  }

  /** Pauses the answers to a prompt after their first word, until the returned function is called. */
  hold(prompt: string): () => void {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#holds.set(prompt, promise)
    return resolve
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const caller = request.url!.slice(1)
    const prompts = (await json(request)) as string[]
    const prompt = prompts.at(-1)!
    this.calls.push({ caller, prompt })
    if (caller.startsWith('broken')) return void response.writeHead(401).end()
    for (const word of answerTo(prompts).split(/(?= )/)) {
      response.write(word)
      await Promise.all([sleep(WORD_MS), this.#holds.get(prompt)])
    }
    response.end()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close().closeAllConnections()
  }
}
