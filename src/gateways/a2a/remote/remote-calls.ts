/** Forwards mesh calls to a remote A2A agent. */

import { type AgentCard, Role, SendMessageConfiguration, type SendMessageRequest, type Task } from '@a2a-js/sdk'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import type { Context } from '../../../agent/types.ts'
import { FairMap } from '../../../base/core/collections/bounded-map.ts'
import { withDeadline } from '../../../base/deadline.ts'
import { DEFAULT_TYPE } from '../../../messaging/options/templates.ts'
import { isForeign, originOf } from '../../../messaging/source.ts'
import type { GatewayComponents } from '../../gateway.ts'
import { Extension, MAX_OPENING_MS, restoreRequest, STREAM_CLOSED, wrapEvent } from '../conventions.ts'
import { fromPart } from '../parts.ts'
import { endsTask, refusalOf } from '../refusal.ts'
import { isInterrupted, isTerminal, needsAuthorization } from '../task-model.ts'
import { type Checkpoint, openCheckpoint } from './remote-checkpoint.ts'
import { RemoteClient } from './remote-client.ts'
import { RemoteTask } from './remote-task.ts'
import { artifactDigest, finalParts, resultOf, ValueStream } from './remote-values.ts'

const MAX_CONVERSATIONS = 10_000
const MAX_REMEMBERED_ARTIFACTS = 64
const MAX_WAIT_MS = 600_000
/** A gateway's client gets no response until the agent has taken its message. */
const MAX_GATEWAY_SEND_MS = 30_000
/** The share of a call's remaining time that it waits for the agent or an authorization. The rest lets the error arrive. */
const WAIT_SHARE = 0.9

interface RemoteCallsComponents extends Pick<GatewayComponents, 'clock' | 'callerOf'> {
  card(): AgentCard
  createFetch(): typeof fetch
}

interface Conversation {
  /** Has the conversation's cookies. */
  readonly fetch: typeof fetch
  /** Undefined until the agent has answered. */
  contextId?: string
  /** Set while a call waits for that first answer. */
  opening?: PromiseWithResolvers<true> | undefined
  /** Set while a task waits for the caller. */
  waiting?:
    | {
        readonly taskId: string
        /** The message that led to the question. Its redelivery is not an answer. */
        readonly messageId: string
        readonly needsAuthorization: boolean
        readonly artifacts: readonly string[]
      }
    | undefined
}

/** Keeps the conversations with one remote agent. The remote ids that a gateway passes take precedence. */
export class RemoteCalls {
  readonly #components: RemoteCallsComponents
  /** By caller and subject. A caller is the same at every node. */
  readonly #conversations = new FairMap<string, Conversation>(MAX_CONVERSATIONS, callerIn)
  /** How often a message's task has failed. Its retry needs a new id, or the agent may return that task again. */
  readonly #failures = new FairMap<string, number>(MAX_CONVERSATIONS, callerIn)
  /** The remote ids of gateways' tasks, for a reference to a local task of another gateway. */
  readonly #taskIds = new FairMap<string, string>(MAX_CONVERSATIONS, callerIn)

  constructor(components: RemoteCallsComponents) {
    this.#components = components
  }

  /** Yields each part's value and returns the whole result. If the caller asks for events, it yields only those. */
  async *call(skill: string, message: Message, context: Context): AsyncGenerator<unknown> {
    const { clock, callerOf, card, createFetch } = this.#components
    const { subject, extensions = {} } = message
    const source = message.guarantee?.job?.source ?? message.source
    const sender = `${callerOf(message)}\n${isForeign(source) ? originOf(source) : ''}\n`
    const conversation = (subject && this.#conversations.get(sender + subject)) || { fetch: createFetch() }
    if (subject) this.#conversations.set(sender + subject, conversation)
    const client = new RemoteClient(card, conversation.fetch, clock)
    const cancelled = extensions[Extension.cancel]
    if (typeof cancelled === 'string') return await client.cancel(cancelled)
    const bounds = { timeout: MAX_OPENING_MS, signal: context.signal }
    while (
      conversation.opening &&
      (await withDeadline(conversation.opening.promise, clock, bounds).catch(() => false))
    );
    const wantsEvents = extensions[Extension.events] === true
    const gatewayTask = wantsEvents ? extensions[Extension.task] : undefined
    const waiting = gatewayTask === undefined ? conversation.waiting : undefined
    const failures = this.#failures.get(sender + message.id) ?? 0
    const request = requestOf(message, wantsEvents ? '' : skill, failures, {
      contextId: conversation.contextId ?? '',
      taskId: waiting?.taskId ?? ''
    })
    const { messageId, taskId, referenceTaskIds } = request.message!
    request.message!.referenceTaskIds = referenceTaskIds.map((id) => this.#taskIds.get(sender + id) ?? id)
    const patience = (max: number): number => Math.min(max, WAIT_SHARE * ((context.deadline ?? Infinity) - clock.now()))
    const isRepeatable = message.guarantee?.job?.turn === true && message.guarantee.maxRetries !== 0
    const checkpoint: Checkpoint = isRepeatable ? await openCheckpoint(context) : {}
    const remote = new RemoteTask(client, {
      clock,
      outlivesNode: checkpoint.save !== undefined || checkpoint.taskId !== undefined,
      signal: context.signal,
      serviceParameters: headersOf(message),
      sendWait: patience(gatewayTask === undefined ? MAX_WAIT_MS : MAX_GATEWAY_SEND_MS),
      // A caller with a subject can continue the task, so it is told at once.
      authorizationWait: () => (subject && !wantsEvents ? 0 : patience(MAX_WAIT_MS))
    })
    const isFirst = conversation.contextId === undefined && !request.message!.contextId
    const opening = isFirst ? (conversation.opening = Promise.withResolvers()) : undefined
    const release = (): void => {
      if (conversation.opening === opening) conversation.opening = undefined
      opening?.resolve(true)
    }
    const { task } = remote
    const values = new ValueStream(waiting?.artifacts)
    try {
      const isRepeat = waiting?.messageId === messageId
      const mayHaveMoved = isRepeat || waiting?.needsAuthorization || extensions[Extension.resume] === true
      const current = taskId && mayHaveMoved && !checkpoint.taskId ? await remote.peek(taskId) : undefined
      const start = current !== undefined && (isRepeat || !needsAuthorization(current.status)) ? current : request
      for await (const event of remote.follow(checkpoint.taskId ?? start)) {
        if (task.id) checkpoint.save?.(task.id)
        conversation.contextId = task.contextId || (conversation.contextId ?? '')
        if (gatewayTask !== undefined && task.id) this.#taskIds.set(sender + String(gatewayTask), task.id)
        release()
        if (wantsEvents) yield event.payload === undefined ? STREAM_CLOSED : wrapEvent(event)
        else yield* values.valuesOf(event)
      }
    } catch (error) {
      const refusal = refusalOf(error)
      // The remote task is gone. Continuing it would fail forever.
      if (waiting !== undefined && refusal !== undefined && endsTask(refusal)) conversation.waiting = undefined
      throw error
    } finally {
      checkpoint.save?.('')
      release()
      if (subject && task.contextId) conversation.waiting = waitingOf(task, messageId)
    }
    const { error } = remote
    if (error !== undefined) {
      if (isTerminal(task.status)) this.#failures.set(sender + message.id, failures + 1)
      throw error
    }
    if (wantsEvents) return undefined
    yield* finalParts(task).map(fromPart)
    return resultOf(task)
  }
}

function callerIn(_: unknown, key: string): string {
  return key.slice(0, key.indexOf('\n'))
}

function requestOf(
  { id, data, extensions }: Message,
  skill: string,
  failures: number,
  conversation: { contextId: string; taskId: string }
): SendMessageRequest {
  const { message, configuration, metadata } = restoreRequest(data, extensions?.[Extension.request])
  const ids = message.taskId ? message : { ...conversation, contextId: message.contextId || conversation.contextId }
  return {
    tenant: '',
    metadata,
    message: {
      ...message,
      role: Role.ROLE_USER,
      messageId: message.messageId || (failures === 0 ? id : `${id}-${failures}`),
      taskId: ids.taskId,
      contextId: ids.contextId,
      metadata: skill === '' || skill === DEFAULT_TYPE ? message.metadata : { ...message.metadata, skill }
    },
    configuration: SendMessageConfiguration.fromJSON({
      acceptedOutputModes: configuration?.acceptedOutputModes,
      // An agent that cannot stream might answer a continued task with its previous state, unless the call blocks.
      returnImmediately: !ids.taskId
    })
  }
}

function headersOf({ trace, extensions }: Message): Record<string, string> {
  const headers = {
    traceparent: trace?.traceparent,
    tracestate: trace?.tracestate,
    'A2A-Extensions': extensions?.[Extension.extensions]
  }
  return Object.fromEntries(Object.entries(headers).flatMap(([name, value]) => (value ? [[name, String(value)]] : [])))
}

function waitingOf({ id: taskId, status, artifacts }: Task, messageId: string): Conversation['waiting'] {
  if (!isInterrupted(status)) return undefined
  const digests = artifacts.slice(-MAX_REMEMBERED_ARTIFACTS).map(artifactDigest)
  return { taskId, messageId, needsAuthorization: needsAuthorization(status), artifacts: digests }
}
