/** Implements the A2A server operations with mesh calls. */

import { randomUUID } from 'node:crypto'
import {
  type AgentCard,
  type CancelTaskRequest,
  type GetTaskRequest,
  type ListTasksRequest,
  type ListTasksResponse,
  Message,
  Role,
  type SendMessageRequest,
  type StreamResponse,
  type SubscribeToTaskRequest,
  Task,
  TaskState
} from '@a2a-js/sdk'
import {
  PushNotificationNotSupportedError,
  RequestMalformedError,
  TaskNotCancelableError,
  TaskNotFoundError,
  UnsupportedOperationError
} from '@a2a-js/sdk/errors'
import type { A2ARequestHandler, ServerCallContext, User } from '@a2a-js/sdk/server'
import { describeThrown, MeshError } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { OperationDescription } from '../../contracts/types.ts'
import { DEFAULT_TYPE } from '../../messaging/templates.ts'
import type { MessageOptions } from '../../messaging/types.ts'
import { cardOf } from './card.ts'
import { fromParts } from './parts.ts'
import { needsInput, type TaskRecord, type TaskTable, timestampOf } from './task-table.ts'
import { Turn } from './turn.ts'

/** One HTTP request. The SDK passes it through as the call's user. */
export interface Session extends User {
  /** The exposed agent that the path names. */
  readonly agent: string
  readonly proxy: Agent
  readonly trace: MessageOptions['trace']
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal
  /** Resolves when the response can take another event. */
  whenWritable(): Promise<void> | undefined
}

/** The SDK's transports read only the versions and capabilities of this card, which all agents share. */
const SHARED_CARD = cardOf({ name: '', tags: [], operations: [], instances: 1 }, '')
const MAX_PAGE_SIZE = 100

/**
 * Runs A2A operations as mesh calls. The SDK's default handler is not used because it copies and stores the whole task
 * for every streamed part, and queues events without a bound.
 */
export class MeshRequestHandler implements A2ARequestHandler {
  readonly #table: TaskTable
  readonly #turns = new Map<TaskRecord, Turn>()

  readonly createTaskPushNotificationConfig = refusePush
  readonly getTaskPushNotificationConfig = refusePush
  readonly listTaskPushNotificationConfigs = refusePush
  readonly deleteTaskPushNotificationConfig = refusePush

  constructor(table: TaskTable) {
    this.#table = table
  }

  async drain(): Promise<void> {
    while (this.#turns.size > 0) await Promise.all(Array.from(this.#turns.values(), ({ done }) => done))
  }

  async stop(): Promise<void> {
    this.#table.stop()
    const reason = new MeshError('ERR_STOPPED', 'The node stopped before the task finished.')
    await Promise.all(Array.from(this.#turns.values(), (turn) => turn.abort(reason)))
  }

  async getAgentCard(): Promise<AgentCard> {
    return SHARED_CARD
  }

  async getAuthenticatedExtendedAgentCard(): Promise<never> {
    throw new UnsupportedOperationError('This agent has no extended card.')
  }

  async sendMessage(request: SendMessageRequest, context: ServerCallContext): Promise<Task> {
    const { configuration } = request
    const { record, turn } = await this.#start(request, context.user as Session)
    await (configuration?.returnImmediately ? turn.stored : turn.done)
    return snapshot(record.task, configuration?.historyLength)
  }

  async *sendMessageStream(
    request: SendMessageRequest,
    context: ServerCallContext
  ): AsyncGenerator<StreamResponse, void> {
    const session = context.user as Session
    const { events } = await this.#start(request, session)
    yield* events
  }

  async *resubscribe({ id }: SubscribeToTaskRequest, context: ServerCallContext): AsyncGenerator<StreamResponse, void> {
    const session = context.user as Session
    const record = this.#find(id, session)
    const turn = this.#turns.get(record)
    if (turn !== undefined) yield* follow(snapshot(record.task), turn, session)
    else if (needsInput(record)) yield { payload: { $case: 'task', value: snapshot(record.task) } }
    else throw new UnsupportedOperationError('The task has ended. Get it instead of subscribing.')
  }

  async getTask({ id, historyLength }: GetTaskRequest, context: ServerCallContext): Promise<Task> {
    return snapshot(this.#find(id, context.user as Session).task, historyLength)
  }

  async cancelTask({ id }: CancelTaskRequest, context: ServerCallContext): Promise<Task> {
    const record = this.#find(id, context.user as Session)
    await this.#turns.get(record)?.abort()
    if (needsInput(record)) {
      record.task.status = this.#table.status(record, TaskState.TASK_STATE_CANCELED)
      await this.#table.save(record)
    }
    if (record.task.status?.state === TaskState.TASK_STATE_CANCELED) return snapshot(record.task)
    throw new TaskNotCancelableError('The task has already ended.')
  }

  /** Newest first. The page token is a sort key, so it stays valid if its task is evicted. */
  async listTasks(request: ListTasksRequest, context: ServerCallContext): Promise<ListTasksResponse> {
    const { userName, agent } = context.user as Session
    const { contextId, status, pageSize = 50, pageToken, statusTimestampAfter, includeArtifacts } = request
    const after = statusTimestampAfter ? Date.parse(statusTimestampAfter) : 0
    if (!Number.isInteger(pageSize) || pageSize < 1 || pageSize > MAX_PAGE_SIZE) {
      throw new RequestMalformedError(`pageSize must be from 1 to ${MAX_PAGE_SIZE}.`)
    }
    if (Number.isNaN(after)) throw new RequestMalformedError('statusTimestampAfter must be an ISO 8601 time.')
    if (status === TaskState.UNRECOGNIZED) throw new RequestMalformedError('status must be a task state.')
    if (pageToken && !/^\d.+Z_/.test(pageToken)) throw new RequestMalformedError('pageToken is invalid.')
    const keyOf = (task: Task): string => `${timestampOf(task)}_${task.id}`
    const matching = this.#table
      .list(userName, agent)
      .filter((task) => (!contextId || task.contextId === contextId) && (!status || task.status?.state === status))
      .filter((task) => Date.parse(timestampOf(task)) >= after)
      .sort((a, b) => (keyOf(a) < keyOf(b) ? 1 : -1))
    const rest = matching.filter((task) => !pageToken || keyOf(task) < pageToken)
    const tasks = rest
      .slice(0, pageSize)
      .map((task) => snapshot(includeArtifacts ? task : { ...task, artifacts: [] }, request.historyLength))
    const nextPageToken = rest.length > pageSize ? keyOf(tasks.at(-1)!) : ''
    return { tasks, nextPageToken, pageSize, totalSize: matching.length }
  }

  #find(id: string, { userName, agent }: Session): TaskRecord {
    const record = this.#table.get(userName, agent, id)
    if (record === undefined) throw new TaskNotFoundError('Task not found. It may have expired.')
    return record
  }

  /** Returns the task that a message continues, or a new one that is not in the table yet. */
  #taskFor({ taskId, contextId }: Message, session: Session): TaskRecord {
    if (!taskId) {
      const task = Task.fromJSON({ id: randomUUID(), contextId: contextId || randomUUID() })
      return { owner: session.userName, agent: session.agent, skill: '', task, bytes: 0 }
    }
    const record = this.#find(taskId, session)
    if (contextId && contextId !== record.task.contextId)
      throw new RequestMalformedError("contextId is not the task's.")
    if (needsInput(record) && !this.#turns.has(record)) return record
    throw new UnsupportedOperationError('The task is not waiting for input. Omit taskId to start a new one.')
  }

  async #start(
    { message, metadata, configuration }: SendMessageRequest,
    session: Session
  ): Promise<{ record: TaskRecord; turn: Turn; events: AsyncIterable<StreamResponse> }> {
    if (!message?.messageId) throw new RequestMalformedError('message.messageId is required.')
    if (configuration?.taskPushNotificationConfig) await refusePush()
    const { agent, proxy, trace } = session
    const data = dataOf(message)
    const found = (await proxy.discover({ name: agent })).find(({ name }) => name === agent)
    if (found === undefined) {
      throw new UnsupportedOperationError(`ERR_NO_RESPONDERS: Agent "${agent}" is not running, or you may not call it.`)
    }
    // Nothing below awaits, so two messages cannot both continue one task.
    const record = this.#taskFor(message, session)
    const { task } = record
    const { type, kind } = selectSkill(found.operations, message.metadata?.skill || metadata?.skill || record.skill)
    const received = { ...message, role: Role.ROLE_USER, taskId: task.id, contextId: task.contextId }
    this.#table.reserve(record, Message.toJSON(received))
    task.history.push(received)
    record.skill = type
    const extensions = { a2atask: task.id, a2aturn: task.history.filter(({ role }) => role === Role.ROLE_USER).length }
    const options = { type, trace, extensions, subject: task.contextId, timeout: this.#table.limits.taskTtl }
    const turn = new Turn(record, this.#table, async function* (signal) {
      // A request handler answers a stream call with one part.
      if (kind !== 'message') return yield* proxy.stream(agent, data, { ...options, signal })
      const id = randomUUID()
      try {
        await proxy.send(agent, data, { ...options, id, signal, delivery: 'at-least-once' })
      } catch (error) {
        await proxy.cancel(id)
        throw error
      }
    })
    this.#turns.set(record, turn)
    void turn.done.then(() => this.#turns.delete(record))
    return { record, turn, events: follow(snapshot(task, configuration?.historyLength), turn, session) }
  }
}

/** Yields `task`, which must be current, and then every later update. */
function follow(task: Task, turn: Turn, session: Session): AsyncIterable<StreamResponse> {
  const updates = turn.updates(session.signal)
  async function* events(): AsyncGenerator<StreamResponse> {
    await turn.stored
    yield { payload: { $case: 'task', value: task } }
    for await (const update of updates) {
      await session.whenWritable()
      yield update
    }
  }
  return events()
}

function selectSkill(operations: readonly OperationDescription[], named: unknown): OperationDescription {
  const wanted = named || defaultSkill(operations)
  const type = wanted === '*' ? DEFAULT_TYPE : wanted
  const operation = operations.find((each) => each.type === type) ?? operations.find((each) => each.type === '*')
  if (operation !== undefined && typeof type === 'string') return { type, kind: operation.kind }
  const skills = operations.map((each) => `"${each.type}"`).join(', ')
  throw new RequestMalformedError(`Set "skill" in the message metadata to one of ${skills}.`)
}

/** An A2A client expects an answer, so the only handler that gives one is preferred to `receive` handlers. */
function defaultSkill(operations: readonly OperationDescription[]): string {
  const answering = operations.filter(({ kind }) => kind !== 'message')
  const candidates = answering.length > 0 ? answering : operations
  return candidates.length === 1 ? candidates[0]!.type : '*'
}

function dataOf({ parts }: Message): unknown {
  try {
    return fromParts(parts)
  } catch (error) {
    throw new RequestMalformedError(describeThrown(error))
  }
}

function snapshot(task: Task, historyLength: number = task.history.length): Task {
  const history = historyLength > 0 ? task.history.slice(-historyLength) : []
  return { ...task, history, artifacts: task.artifacts.map((each) => ({ ...each, parts: [...each.parts] })) }
}

async function refusePush(): Promise<never> {
  throw new PushNotificationNotSupportedError()
}
