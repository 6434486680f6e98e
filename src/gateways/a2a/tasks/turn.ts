/** Turns the output of one mesh call into changes of an A2A task. */

import {
  Artifact,
  Message,
  Role,
  StreamResponse,
  type Task,
  type TaskArtifactUpdateEvent,
  TaskState,
  type TaskStatus
} from '@a2a-js/sdk'
import { describeThrown, isQuestion, propertyOf, toRemoteShape } from '../../../../protocols/errors.ts'
import { isJsonObject, toJsonValue } from '../../json-values.ts'
import { unwrapEvent } from '../conventions.ts'
import { toPart, toParts, withContent } from '../parts.ts'
import { endsTask, refusalIn } from '../refusal.ts'
import { applyArtifact, isInterrupted, isTerminal, needsAuthorization, partsAfter, statusEvent } from '../task-model.ts'
import type { Step, TaskRecord } from './task-store.ts'

/** The task state for an error code. Any other error fails the task. */
const STATES = new Map<unknown, TaskState>([
  ['ERR_INPUT_REQUIRED', TaskState.TASK_STATE_INPUT_REQUIRED],
  ['ERR_AUTH_REQUIRED', TaskState.TASK_STATE_AUTH_REQUIRED],
  ['ERR_VALIDATION', TaskState.TASK_STATE_REJECTED],
  ['ERR_FORBIDDEN', TaskState.TASK_STATE_REJECTED]
])

/** The codes which say that a message was not taken, so that the client may send it again. */
const NOT_TAKEN: readonly unknown[] = [
  'ERR_NO_RESPONDERS',
  'ERR_NOT_JOINED',
  'ERR_OVERLOADED',
  'ERR_QUEUE_FULL',
  'ERR_BACKPRESSURE',
  'ERR_CIRCUIT_OPEN',
  'ERR_HTTP'
]

export type Outcome = 'completed' | 'cancelled' | { readonly error: unknown }

/** The account of a task whose size is limited. */
interface Room {
  /** Called with new content before it is added. It throws if there is no room. */
  reserve(json: unknown): void
  recount(): void
}

/**
 * One message and its answer. The task depends only on the inputs and their times, so every gateway that replays a
 * stored turn gets the same task. Plain values form one artifact.
 */
export class Turn {
  hasEnded = false
  readonly #record: TaskRecord
  readonly #message: Message
  readonly #number: number
  readonly #artifact: Artifact
  /** The status before this turn. */
  readonly #question: TaskStatus | undefined
  readonly #room: Room | undefined
  /** The number of status messages that have left the history. */
  #dropped = 0
  /** A final status that the handler has announced. It takes effect when the call ends. */
  #announced: { status: TaskStatus; metadata: Task['metadata']; isReply: boolean } | undefined
  #hasOutput = false
  #hasArtifact = false

  constructor(record: TaskRecord, message: Message, room?: Room) {
    this.#record = record
    this.#message = message
    this.#number = nextTurnOf(record.task)
    this.#artifact = Artifact.fromJSON({ artifactId: `${record.task.id}-${this.#number}`, name: record.skill })
    this.#question = record.task.status
    this.#room = room
  }

  begin(time: number): Step {
    this.#record.task.history.push(this.#message)
    this.#record.refusal = undefined
    return this.#setStatus(statusOf(TaskState.TASK_STATE_WORKING, time))
  }

  /** Applies one reply or stream value. */
  add(value: unknown, time: number): Step[] {
    this.#hasOutput = true
    const event = unwrapEvent(value)
    if (event !== undefined) return this.#addEvent(event, time)
    const parts = toParts(value)
    if (parts.length === 0) return []
    const append = this.#hasArtifact
    this.#hasArtifact = true
    return this.#addArtifact({ artifact: { ...this.#artifact, parts }, append }, time)
  }

  end(outcome: Outcome, time: number): Step {
    this.hasEnded = true
    return { ...this.#end(outcome, time), endsResponse: true }
  }

  #end(outcome: Outcome, time: number): Step {
    const { task } = this.#record
    if (outcome === 'cancelled') return this.#setStatus(statusOf(TaskState.TASK_STATE_CANCELED, time))
    if (this.#announced !== undefined) {
      const { status, metadata, isReply } = this.#announced
      if (isReply) this.#record.isReply = true
      return this.#setStatus({ ...status, timestamp: timeOf(time) }, metadata)
    }
    if (outcome === 'completed') return this.#setStatus(statusOf(TaskState.TASK_STATE_COMPLETED, time))
    const { error } = outcome
    const code = propertyOf(error, 'code')
    // A relay ends its call after it has announced this state, and so does a node that stops.
    if (needsAuthorization(task.status) && (code === 'ERR_AUTH_REQUIRED' || code === 'ERR_STOPPED')) return {}
    if (!this.#hasOutput) this.#record.refusal = refusalIn(error)
    const explanation = messageOf(error, task, `${task.id}-${this.#number}`)
    if (this.#hasOutput || !isInterrupted(this.#question) || !isRefusedAnswer(error)) {
      return this.#setStatus(statusOf(STATES.get(code) ?? TaskState.TASK_STATE_FAILED, time, explanation))
    }
    // The answer leaves the history, so it does not count as a turn, and its id is free again.
    task.history.pop()
    const question = task.history.at(-1)?.role === Role.ROLE_AGENT ? task.history.at(-1)!.parts : []
    const message = { ...explanation, messageId: `${this.#message.messageId}-refused` }
    task.status = statusOf(this.#question!.state, time, { ...message, parts: [...message.parts, ...question] })
    return { event: statusEvent(task, task.status) }
  }

  #addEvent({ payload }: StreamResponse, time: number): Step[] {
    if (payload === undefined) return needsAuthorization(this.#record.task.status) ? [{ endsResponse: true }] : []
    const { value } = payload
    const taskId = payload.$case === 'task' ? payload.value.id : payload.value.taskId
    if (value.contextId) this.#record.remote = { taskId, contextId: value.contextId }
    switch (payload.$case) {
      case 'task':
        return [{}, ...this.#addSnapshot(payload.value, time)]
      case 'artifactUpdate':
        return this.#addArtifact(payload.value, time)
      case 'statusUpdate':
        return payload.value.status ? this.#addStatus(payload.value.status, payload.value.metadata, time) : []
      case 'message': {
        this.#reserve(Message.toJSON(payload.value))
        const status = statusOf(TaskState.TASK_STATE_COMPLETED, time, this.#adopt(payload.value))
        this.#announced = { status, metadata: undefined, isReply: !taskId && this.#number === 1 }
        return []
      }
    }
  }

  /** Applies the metadata of a task, and the artifacts in which it differs. */
  #addSnapshot({ metadata, artifacts }: Task, time: number): Step[] {
    const { task } = this.#record
    if (metadata !== undefined) {
      this.#reserve(metadata)
      task.metadata = { ...task.metadata, ...metadata }
    }
    return artifacts.flatMap((artifact) => {
      const known = task.artifacts.find(({ artifactId }) => artifactId === artifact.artifactId)
      const parts = known && partsAfter(known.parts, withContent(artifact.parts))
      if (parts === undefined) return this.#addArtifact({ artifact, append: false }, time)
      return parts.length === 0 ? [] : this.#addArtifact({ artifact: { ...artifact, parts }, append: true }, time)
    })
  }

  #addArtifact(update: Partial<TaskArtifactUpdateEvent>, time: number): Step[] {
    const { task } = this.#record
    const { append = false, lastChunk = false, metadata } = update
    if (update.artifact === undefined) return []
    const { artifactId, parts } = update.artifact
    const artifact = {
      ...update.artifact,
      artifactId: artifactId || this.#artifact.artifactId,
      parts: withContent(parts)
    }
    const isChunk = append && this.#hasArtifact && metadata === undefined && artifact.metadata === undefined
    this.#reserve(isChunk ? Artifact.toJSON({ ...artifact, artifactId: '' }) : [Artifact.toJSON(artifact), metadata])
    const steps = needsAuthorization(task.status) ? [this.#setStatus(statusOf(TaskState.TASK_STATE_WORKING, time))] : []
    applyArtifact(task.artifacts, artifact, append)
    const value = { taskId: task.id, contextId: task.contextId, artifact, append, lastChunk, metadata }
    return [...steps, { event: { payload: { $case: 'artifactUpdate', value } } }]
  }

  #addStatus(given: TaskStatus, metadata: Task['metadata'], time: number): Step[] {
    const state = isTerminal(given) || isInterrupted(given) ? given.state : TaskState.TASK_STATE_WORKING
    const status = statusOf(state, time, given.message && this.#adopt(given.message))
    this.#reserve(StreamResponse.toJSON(statusEvent(this.#record.task, status, metadata)))
    const isFinal = isTerminal(status) || state === TaskState.TASK_STATE_INPUT_REQUIRED
    this.#announced = isFinal ? { status, metadata, isReply: false } : undefined
    return isFinal ? [] : [this.#setStatus(status, metadata)]
  }

  /** Progress never fails a task. Without room, the turn's earlier status messages and replaced artifacts make room. */
  #reserve(json: unknown): void {
    try {
      this.#room?.reserve(json)
    } catch {
      const { history } = this.#record.task
      const first = history.lastIndexOf(this.#message) + 1
      this.#dropped += history.splice(first, history.length - first - 1).length
      this.#room!.recount()
      this.#room!.reserve(json)
    }
  }

  #setStatus(status: TaskStatus, metadata?: Task['metadata']): Step {
    const { task } = this.#record
    task.status = status
    if (metadata !== undefined) task.metadata = { ...task.metadata, ...metadata }
    const { message } = status
    if (message !== undefined && task.history.at(-1)?.messageId !== message.messageId) task.history.push(message)
    return { event: statusEvent(task, status, metadata) }
  }

  /** Gives an agent's message the ids of this task. */
  #adopt(message: Message): Message {
    const { id, contextId, history } = this.#record.task
    const messageId = message.messageId || `${id}-${this.#number}-${history.length + this.#dropped}`
    return { ...message, messageId, taskId: id, contextId, role: Role.ROLE_AGENT, parts: withContent(message.parts) }
  }
}

/** The value of `extensions.a2aturn` for the task's next message. */
export function nextTurnOf({ history }: Task): number {
  return history.filter(({ role }) => role === Role.ROLE_USER).length + 1
}

/** Whether a task that got this error for an answer keeps waiting for another one. */
export function isRefusedAnswer(error: unknown): boolean {
  const refusal = refusalIn(error)
  const code = propertyOf(error, 'code')
  return refusal === undefined ? code === 'ERR_VALIDATION' || NOT_TAKEN.includes(code) : !endsTask(refusal)
}

/** Whether the task failed because its only message did not get through. */
export function wasNotTaken({ task }: TaskRecord): boolean {
  const { state, message } = task.status!
  const isUntouched = task.artifacts.length === 0 && nextTurnOf(task) === 2
  return state === TaskState.TASK_STATE_FAILED && isUntouched && NOT_TAKEN.includes(message?.metadata?.code)
}

export function statusOf(state: TaskState, time: number, message?: Message): TaskStatus {
  return { state, timestamp: timeOf(time), message }
}

export function timeOf(time: number): string {
  return new Date(time).toISOString()
}

/** An error as a status message. `details.data` and any other details become parts, and the code is in the metadata. */
export function messageOf(error: unknown, task: Task, messageId: string): Message {
  const { code, retryable, message } = toRemoteShape(error)
  const details = propertyOf(error, 'details')
  const { data, metadata, a2a: _, ...others } = isJsonObject(details) ? details : {}
  const parts = [toPart(isQuestion(error) ? message : describeThrown(error)), ...toParts(data)]
  if (Object.keys(others).length > 0) parts.push(toPart(others))
  const given = isJsonObject(metadata) ? (toJsonValue(metadata) as object) : {}
  const fields = { messageId, taskId: task.id, contextId: task.contextId, metadata: { ...given, code, retryable } }
  return { ...Message.fromJSON(fields), role: Role.ROLE_AGENT, parts }
}
