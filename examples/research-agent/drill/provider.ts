// A mock of both providers. It keeps a ledger of calls, and can hold streams and have an outage.
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Answer, anthropic, openai, openaiResponse, type StreamEvent } from './formats.ts'

const CUTS = ['reset', 'early end', 'error event'] as const
const FAULTS = [...CUTS, 503, 429, 500, 'hang-up'] as const
type Fault = (typeof FAULTS)[number]

/** A stream is held or cut after this many events, which include its first two words. */
const FIRST_EVENTS = 4

export interface Call {
  api: 'openai' | 'anthropic'
  /** The first word of the prompt. The tool loop's calls are 'Plan' and 'Report'. */
  task: string
  /** A job's topic, or a question such as `topic/1`. With `task`, it identifies a call across releases. */
  subject: string
  /** The API key, which names the worker's process. */
  worker: string
  /** The client has closed the connection of an 'abandoned' call. Only a 'finished' call is billed. */
  state: 'open' | 'held' | 'finished' | 'abandoned' | Fault
  at: number
  text: string
  tokens: number
}

interface Body {
  stream?: boolean
  input?: Item[]
  messages?: Item[]
}
type Item = { type?: string; role?: string; content?: string | { text: string }[] }

function identify({ input, messages }: Body): Pick<Call, 'api' | 'task' | 'subject'> {
  const content = (input ?? messages)?.find(({ role }) => role === 'user')?.content ?? ''
  const [word = '', subject = ''] = (
    typeof content === 'string' ? content : content.map(({ text }) => text).join('')
  ).split(/: |\n/)
  const turn = input?.some(({ type }) => type === 'function_call_output') ? 'Report' : 'Plan'
  return { api: input ? 'openai' : 'anthropic', task: word === 'Research' ? turn : word, subject }
}

/** No two answers have the same words, so a text that mixes two calls matches neither. */
function compose(id: number, task: string, subject: string): Answer {
  return {
    id: String(id),
    words: task === 'Plan' ? [] : Array.from({ length: 8 }, (_, index) => `${task}-${id}.${index} `),
    questions: task === 'Plan' ? [`${subject}/1`, `${subject}/2`] : [],
    usage: { input_tokens: 900 + (id % 97), output_tokens: 8 }
  }
}

export class Provider {
  readonly ledger: Call[] = []
  readonly server = createServer((request, response) => this.#serve(request, response).catch(() => response.destroy()))
  /** While this is set, each API goes through the faults in turn. That includes the streams that have begun. */
  isDown = false
  #faults = { openai: 0, anthropic: 0 }
  #hold: { matches: (call: Call) => boolean; released: PromiseWithResolvers<void> } | undefined

  get held(): Call[] {
    return this.ledger.filter(({ state }) => state === 'held')
  }

  /** Holds the matching streams after their first words, until `release()`. */
  hold(matches: (call: Call) => boolean): void {
    this.#hold = { matches, released: Promise.withResolvers() }
  }

  release(): void {
    this.#hold?.released.resolve()
    this.#hold = undefined
  }

  #fault({ api }: Call, choices: readonly Fault[]): Fault | undefined {
    return this.isDown ? choices[this.#faults[api]++ % choices.length] : undefined
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = (await json(request)) as Body
    const worker = String(request.headers['x-api-key'] ?? request.headers.authorization).replace('Bearer ', '')
    const call: Call = { ...identify(body), worker, state: 'open', at: Date.now(), text: '', tokens: 0 }
    const answer = compose(this.ledger.push(call), call.task, call.subject)
    const format = { openai, anthropic }[call.api]
    const send = (event: StreamEvent) => response.write(`event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`)
    const reply = (status: number, value: object) =>
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(value))
    const fail = (fault: Fault) => {
      call.state = fault
      if (fault === 429) response.setHeader('retry-after', 2)
      if (typeof fault === 'number') reply(fault, format.error)
      else if (fault === 'reset' || !response.headersSent) response.destroy()
      else {
        if (fault === 'error event') send(format.error)
        response.end()
      }
    }
    response.once('close', () => {
      if (call.state === 'open' || call.state === 'held') call.state = 'abandoned'
    })

    let fault = this.#fault(call, FAULTS)
    if (fault && !(body.stream && CUTS.some((cut) => cut === fault))) return fail(fault)
    if (body.stream) {
      response.writeHead(200, { 'content-type': 'text/event-stream' })
      for (const [index, event] of format.events(answer).entries()) {
        await sleep(10)
        if (index === FIRST_EVENTS && !response.destroyed) {
          if (this.#hold?.matches(call)) {
            call.state = 'held'
            call.text = answer.words.slice(0, 2).join('')
            await this.#hold.released.promise
          }
          fault ??= this.#fault(call, CUTS)
          if (fault) return fail(fault)
        }
        if (response.destroyed) return
        call.state = 'open'
        send(event)
      }
      response.end()
    } else reply(200, openaiResponse(answer))
    call.state = 'finished'
    call.text = answer.words.join('')
    call.tokens = answer.usage.input_tokens + answer.usage.output_tokens
  }
}
