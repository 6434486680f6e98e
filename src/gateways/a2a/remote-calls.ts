/** Forwards mesh calls to a remote A2A agent. */

import { Role, SendMessageConfiguration, type SendMessageRequest, type Task } from '@a2a-js/sdk'
import type { Client } from '@a2a-js/sdk/client'
import type { Message } from '../../../protocols/envelope/message.ts'
import type { Context } from '../../agent/types.ts'
import { FairMap } from '../../base/core/bounded-map.ts'
import { DEFAULT_TYPE } from '../../messaging/templates.ts'
import { Extension, restoreRequest, STREAM_CLOSED, wrapEvent } from './conventions.ts'
import { fromPart } from './parts.ts'
import { endsTask, refusalOf } from './refusal.ts'
import { RemoteTask } from './remote-task.ts'
import { digestOf, finalParts, resultOf, ValueStream } from './remote-values.ts'
import { isInterrupted, isTerminal, needsAuthorization } from './task-model.ts'

const MAX_CONVERSATIONS = 10_000
const MAX_REMEMBERED_ARTIFACTS = 64
const MAX_AUTHORIZATION_WAIT_MS = 600_000
/** The share of a call's remaining time that it waits for an authorization. The rest lets the error arrive. */
const AUTHORIZATION_SHARE = 0.9

interface Conversation {
  readonly contextId: string
  /** Set while a task waits for the caller. */
  readonly waiting?: {
    readonly taskId: string
    /** The message that led to the question. Its redelivery is not an answer. */
    readonly messageId: string
    readonly needsAuthorization: boolean
    readonly artifacts: readonly string[]
  }
}

/** Keeps the conversations with one remote agent. A gateway names its remote task itself, and needs only the context. */
export class RemoteCalls {
  /** By sender and subject. */
  readonly #conversations = new FairMap<string, Conversation>(MAX_CONVERSATIONS, agentIn)
  /** How often a message's task has failed. Its retry needs a new id, or the agent may return that task again. */
  readonly #failures = new FairMap<string, number>(MAX_CONVERSATIONS, agentIn)

  /** Yields each part's value and returns the whole result. If the caller asks for events, it yields only those. */
  async *call(client: Client, skill: string, message: Message, context: Context): AsyncGenerator<unknown> {
    const { source, subject, extensions = {} } = message
    const wantsEvents = extensions[Extension.events] === true
    const sender = `${context.sender.agent}\n${source}\n`
    const conversation = subject ? this.#conversations.get(sender + subject) : undefined
    const waiting = wantsEvents && Extension.task in extensions ? undefined : conversation?.waiting
    const failures = this.#failures.get(sender + message.id) ?? 0
    const request = requestOf(message, wantsEvents ? '' : skill, failures, {
      contextId: conversation?.contextId ?? '',
      taskId: waiting?.taskId ?? ''
    })
    const { messageId, taskId } = request.message!
    const remote = new RemoteTask(client, {
      signal: context.signal,
      serviceParameters: headersOf(message),
      // A caller with a subject can continue the task, so it is told at once.
      authorizationWait: () => (subject && !wantsEvents ? 0 : authorizationWait(context))
    })
    const { task } = remote
    const values = new ValueStream(waiting?.artifacts)
    try {
      const isRepeat = waiting?.messageId === messageId
      const mayHaveMoved = isRepeat || waiting?.needsAuthorization || extensions[Extension.resume] === true
      const current = taskId && mayHaveMoved ? await remote.peek(taskId) : undefined
      const start = current !== undefined && (isRepeat || !needsAuthorization(current.status)) ? current : request
      for await (const event of remote.follow(start)) {
        if (wantsEvents) yield event.payload === undefined ? STREAM_CLOSED : wrapEvent(event)
        else yield* values.valuesOf(event)
      }
    } catch (error) {
      const refusal = refusalOf(error)
      // The remote task is gone. Continuing it would fail forever.
      if (waiting !== undefined && refusal !== undefined && endsTask(refusal)) {
        this.#conversations.set(sender + subject, { contextId: conversation!.contextId })
      }
      throw error
    } finally {
      if (subject && task.contextId) this.#conversations.set(sender + subject, conversationOf(task, messageId))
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

function agentIn(_: unknown, key: string): string {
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

function authorizationWait({ deadline = Number.POSITIVE_INFINITY }: Context): number {
  return Math.min(MAX_AUTHORIZATION_WAIT_MS, AUTHORIZATION_SHARE * (deadline - Date.now()))
}

function conversationOf({ id: taskId, contextId, status, artifacts }: Task, messageId: string): Conversation {
  if (!isInterrupted(status)) return { contextId }
  const digests = artifacts.slice(-MAX_REMEMBERED_ARTIFACTS).map(digestOf)
  return {
    contextId,
    waiting: { taskId, messageId, needsAuthorization: needsAuthorization(status), artifacts: digests }
  }
}
