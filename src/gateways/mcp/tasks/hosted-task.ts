/** Runs one call of a hosted tool as a task of its server, in either revision. */

import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Client, ProtocolError, type Tool } from '@modelcontextprotocol/client'
import * as v from 'valibot'
import { isJsonObject } from '../../json-values.ts'
import { APPS } from '../apps.ts'
import { withDigits } from '../large-integers.ts'
import { paramHeaders } from '../param-headers.ts'
import {
  CLIENT_CAPABILITIES,
  type Json,
  type Outcome,
  type RpcError,
  TASKS_EXTENSION,
  type TaskAnswers,
  type TaskFrame,
  type TaskStart
} from './frames.ts'
import { listenToTask } from './related-messages.ts'

/** The SDK always sets a timer, and this is the longest. The task's time to live applies through the signal. */
const NO_TIMEOUT_MS = 2 ** 31 - 1
const POLL_MS = { min: 100, default: 1_000, max: 5_000 }
/** The polls in a row that may fail for another reason than the server's own error. */
const MAX_FAILED_POLLS = 5
const ANY_RESULT = v.looseObject({})
/** A 2025 client's capabilities are not known per request. It answers with an error if it lacks one. */
const ALL_INPUT = { elicitation: {}, sampling: {}, roots: {} }

interface Question {
  readonly request: Json
  respond(outcome: Outcome): Promise<unknown>
}

export class HostedTask {
  readonly id = randomUUID()
  readonly #client: Client
  readonly #tool: Tool
  readonly #signal: AbortSignal
  /** Ends the keys of a repeated task's questions, because a client answers each key only once. */
  readonly #keySuffix: string
  readonly #questions = new Map<string, Question>()
  /** The server's keys that were shown to the client. A poll may repeat one that has been answered. */
  readonly #asked = new Set<string>()
  #meta: Json = {}
  #keys = 0
  #status: TaskFrame = {}
  #changed = Promise.withResolvers<void>()
  #failure: { error: unknown } | undefined
  /** The server's id of the task, while it is unfinished. */
  #taskId: string | undefined

  constructor(client: Client, tool: Tool, signal: AbortSignal, attempt: number) {
    this.#keySuffix = attempt > 1 ? `.${attempt}` : ''
    this.#tool = tool
    this.#client = client
    this.#signal = signal
  }

  /** Yields the status whenever it changes. A slow reader skips to the latest one. */
  async *frames(start: TaskStart): AsyncGenerator<string> {
    this.#run(start).then(
      (outcome) => this.#update({ outcome }),
      (error: unknown) => this.#fail(error)
    )
    for (let last = '{}'; ; ) {
      const { promise } = this.#changed
      if (this.#failure !== undefined) throw this.#failure.error
      const { outcome } = this.#status
      const open = outcome === undefined ? Array.from(this.#questions, ([key, { request }]) => [key, request]) : []
      const inputRequests = open.length > 0 ? Object.fromEntries(open) : undefined
      const frame = JSON.stringify(withDigits({ ...this.#status, inputRequests }))
      if (frame !== last) yield (last = frame)
      if (outcome !== undefined) return
      await promise
    }
  }

  /** Ignores a key that is not open, as MCP requires. */
  async answer(answers: TaskAnswers['answers']): Promise<void> {
    for (const [key, outcome] of Object.entries(answers)) {
      await this.#questions.get(key)?.respond(outcome)
      this.#questions.delete(key)
      this.#update({})
    }
  }

  #fail(error: unknown): void {
    const taskId = this.#taskId
    if (taskId !== undefined) {
      const params = { taskId, _meta: this.#meta }
      // The task has ended for its client in any case.
      this.#client.request({ method: 'tasks/cancel', params }, ANY_RESULT).catch(() => {})
    }
    if (!(error instanceof ProtocolError)) this.#failure = { error }
    else this.#update({ outcome: { error: { code: error.code, message: error.message, data: error.data } } })
    this.#update({})
  }

  #run(start: TaskStart): Promise<Outcome> {
    return this.#client.getProtocolEra() === 'modern' ? this.#runModern(start) : this.#runLegacy(start)
  }

  async #runLegacy({ params, ttl }: TaskStart): Promise<Outcome> {
    const created = await this.#request('tools/call', { ...params, task: { ttl } })
    if (!isJsonObject(created.task)) return { result: created }
    const taskId = (this.#taskId = String(created.task.taskId))
    const stopListening = listenToTask(this.#client.transport!, taskId, {
      onStatus: (task) => this.#observe(task),
      onRequest: (request, respond) => this.#ask(`input-${++this.#keys}`, { request, respond })
    })
    try {
      let task = created.task
      // The server sends its questions in the course of this request.
      let outcome: Promise<Json> | undefined
      const fetchOutcome = (): Promise<Json> => (outcome ??= this.#request('tasks/result', { taskId }))
      for (this.#observe(task); !isFinal(task); task = await this.#poll(taskId))
        if (task.status === 'input_required') fetchOutcome().catch(() => {})
      this.#taskId = undefined
      if (task.status === 'cancelled') return this.#cancelled()
      if (task.status === 'failed') this.#status = { ...this.#status, status: 'failed' }
      return { result: await fetchOutcome() }
    } finally {
      stopListening()
    }
  }

  async #runModern({ params, capabilities }: TaskStart): Promise<Outcome> {
    this.#meta = {
      [CLIENT_CAPABILITIES]: capabilities ?? { ...ALL_INPUT, extensions: { ...APPS, [TASKS_EXTENSION]: {} } }
    }
    acceptTaskResults(this.#client)
    let task = await this.#request('tools/call', params)
    while (task.resultType === 'input_required' && capabilities === undefined) {
      const inputResponses = await this.#askAll(task.inputRequests)
      task = await this.#request('tools/call', { ...params, inputResponses, requestState: task.requestState })
    }
    if (task.resultType !== 'task') return { result: task }
    const taskId = (this.#taskId = String(task.taskId))
    this.#observe(task)
    do {
      task = await this.#poll(taskId)
      for (const [key, request] of entriesOf(task.inputRequests)) {
        if (this.#asked.has(key)) continue
        this.#asked.add(key)
        const respond = (outcome: Outcome): Promise<unknown> =>
          'result' in outcome
            ? this.#request('tasks/update', { taskId, inputResponses: { [key]: outcome.result } })
            : Promise.resolve(this.#fail(errorOf(outcome.error)))
        this.#ask(key, { request, respond })
      }
    } while (!isFinal(task) && this.#status.outcome === undefined)
    this.#taskId = undefined
    if (this.#status.outcome !== undefined) return this.#status.outcome
    if (task.status === 'cancelled') return this.#cancelled()
    return task.status === 'failed' ? { error: task.error as RpcError } : { result: task.result as Json }
  }

  /** Turns the questions that precede a 2026 task into questions of the 2025 client's task. */
  async #askAll(requests: unknown): Promise<Json> {
    const answers = entriesOf(requests).map(async ([key, request]) => {
      const { promise, resolve, reject } = Promise.withResolvers<Outcome>()
      const abort = (): void => reject(this.#signal.reason)
      this.#signal.addEventListener('abort', abort, { once: true })
      this.#ask(`input-${++this.#keys}`, { request, respond: async (outcome) => resolve(outcome) })
      const outcome = await promise.finally(() => this.#signal.removeEventListener('abort', abort))
      if ('error' in outcome) throw errorOf(outcome.error)
      return [key, outcome.result]
    })
    if (answers.length === 0) await sleep(POLL_MS.default, undefined, { signal: this.#signal })
    return Object.fromEntries(await Promise.all(answers))
  }

  #ask(key: string, question: Question): void {
    this.#questions.set(key + this.#keySuffix, question)
    this.#update({ run: this.id })
  }

  async #poll(taskId: string): Promise<Json> {
    for (let failures = 1; ; failures++) {
      const interval = Math.min(POLL_MS.max, Math.max(POLL_MS.min, this.#status.pollInterval ?? POLL_MS.default))
      await sleep(interval, undefined, { signal: this.#signal })
      try {
        const task = await this.#request('tasks/get', { taskId })
        this.#observe(task)
        return task
      } catch (error) {
        if (error instanceof ProtocolError || failures === MAX_FAILED_POLLS || !this.#client.transport) throw error
      }
    }
  }

  #observe({ statusMessage, pollIntervalMs, pollInterval = pollIntervalMs }: Json): void {
    this.#update({
      run: this.id,
      statusMessage: typeof statusMessage === 'string' ? statusMessage : undefined,
      pollInterval: typeof pollInterval === 'number' ? Math.ceil(pollInterval) : undefined
    })
  }

  #cancelled(): Outcome {
    this.#status = { ...this.#status, status: 'cancelled' }
    return { error: { code: -32603, message: 'The server cancelled the task.' } }
  }

  #update(change: TaskFrame): void {
    this.#status = { ...this.#status, ...change }
    this.#changed.resolve()
    this.#changed = Promise.withResolvers()
  }

  #request(method: string, params: Json): Promise<Json> {
    const request = { method, params: { ...params, _meta: { ...(params._meta as Json), ...this.#meta } } }
    const hasHeaders = method === 'tools/call' && this.#client.getProtocolEra() === 'modern'
    const headers = hasHeaders ? paramHeaders(this.#tool.inputSchema, params.arguments as Json) : {}
    const options = { signal: this.#signal, timeout: NO_TIMEOUT_MS, allowInputRequired: true, headers }
    return this.#client.request(request, ANY_RESULT, options)
  }
}

/** The SDK's own tasks extension would declare the capability on every request, also for clients without it. */
function acceptTaskResults(client: Client): void {
  ;(client as unknown as { acceptResultType(method: string, type: string): void }).acceptResultType(
    'tools/call',
    'task'
  )
}

function isFinal({ status }: Json): boolean {
  return status === 'completed' || status === 'failed' || status === 'cancelled'
}

function entriesOf(requests: unknown): [string, Json][] {
  return isJsonObject(requests) ? (Object.entries(requests) as [string, Json][]) : []
}

function errorOf({ code, message, data }: RpcError): ProtocolError {
  return new ProtocolError(code, message, data)
}
