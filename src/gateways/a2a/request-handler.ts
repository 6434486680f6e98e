/** Implements the A2A server operations on a task store. */

import {
  type AgentCard,
  type CancelTaskRequest,
  type GetTaskRequest,
  type ListTasksRequest,
  type ListTasksResponse,
  type Message,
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
import type { A2ARequestHandler, ServerCallContext } from '@a2a-js/sdk/server'
import { lastKnown } from '../../contracts/last-known.ts'
import type { GatewayComponents } from '../gateway.ts'
import { localTaskWarning } from '../tasks/deployment.ts'
import { cardOf } from './card.ts'
import type { A2aConfig } from './config.ts'
import { Extension } from './conventions.ts'
import { derivedId, digestOf, hasMessage, mirroredId } from './message-identity.ts'
import { withContent } from './parts.ts'
import { errorOf } from './refusal.ts'
import { RemoteContexts } from './remote-contexts.ts'
import { isInterrupted, isTerminal, needsAuthorization, snapshot } from './task-model.ts'
import { JobTasks } from './tasks/job-tasks.ts'
import { LocalTasks } from './tasks/local-tasks.ts'
import { listPage } from './tasks/task-list.ts'
import type { Feed, Session, Step, TaskRecord, TaskStore } from './tasks/task-store.ts'
import type { TaskTable } from './tasks/task-table.ts'
import { wasNotTaken } from './tasks/turn.ts'
import { callOf, isRelay } from './tasks/turn-call.ts'

/** The SDK's transports read only the versions and capabilities of this card, which all agents share. */
const SHARED_CARD = cardOf({ name: '', tags: [], operations: [], instances: 1 }, '')
/** How often a message that does not get through starts a new task. After that it gets the last failed one. */
const MAX_ATTEMPTS = 32
/** How often a message is tried while other messages keep changing its task. */
const MAX_CONFLICTS = 8
/** Later references are passed to a remote agent untranslated, because each one takes a read. */
const MAX_REFERENCES = 100
const NOT_FOUND = "Task not found. It may have expired, or be local to another gateway; see a2a.tasks: 'replicated'."
const CANCEL_TIMEOUT_MS = 5_000

/** The turn that a message has started, now or when it was first sent. */
interface Accepted {
  readonly feed: Feed
  /** Whether a remote agent has yet to choose between a task, a message and an error. */
  readonly isUndecided: boolean
}

/**
 * Runs A2A operations as mesh calls. The SDK's default handler is not used because it copies and stores the whole task
 * for every streamed part, and queues events without a bound.
 */
export class MeshRequestHandler implements A2ARequestHandler {
  readonly local: LocalTasks
  readonly #replicated: TaskStore | undefined
  readonly #contexts: RemoteContexts
  readonly #emit: GatewayComponents['emit']
  readonly #draining = new AbortController()

  readonly createTaskPushNotificationConfig = refusePush
  readonly getTaskPushNotificationConfig = refusePush
  readonly listTaskPushNotificationConfigs = refusePush
  readonly deleteTaskPushNotificationConfig = refusePush

  /** With replicated tasks, those that `table` already has stay in it. */
  constructor(components: GatewayComponents, table: TaskTable, { tasks, taskTtl }: A2aConfig) {
    this.local = new LocalTasks(table, components.clock, localTaskWarning(components, 'a2a', tasks))
    this.#replicated = tasks === 'replicated' ? new JobTasks(components, taskTtl) : undefined
    this.#contexts = new RemoteContexts(this.local, this.#replicated && components)
    this.#emit = components.emit
  }

  /** Subscriptions to replicated tasks end at once, because another gateway can continue them. */
  drain(): Promise<void> {
    this.#draining.abort()
    return this.local.drain()
  }

  async getAgentCard(): Promise<AgentCard> {
    return SHARED_CARD
  }

  async getAuthenticatedExtendedAgentCard(): Promise<never> {
    throw new UnsupportedOperationError('This agent has no extended card.')
  }

  async sendMessage(request: SendMessageRequest, context: ServerCallContext): Promise<Task | Message> {
    const session = context.user as Session
    const { returnImmediately, historyLength } = request.configuration ?? {}
    const { feed, isUndecided } = await this.#accept(request, session)
    if (feed.isRunning && !needsAuthorization(feed.task.status) && (isUndecided || !returnImmediately)) {
      for await (const step of feed.steps(session.signal)) {
        if (returnImmediately || step.endsResponse || asksForAuthorization(step)) break
      }
    }
    return replyOf(feed.record, session) ?? snapshot(feed.record.task, historyLength)
  }

  async *sendMessageStream(
    request: SendMessageRequest,
    context: ServerCallContext
  ): AsyncGenerator<StreamResponse, void> {
    const session = context.user as Session
    const { feed, isUndecided } = await this.#accept(request, session)
    const first = (): StreamResponse => {
      const reply = replyOf(feed.record, session)
      if (reply !== undefined) return { payload: { $case: 'message', value: reply } }
      const task = snapshot({ ...feed.task, metadata: feed.record.task.metadata }, request.configuration?.historyLength)
      return { payload: { $case: 'task', value: task } }
    }
    if (!feed.isRunning) return yield first()
    let hasBegun = !isUndecided
    if (hasBegun) yield first()
    for await (const { event, endsResponse } of feed.steps(session.signal)) {
      if (!hasBegun) {
        hasBegun = true
        yield first()
        if (feed.record.isReply) return
      }
      await session.whenWritable()
      if (event !== undefined) yield event
      if (endsResponse) return
    }
  }

  async *resubscribe({ id }: SubscribeToTaskRequest, context: ServerCallContext): AsyncGenerator<StreamResponse, void> {
    const session = context.user as Session
    const { task, steps } = await this.#open(session, id)
    if (isTerminal(task.status))
      throw new UnsupportedOperationError('The task has ended. Get it instead of subscribing.')
    yield { payload: { $case: 'task', value: task } }
    const signal = this.local.has(session, id)
      ? session.signal
      : AbortSignal.any([session.signal, this.#draining.signal])
    for await (const { event } of steps(signal)) {
      await session.whenWritable()
      if (event !== undefined) yield event
    }
  }

  async getTask({ id, historyLength }: GetTaskRequest, context: ServerCallContext): Promise<Task> {
    return snapshot((await this.#open(context.user as Session, id)).task, historyLength)
  }

  async cancelTask({ id }: CancelTaskRequest, context: ServerCallContext): Promise<Task> {
    const session = context.user as Session
    const before = await this.#open(session, id)
    if (!isTerminal(before.task.status)) await this.#storeOf(session, id).cancel(session, id)
    const { task, record } = await this.#open(session, id)
    if (task.status?.state !== TaskState.TASK_STATE_CANCELED)
      throw new TaskNotCancelableError('The task has already ended.')
    if (isInterrupted(before.task.status)) await cancelRemote(record, session)
    return task
  }

  async listTasks(request: ListTasksRequest, context: ServerCallContext): Promise<ListTasksResponse> {
    const session = context.user as Session
    const summaries = [...(await this.local.list(session)), ...((await this.#replicated?.list(session)) ?? [])]
    return listPage(request, summaries, async (id) => (await this.#find(session, id))?.task)
  }

  #storeOf(session: Session, id: string): TaskStore {
    return this.#replicated === undefined || this.local.has(session, id) ? this.local : this.#replicated
  }

  #find(session: Session, id: string): Promise<Feed | undefined> {
    return this.#storeOf(session, id).open(session, id)
  }

  async #open(session: Session, id: string): Promise<Feed> {
    const feed = await this.#find(session, id)
    if (feed === undefined) throw new TaskNotFoundError(NOT_FOUND)
    return feed
  }

  /** Starts the message's turn, unless an earlier copy of the message has done so. */
  async #accept(given: SendMessageRequest, session: Session): Promise<Accepted> {
    if (!given.message?.messageId) throw new RequestMalformedError('message.messageId is required.')
    if (given.configuration?.taskPushNotificationConfig) await refusePush()
    const message = { ...given.message, parts: withContent(given.message.parts) }
    const request = { ...given, message }
    for (let conflicts = 0; conflicts < MAX_CONFLICTS; conflicts++) {
      const found = await (message.taskId ? this.#continued(message, session) : this.#created(request, session))
      if ('steps' in found) return { feed: found, isUndecided: false }
      const accepted = await this.#start(request, found, session)
      if (accepted !== undefined) return accepted
    }
    // Only this message can have taken the id of a new task.
    if (!message.taskId)
      throw new TaskNotFoundError(
        'This message was already accepted, and its task has expired. To repeat it, use a new messageId.'
      )
    throw new UnsupportedOperationError('Other messages keep changing the task. Get it, and then try again.')
  }

  /** Returns a new task, or the feed of the one that this message has already created. */
  async #created({ message, metadata }: SendMessageRequest, session: Session): Promise<TaskRecord | Feed> {
    const { userName: owner, agent } = session
    const identity = [owner, agent, message!.contextId, digestOf(message!), metadata]
    for (let attempt = 1; ; attempt++) {
      const id = derivedId(...identity, attempt)
      const feed = await this.#find(session, id)
      if (feed === undefined) {
        const task = Task.fromJSON({ id, contextId: message!.contextId || mirroredId(id) })
        return { owner, agent, skill: '', task }
      }
      if (attempt === MAX_ATTEMPTS || !wasNotTaken(feed.record)) return feed
    }
  }

  /** Returns the task that waits for this message, or its feed if it already has the message. */
  async #continued(message: Message, session: Session): Promise<TaskRecord | Feed> {
    const feed = await this.#open(session, message.taskId)
    const { task, record } = feed
    if (message.contextId && message.contextId !== task.contextId) {
      throw new RequestMalformedError("contextId is not the task's.")
    }
    // A refusal belongs to a later message than any in the history.
    if (hasMessage(task, message)) return record.refusal ? { ...feed, record: { ...record, refusal: undefined } } : feed
    if (isInterrupted(task.status)) return record
    throw new UnsupportedOperationError('The task is not waiting for input. Omit taskId to start a new one.')
  }

  async #start(request: SendMessageRequest, record: TaskRecord, session: Session): Promise<Accepted | undefined> {
    const name = session.agent
    const agent = (await session.proxy.discover(lastKnown({ name }))).find((each) => each.name === name)
    if (agent === undefined) {
      throw new UnsupportedOperationError(`ERR_NO_RESPONDERS: Agent "${name}" is not running, or you may not call it.`)
    }
    const referenceTaskIds = [...request.message!.referenceTaskIds]
    for (const [index, id] of isRelay(agent) ? referenceTaskIds.slice(0, MAX_REFERENCES).entries() : []) {
      referenceTaskIds[index] = (await this.#find(session, id))?.record.remote?.taskId || id
    }
    const isUndecided = isRelay(agent) && record.task.status === undefined
    const options = { agent, record, referenceTaskIds, extensions: session.extensions }
    if (isUndecided && request.message!.contextId) {
      const contextId = await this.#contexts.find(session, record.task, callOf(request, options).type)
      if (contextId !== undefined) record.remote = { taskId: '', contextId }
    }
    const call = callOf(request, options)
    const feed = await this.#storeOf(session, record.task.id).start(session, record, call)
    if (feed === undefined) return undefined
    const omitted = call.extensions[Extension.omitted]
    if (omitted) this.#emit({ kind: 'a2a-fields-omitted', agent: name, task: record.task.id, fields: String(omitted) })
    return { feed, isUndecided }
  }
}

/** The message with which the agent answered instead of a task. Throws the error of a remote agent that refused. */
function replyOf({ task, isReply, refusal }: TaskRecord, session: Session): Message | undefined {
  if (refusal === undefined) return isReply ? { ...task.status!.message!, taskId: '' } : undefined
  session.refusal = refusal
  throw errorOf(refusal)
}

function asksForAuthorization({ event }: Step): boolean {
  return event?.payload?.$case === 'statusUpdate' && needsAuthorization(event.payload.value.status)
}

/** A waiting task has no call to abort. The task is cancelled here even if the remote agent cannot be told. */
async function cancelRemote({ agent, skill, task, remote }: TaskRecord, { proxy, trace }: Session): Promise<void> {
  if (!remote?.taskId) return
  const options = { type: skill, trace, key: task.contextId, subject: task.contextId, timeout: CANCEL_TIMEOUT_MS }
  try {
    if (!(await proxy.discover(lastKnown({ name: agent }))).some((each) => each.name === agent && isRelay(each))) return
    await proxy.request(agent, undefined, { ...options, extensions: { [Extension.cancel]: remote.taskId } })
  } catch {
    // The relay's node reports a failure as that of a handler.
  }
}

async function refusePush(): Promise<never> {
  throw new PushNotificationNotSupportedError()
}
