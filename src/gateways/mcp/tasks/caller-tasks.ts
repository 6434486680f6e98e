/** Serves the task methods of both MCP revisions to one caller. */

import {
  CLIENT_CAPABILITIES_META_KEY,
  type JSONRPCMessage,
  MissingRequiredClientCapabilityError,
  ProtocolError,
  ProtocolErrorCode,
  type Server,
  type ServerContext
} from '@modelcontextprotocol/server'
import * as v from 'valibot'
import { describeThrown, propertyOf } from '../../../../protocols/errors.ts'
import { type Agent, targetForContinuing } from '../../../agent/agent.ts'
import { fromJsonValue } from '../../json-values.ts'
import type { HostedContent } from '../calls/hosted-content.ts'
import type { MeshTool } from '../catalog/tool-definitions.ts'
import { dataOf, forRevision } from '../catalog/tool-schemas.ts'
import { clientExtension } from '../conventions.ts'
import { withDigits } from '../large-integers.ts'
import { invalidParams, traceOf } from '../mesh-requests.ts'
import type { JsonObject, Outcome } from '../relay/frames.ts'
import { RELATED_TASK, TASK_MESSAGE, TASKS_EXTENSION, type TaskAnswers, type TaskStart } from './frames.ts'
import type { TaskCall, TaskStore } from './store.ts'
import { legacyResult, legacyTask, modernTask, type TaskView, viewOf } from './task-view.ts'

/** How long a task is served after its creation. A 2025 client may ask for less. */
export const TASK_TTL_MS = 86_400_000

/** The SDK leaves out `tasks` for 2026 clients. */
export const TASK_CAPABILITIES = {
  tasks: { list: {}, cancel: {}, requests: { tools: { call: {} } } },
  extensions: { [TASKS_EXTENSION]: {} }
}

const MIN_TTL_MS = 1_000
const PAGE_SIZE = 50
/** Starts the id of a question to a 2025 client. The id names the task, so that any gateway can take the answer. */
const QUESTION_ID = 'task-input '
const BY_ID = { params: v.looseObject({ taskId: v.string() }) }
const BY_CURSOR = { params: v.optional(v.looseObject({ cursor: v.optional(v.string()) }), {}) }
const MARKED = { [TASK_MESSAGE]: true }

interface CallOrigin {
  /** The client's session id. */
  readonly session: string | undefined
  peer(): Promise<TaskCall['peer']>
}

export class CallerTasks {
  readonly #store: TaskStore
  readonly #sender: () => Agent
  /** The open notification streams of 2025 clients, by session id. */
  readonly #streams = new Map<string | undefined, { server: Server; closed: AbortSignal }>()
  /** Adapts the outcome of a hosted tool for the client. */
  readonly #content: HostedContent

  constructor(store: TaskStore, sender: () => Agent, content: HostedContent) {
    this.#store = store
    this.#sender = sender
    this.#content = content
  }

  install(server: Server): void {
    server.setRequestHandler('tasks/get', BY_ID, async ({ taskId }, context) =>
      isModern(context) ? modernTask(await this.#get(taskId), true) : legacyTask(await this.#get(taskId))
    )
    server.setRequestHandler('tasks/update', BY_ID, ({ taskId }, context) => this.#update(taskId, context))
    server.setRequestHandler('tasks/cancel', BY_ID, ({ taskId }, context) => this.#cancel(taskId, context))
    server.setRequestHandler('tasks/result', BY_ID, ({ taskId }, context) => this.#result(taskId, server, context))
    server.setRequestHandler('tasks/list', BY_CURSOR, ({ cursor }) => this.#list(cursor))
  }

  /** Sends the status of the tasks that this session creates, until the returned function is called. */
  listen(server: Server, session: string | undefined): () => void {
    const closed = new AbortController()
    this.#streams.set(session, { server, closed: closed.signal })
    return () => {
      closed.abort()
      if (this.#streams.get(session)?.server === server) this.#streams.delete(session)
    }
  }

  /** Answers a `tools/call` that may become a task. Returns undefined for any other. */
  call(
    tool: MeshTool,
    params: JsonObject,
    context: ServerContext,
    origin: CallOrigin
  ): Promise<JsonObject> | undefined {
    const support = tool.definition.execution?.taskSupport ?? 'forbidden'
    const { envelope } = context.mcpReq
    if (support === 'forbidden') return undefined
    if (envelope === undefined ? params.task !== undefined : declaresTasks(context))
      return this.#start(tool, params, context, origin).catch(rethrow)
    if (support === 'optional') return undefined
    const message = `The tool "${tool.definition.name}" runs only as a task.`
    if (envelope !== undefined) throw missingExtension(message)
    throw new ProtocolError(ProtocolErrorCode.MethodNotFound, `${message} Pass the parameter "task".`)
  }

  /** Passes on a 2025 client's response to a task's question. Returns undefined for any other message. */
  takeAnswer(message: unknown): Promise<void> | undefined {
    const id = propertyOf(message, 'id')
    if (typeof id !== 'string' || !id.startsWith(QUESTION_ID) || propertyOf(message, 'method')) return undefined
    const [, taskId = '', ...key] = id.split(' ')
    const { result, error } = message as JsonObject
    const outcome = (error === undefined ? { result } : { error }) as Outcome
    return this.#answer(taskId, { [key.join(' ')]: outcome })
  }

  async #start(tool: MeshTool, params: JsonObject, context: ServerContext, origin: CallOrigin): Promise<JsonObject> {
    const { envelope, signal } = context.mcpReq
    const id = await this.#store.start({ ...callOf(tool, params, context, origin.session), peer: await origin.peer() })
    let view = await this.#get(id)
    if (envelope === undefined) {
      this.#report(view, origin.session).catch(() => {})
      return { task: legacyTask(view) }
    }
    // A hosted server decides whether the call becomes a task.
    try {
      while (tool.kind === 'hosted' && view.run === undefined && view.status === 'working')
        view = await this.#next(view, signal)
    } catch (error) {
      await this.#store.cancel(id)
      throw error
    }
    if (tool.kind !== 'hosted' || view.run !== undefined || view.outcome === undefined)
      return { ...modernTask(view, false), resultType: 'task' }
    this.#store.forget?.(id)
    return resultIn(view).result
  }

  /** Status notifications are optional, so they end with the stream or at the first failure. */
  async #report(first: TaskView, session: string | undefined): Promise<void> {
    const stream = this.#streams.get(session)
    for (let view = first; stream !== undefined && !isFinal(view); ) {
      const { status, statusMessage } = view
      view = await this.#next(view, stream.closed)
      if (view.status === status && view.statusMessage === statusMessage) continue
      const notification = { jsonrpc: '2.0', method: 'notifications/tasks/status', params: legacyTask(view) } as const
      await stream.server.transport?.send(notification)
    }
  }

  async #update(taskId: string, context: ServerContext): Promise<JsonObject> {
    if (!isModern(context)) throw new ProtocolError(ProtocolErrorCode.MethodNotFound, 'Method not found')
    const responses = Object.entries(context.mcpReq.inputResponses ?? {})
    await this.#answer(
      taskId,
      Object.fromEntries(responses.map(([key, result]) => [key, { result: result as JsonObject }]))
    )
    return {}
  }

  /** Resolves once the task no longer shows the answered questions. */
  async #answer(taskId: string, answers: TaskAnswers['answers']): Promise<void> {
    let view = await this.#get(taskId)
    const isOpen = (): boolean => Object.keys(answers).some((key) => Object.hasOwn(view.inputRequests ?? {}, key))
    if (!isOpen()) return
    const { agent, type, worker } = view.stored
    const sender = this.#sender()
    const data = JSON.stringify(withDigits({ run: view.run!, answers } satisfies TaskAnswers))
    await sender.request(targetForContinuing(sender, agent, worker!), data, { type, extensions: MARKED }).catch(rethrow)
    const signal = AbortSignal.timeout(5_000)
    // MCP allows the status to lag, so a slow update is no failure.
    while (isOpen() && !signal.aborted)
      view = await this.#next(view, signal).catch(() => ({ ...view, inputRequests: {} }))
  }

  async #cancel(taskId: string, context: ServerContext): Promise<JsonObject> {
    const modern = isModern(context)
    const wasFinal = isFinal(await this.#get(taskId))
    if (!wasFinal) await this.#store.cancel(taskId).catch(rethrow)
    if (modern) return {}
    const view = await this.#get(taskId)
    if (!wasFinal && view.status === 'cancelled') return legacyTask(view)
    throw invalidParams(`The task has already ended as "${legacyTask(view).status}".`)
  }

  /** A 2025 client receives a task's questions while it waits for the result. */
  async #result(taskId: string, server: Server, { mcpReq }: ServerContext): Promise<JsonObject> {
    const asked = new Set<string>()
    let view = await this.#get(taskId)
    for (; !isFinal(view); view = await this.#next(view, mcpReq.signal)) {
      for (const [key, { method, params }] of Object.entries(view.inputRequests ?? {})) {
        if (asked.has(key)) continue
        asked.add(key)
        const _meta = { ...(propertyOf(params, '_meta') as JsonObject), [RELATED_TASK]: { taskId } }
        const request = {
          jsonrpc: '2.0',
          id: `${QUESTION_ID}${taskId} ${key}`,
          method,
          params: { ...(params as JsonObject), _meta }
        }
        await server.transport?.send(request as JSONRPCMessage, { relatedRequestId: mcpReq.id })
      }
    }
    return legacyResult(view.stored, resultIn(view))
  }

  /** The cursor is the id of the last task of the previous page. */
  async #list(cursor: string | undefined): Promise<JsonObject> {
    const tasks: JsonObject[] = []
    let hasStarted = cursor === undefined
    for await (const id of this.#store.ids()) {
      if (tasks.length === PAGE_SIZE) return { tasks, nextCursor: tasks.at(-1)!.taskId }
      const stored = hasStarted ? await this.#store.get(id) : undefined
      if (stored !== undefined) tasks.push(legacyTask(viewOf(stored)))
      hasStarted ||= id === cursor
    }
    if (hasStarted) return { tasks }
    throw invalidParams('The cursor is invalid or has expired. List from the start.')
  }

  async #get(taskId: string): Promise<TaskView> {
    const stored = await this.#store.get(taskId).catch(rethrow)
    const view = stored && viewOf(stored)
    if (view?.outcome && view.stored.record.kind === 'hosted')
      return { ...view, outcome: await this.#content.present(view.stored.agent, view.outcome) }
    if (view !== undefined) return view
    const message = 'Task not found. It has expired, belongs to another caller, or was kept by another gateway.'
    throw invalidParams(message)
  }

  async #next({ stored }: TaskView, signal: AbortSignal): Promise<TaskView> {
    await this.#store.changed(stored, signal).catch(rethrow)
    return this.#get(stored.id)
  }
}

function callOf(tool: MeshTool, params: JsonObject, context: ServerContext, client?: string): TaskCall {
  const { mcpReq } = context
  const { agent, type, kind, definition, idempotent } = tool
  const { envelope, inputResponses } = mcpReq
  const trace = traceOf(context)
  const wanted = envelope === undefined ? propertyOf(params.task, 'ttl') : undefined
  const ttl = typeof wanted === 'number' ? Math.min(TASK_TTL_MS, Math.max(MIN_TTL_MS, Math.ceil(wanted))) : TASK_TTL_MS
  const { outputSchema } = forRevision(definition, false)
  const wrapsOutput = outputSchema !== undefined && outputSchema.type !== 'object'
  const record = { kind: kind === 'message' ? 'request' : kind, ttl, wrapsOutput } as const
  const args = (params.arguments ?? {}) as JsonObject
  const common = { agent, type, trace, record, idempotent }
  if (kind !== 'hosted') return { ...common, data: fromJsonValue(dataOf(tool, args)) }
  const { progressToken: _, ...meta } = mcpReq._meta ?? {}
  const call = { arguments: args, _meta: meta, inputResponses, requestState: mcpReq.requestState() }
  const extensions = { ...MARKED, ...clientExtension(client) }
  const start: TaskStart = {
    params: call,
    capabilities: propertyOf(envelope, CLIENT_CAPABILITIES_META_KEY) as JsonObject,
    ttl
  }
  return { ...common, data: JSON.stringify(withDigits(start)), extensions }
}

function declaresTasks({ mcpReq }: ServerContext): boolean {
  const extensions = propertyOf(propertyOf(mcpReq.envelope, CLIENT_CAPABILITIES_META_KEY), 'extensions')
  return propertyOf(extensions, TASKS_EXTENSION) !== undefined
}

/** Throws if a 2026 request does not declare the extension. */
function isModern(context: ServerContext): boolean {
  if (context.mcpReq.envelope === undefined) return false
  if (declaresTasks(context)) return true
  throw missingExtension(`The method ${context.mcpReq.method} belongs to an extension.`)
}

function missingExtension(summary: string): Error {
  const data = { requiredCapabilities: { extensions: { [TASKS_EXTENSION]: {} } } }
  return new MissingRequiredClientCapabilityError(data, `${summary} Declare the extension ${TASKS_EXTENSION}.`)
}

function isFinal({ status }: TaskView): boolean {
  return status !== 'working' && status !== 'input_required'
}

/** Throws the error with which the task has ended. */
function resultIn({ outcome }: TaskView): { result: JsonObject } {
  if (outcome === undefined) throw new ProtocolError(ProtocolErrorCode.InternalError, 'The task was cancelled.')
  if ('result' in outcome) return outcome
  throw new ProtocolError(outcome.error.code, outcome.error.message, outcome.error.data)
}

function rethrow(error: unknown): never {
  throw error instanceof ProtocolError
    ? error
    : new ProtocolError(ProtocolErrorCode.InternalError, describeThrown(error))
}
