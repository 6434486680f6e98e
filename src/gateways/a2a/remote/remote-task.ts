/** Tracks a task that runs on a remote A2A agent. */

import { isDeepStrictEqual } from 'node:util'
import { type Part, type SendMessageRequest, type StreamResponse, Task, TaskState, type TaskStatus } from '@a2a-js/sdk'
import { MeshError, propertyOf, RemoteError } from '../../../../protocols/errors.ts'
import { backoff, RETRY_MAX } from '../../../base/core/retry.ts'
import { withDeadline } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { fromParts, isText, textOf } from '../parts.ts'
import { applyArtifact, isInterrupted, isTerminal, needsAuthorization, partsAfter, statusEvent } from '../task-model.ts'
import type { RemoteClient } from './remote-client.ts'

export interface FollowOptions {
  readonly clock: Clock
  readonly signal: AbortSignal
  /** How long to repeat a message that the agent has not taken, in ms. */
  readonly sendWait: number
  /** Another node follows the task if this one stops, so a stop does not cancel it. */
  readonly outlivesNode: boolean
  /** HTTP headers. */
  readonly serviceParameters: Record<string, string>
  /** How long to wait for an authorization that is given outside the protocol, in ms. */
  authorizationWait(): number
}

const FIRST_POLL_MS = 50
const MAX_POLL_MS = 2_000
/** Consecutive polls that the agent refuses, after which the call fails. An outage does not count. */
const MAX_POLL_REFUSALS = 8
/** A stream without events may have lost its connection, so the task is read at this interval. */
const SILENCE_MS = 15_000
/** A call that is aborted before the agent's first event waits this long for the id of the task to cancel. */
const ID_WAIT_MS = 2_000

/**
 * Follows one message to a remote A2A agent until its task ends or waits for the caller. A snapshot is yielded without
 * status and history, and a change of its status as an event of its own, so polling looks like streaming.
 */
export class RemoteTask {
  readonly task: Task = Task.fromJSON({})
  readonly #client: RemoteClient
  readonly #options: FollowOptions
  /** Aborted when the wait for an authorization is over. */
  readonly #authorizationWait = new AbortController()
  readonly #signal: AbortSignal
  #timer: Timer | undefined
  #snapshot: Task | undefined

  constructor(client: RemoteClient, options: FollowOptions) {
    this.#client = client
    this.#options = options
    this.#signal = AbortSignal.any([options.signal, this.#authorizationWait.signal])
  }

  /** The error that the task's status stands for. Undefined if the task has completed. */
  get error(): MeshError | undefined {
    const { id: taskId, contextId, status } = this.task
    const { state, message } = status!
    if (state === TaskState.TASK_STATE_COMPLETED) return undefined
    const { parts = [], metadata } = message ?? {}
    const data = fromParts(parts.filter((part) => !isText(part)))
    const a2a = { taskId, contextId, state: TaskState[state] }
    const details = { ...(data !== undefined && { data }), ...(metadata && { metadata }), a2a }
    const text =
      textOf(parts) || `The A2A task is in the state ${a2a.state}.${data === undefined ? '' : ' See details.data.'}`
    if (isInterrupted(status)) {
      return new MeshError(needsAuthorization(status) ? 'ERR_AUTH_REQUIRED' : 'ERR_INPUT_REQUIRED', text, { details })
    }
    const { code = 'ERR_HANDLER', retryable } = metadata ?? {}
    return new RemoteError(
      { name: 'HandlerError', code: String(code), message: text, retryable: retryable === true },
      details
    )
  }

  get #isWorking(): boolean {
    return !isTerminal(this.task.status) && !isInterrupted(this.task.status)
  }

  get #isOpen(): boolean {
    return this.#isWorking || (needsAuthorization(this.task.status) && !this.#authorizationWait.signal.aborted)
  }

  /** Reads a task that may have continued by itself. Undefined if the agent does not answer. */
  peek(id: string): Promise<Task | undefined> {
    return this.#get(id).catch(() => undefined)
  }

  /**
   * Sends the request, or continues from a task or its id. An event without payload says that the agent has
   * closed its stream while it waits for an authorization. Ending early cancels a working task.
   */
  async *follow(start: SendMessageRequest | Task | string): AsyncGenerator<StreamResponse> {
    try {
      if (typeof start === 'string') this.task.id = start
      else yield* 'id' in start ? this.#applyTask(start) : this.#send(start)
      if (this.#isOpen && !this.task.id) throw new Error('It answered with neither a message nor a task.')
      if (needsAuthorization(this.task.status)) yield { payload: undefined }
      yield* this.#poll()
    } catch (error) {
      if (!needsAuthorization(this.task.status) || this.#options.signal.aborted) throw error
    } finally {
      this.#timer?.cancel()
      const { outlivesNode, signal } = this.#options
      const resumesElsewhere = outlivesNode && propertyOf(signal.reason, 'code') === 'ERR_STOPPED'
      if (this.#isWorking && this.task.id && !resumesElsewhere) await this.#client.cancel(this.task.id).catch(() => {})
    }
  }

  async *#send(request: SendMessageRequest): AsyncGenerator<StreamResponse> {
    const { clock, serviceParameters, sendWait } = this.#options
    const { taskId } = request.message!
    const closing = new AbortController()
    const { signal } = closing
    const close = (): void => closing.abort(this.#signal.reason)
    this.#signal.throwIfAborted()
    this.#signal.addEventListener('abort', () => (this.task.id ? close() : clock.after(ID_WAIT_MS, close)), { signal })
    const events = this.#client.send(request, { signal, serviceParameters }, sendWait, this.#signal)
    // The first snapshot of a continued task may still show its previous state. That counts only if nothing follows.
    let previous: TaskStatus | undefined
    try {
      for (let next = events.next(), isFirst = true; ; ) {
        const arrived = withDeadline(Promise.allSettled([next]), clock, {
          timeout: SILENCE_MS,
          movedAt: this.#client.streamMovedAt
        })
        const result = (await arrived.catch(() => undefined)) && (await next)
        if (result?.done) break
        if (result === undefined) {
          const id = this.task.id || taskId
          const value = id ? await Promise.race([this.peek(id), next.then(() => undefined)]) : undefined
          // The stream would repeat what the task has, so polling takes over for good.
          if (value && this.#isAhead(value, previous)) return yield* this.#applyTask(value)
          continue
        }
        const { payload } = result.value
        previous = undefined
        if (isFirst && taskId && payload?.$case === 'task' && isInterrupted(payload.value.status)) {
          previous = payload.value.status
          yield* this.#applyTask({ ...payload.value, status: undefined })
        } else yield* this.#apply(result.value)
        if (!this.#isOpen || this.#signal.aborted) return
        ;[next, isFirst] = [events.next(), false]
      }
      if (previous !== undefined) yield* this.#apply(statusEvent(this.task, previous))
    } catch (error) {
      // The task outlives a broken stream, and polling takes over. An answer has arrived if its task has stopped waiting.
      if (error instanceof MeshError) throw error
      if (this.task.id) return
      const value = taskId && !this.#client.isRefusal(error) ? await this.peek(taskId) : undefined
      if (value === undefined || isInterrupted(value.status)) throw error
      yield* this.#applyTask(value)
    } finally {
      closing.abort()
    }
  }

  /** Whether the task has changes that its stream has not delivered. Before any event, only its end is certainly one. */
  #isAhead({ status, artifacts }: Task, previous: TaskStatus | undefined): boolean {
    if (!this.task.id) return isTerminal(status)
    const known = (id: string): Part[] => this.task.artifacts.find(({ artifactId }) => artifactId === id)?.parts ?? []
    const hasNewParts = artifacts.some(({ artifactId, parts }) => partsAfter(known(artifactId), parts)?.length !== 0)
    return hasNewParts || differs(status, previous ?? this.task.status)
  }

  async *#poll(): AsyncGenerator<StreamResponse> {
    for (let polls = 0, refusals = 0, max = MAX_POLL_MS; this.#isOpen; polls++) {
      await this.#client.pause(backoff(FIRST_POLL_MS, polls, max), this.#signal)
      try {
        yield* this.#applyTask(await this.#get(this.task.id))
        ;[refusals, max] = [0, MAX_POLL_MS]
      } catch (error) {
        if (error instanceof MeshError) throw error
        if (!this.#client.isRefusal(error)) max = RETRY_MAX
        else if (++refusals === MAX_POLL_REFUSALS) throw error
      }
    }
  }

  #get(id: string): Promise<Task> {
    return this.#client.get(id, { signal: this.#signal, serviceParameters: this.#options.serviceParameters })
  }

  #applyTask(value: Task): Generator<StreamResponse> {
    return this.#apply({ payload: { $case: 'task', value } })
  }

  *#apply(event: StreamResponse): Generator<StreamResponse> {
    const { task } = this
    const { payload } = event
    if (payload === undefined) return
    task.contextId ||= payload.value.contextId
    task.id ||= payload.$case === 'task' ? payload.value.id : payload.value.taskId
    switch (payload.$case) {
      case 'task':
        return yield* this.#applySnapshot(payload.value)
      case 'message':
        this.#setStatus({ state: TaskState.TASK_STATE_COMPLETED, message: payload.value, timestamp: undefined })
        break
      case 'statusUpdate':
        this.#setStatus(payload.value.status)
        break
      case 'artifactUpdate':
        if (payload.value.artifact) applyArtifact(task.artifacts, payload.value.artifact, payload.value.append)
        if (needsAuthorization(task.status)) this.#setStatus(undefined)
    }
    yield event
  }

  *#applySnapshot(given: Task): Generator<StreamResponse> {
    const { task } = this
    const { status } = given
    const value = { ...given, status: undefined, history: [] }
    const isNewStatus = differs(status, task.status)
    const isFirst = task.status === undefined
    if (isNewStatus) this.#setStatus(status)
    if (!isDeepStrictEqual(value, this.#snapshot)) {
      this.#snapshot = value
      for (const artifact of value.artifacts) applyArtifact(task.artifacts, artifact, false)
      yield { payload: { $case: 'task', value } }
    }
    if (status && isNewStatus && !(isFirst && this.#isWorking && status.message === undefined))
      yield statusEvent(task, status)
  }

  #setStatus(status: TaskStatus | undefined): void {
    const waited = needsAuthorization(this.task.status)
    this.task.status = status
    if (!needsAuthorization(status)) this.#timer?.cancel()
    if (!needsAuthorization(status) || waited) return
    const wait = this.#options.authorizationWait()
    if (wait > 0) this.#timer = this.#options.clock.after(wait, () => this.#authorizationWait.abort())
    else this.#authorizationWait.abort()
  }
}

function differs(status: TaskStatus | undefined, known: TaskStatus | undefined): boolean {
  return status !== undefined && (status.state !== known?.state || !isDeepStrictEqual(status.message, known.message))
}
