/** Runs one call of a hosted tool as a task of its server, in either revision. */

import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { CLIENT_CAPABILITIES_META_KEY, ProtocolError, type Tool } from '@modelcontextprotocol/client'
import { MeshError } from '../../../../protocols/errors.ts'
import { abortable } from '../../../base/deadline.ts'
import { isJsonObject } from '../../json-values.ts'
import { APPS } from '../apps.ts'
import { paramHeaders } from '../catalog/param-headers.ts'
import { protocolErrorOf } from '../host/upstream.ts'
import { withDigits } from '../large-integers.ts'
import type { JsonObject, Outcome, RpcError, RpcMessage } from '../relay/frames.ts'
import type { HostedSession } from '../relay/hosted-session.ts'
import { TASKS_EXTENSION, type TaskAnswers, type TaskFrame, type TaskStart } from './frames.ts'

const CANCEL_TIMEOUT_MS = 60_000
const POLL_MS = { min: 100, default: 1_000, max: 5_000 }
/** The polls in a row that may fail for another reason than the server's own error. */
const MAX_FAILED_POLLS = 5
/** A 2025 client's capabilities are not known per request. It answers with an error if it lacks one. */
const ALL_INPUT = { elicitation: {}, sampling: {}, roots: {} }

interface Question {
  readonly request: RpcMessage
  respond(outcome: Outcome): unknown
}

export class HostedTask {
  readonly id = randomUUID()
  readonly #session: HostedSession
  readonly #tool: Tool
  readonly #signal: AbortSignal
  /** Ends the keys of a repeated task's questions, because a client answers each key only once. */
  readonly #keySuffix: string
  readonly #questions = new Map<string, Question>()
  /** The server's keys that were shown to the client. A poll may repeat one that has been answered. */
  readonly #asked = new Set<string>()
  #meta: JsonObject = {}
  #keys = 0
  #status: TaskFrame = {}
  #changed = Promise.withResolvers<void>()
  #failure: { error: unknown } | undefined
  /** The server's id of the task, while it is unfinished. */
  #taskId: string | undefined

  constructor(session: HostedSession, tool: Tool, signal: AbortSignal, attempt: number) {
    this.#keySuffix = attempt > 1 ? `.${attempt}` : ''
    this.#tool = tool
    this.#session = session
    this.#signal = signal
  }

  /** Yields the status whenever it changes. A slow reader skips to the latest one. */
  async *frames(start: TaskStart): AsyncGenerator<string> {
    const running = this.#session.upstream.isModern ? this.#runModern(start) : this.#runLegacy(start)
    running.then(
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
    // The task has ended for its client in any case.
    const options = { timeout: CANCEL_TIMEOUT_MS }
    if (taskId !== undefined)
      this.#session.upstream.call('tasks/cancel', { taskId, _meta: this.#meta }, options).catch(() => {})
    if (!(error instanceof ProtocolError)) this.#failure = { error }
    else this.#update({ outcome: { error: { code: error.code, message: error.message, data: error.data } } })
    this.#update({})
  }

  async #runLegacy({ params, ttl }: TaskStart): Promise<Outcome> {
    const created = await this.#request('tools/call', { ...params, task: { ttl } })
    if (!isJsonObject(created.task)) return { result: created }
    const taskId = (this.#taskId = String(created.task.taskId))
    const { upstream, tasks } = this.#session
    tasks.set(taskId, {
      onStatus: (task) => this.#observe(task),
      onRequest: (id, request) =>
        this.#ask(`input-${++this.#keys}`, { request, respond: (outcome) => upstream.send({ id, ...outcome }) })
    })
    try {
      let task = created.task
      // The server sends its questions in the course of this request.
      let outcome: Promise<JsonObject> | undefined
      const fetchOutcome = (): Promise<JsonObject> => (outcome ??= this.#request('tasks/result', { taskId }))
      for (this.#observe(task); !isFinal(task); task = await this.#poll(taskId))
        if (task.status === 'input_required') fetchOutcome().catch(() => {})
      this.#taskId = undefined
      if (task.status === 'cancelled') return this.#cancelled()
      if (task.status === 'failed') this.#status = { ...this.#status, status: 'failed' }
      return { result: await fetchOutcome() }
    } finally {
      tasks.delete(taskId)
    }
  }

  async #runModern({ params, capabilities }: TaskStart): Promise<Outcome> {
    this.#meta = {
      [CLIENT_CAPABILITIES_META_KEY]: capabilities ?? { ...ALL_INPUT, extensions: { ...APPS, [TASKS_EXTENSION]: {} } }
    }
    let task = await this.#request('tools/call', params)
    while (task.resultType === 'input_required' && capabilities === undefined) {
      const inputResponses = await this.#askAll(task)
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
        const respond = (outcome: Outcome): unknown =>
          'result' in outcome
            ? this.#request('tasks/update', { taskId, inputResponses: { [key]: outcome.result } })
            : this.#fail(protocolErrorOf(outcome.error))
        this.#ask(key, { request, respond })
      }
    } while (!isFinal(task) && this.#status.outcome === undefined)
    this.#taskId = undefined
    if (this.#status.outcome !== undefined) return this.#status.outcome
    if (task.status === 'cancelled') return this.#cancelled()
    return task.status === 'failed' ? { error: task.error as RpcError } : { result: task.result as JsonObject }
  }

  /** Turns the questions that precede a 2026 task into questions of the 2025 client's task. */
  async #askAll({ inputRequests, requestState }: JsonObject): Promise<JsonObject> {
    const answers = entriesOf(inputRequests).map(async ([key, request]) => {
      const answered = new Promise<Outcome>((respond) => this.#ask(`input-${++this.#keys}`, { request, respond }))
      const outcome = await abortable(answered, this.#signal)
      if ('error' in outcome) throw protocolErrorOf(outcome.error)
      return [key, outcome.result]
    })
    if (answers.length === 0 && typeof requestState !== 'string')
      throw new MeshError('ERR_PROTOCOL', 'The MCP server asked for input with neither a request nor a state.')
    if (answers.length === 0) await sleep(POLL_MS.default, undefined, { signal: this.#signal })
    return Object.fromEntries(await Promise.all(answers))
  }

  #ask(key: string, question: Question): void {
    this.#questions.set(key + this.#keySuffix, question)
    this.#update({ run: this.id })
  }

  async #poll(taskId: string): Promise<JsonObject> {
    for (let failures = 1; ; failures++) {
      const interval = Math.min(POLL_MS.max, Math.max(POLL_MS.min, this.#status.pollInterval ?? POLL_MS.default))
      await sleep(interval, undefined, { signal: this.#signal })
      try {
        const task = await this.#request('tasks/get', { taskId })
        this.#observe(task)
        return task
      } catch (error) {
        if (error instanceof ProtocolError || failures === MAX_FAILED_POLLS || !this.#session.upstream.isOpen)
          throw error
      }
    }
  }

  #observe({ statusMessage, pollIntervalMs, pollInterval = pollIntervalMs }: JsonObject): void {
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

  #request(method: string, params: JsonObject): Promise<JsonObject> {
    const { upstream } = this.#session
    const hasHeaders = method === 'tools/call' && upstream.isModern
    const headers = hasHeaders ? paramHeaders(this.#tool.inputSchema, params.arguments) : undefined
    const _meta = { ...(params._meta as JsonObject), ...this.#meta }
    return upstream.call(method, { ...params, _meta }, { signal: this.#signal, headers })
  }
}

function isFinal({ status }: JsonObject): boolean {
  return status === 'completed' || status === 'failed' || status === 'cancelled'
}

function entriesOf(requests: unknown): [string, RpcMessage][] {
  return isJsonObject(requests) ? (Object.entries(requests) as [string, RpcMessage][]) : []
}
