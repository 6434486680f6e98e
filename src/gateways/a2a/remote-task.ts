/** Tracks a task that runs on a remote A2A agent. */

import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { type SendMessageRequest, type StreamResponse, Task, TaskState, type TaskStatus } from '@a2a-js/sdk'
import type { Client } from '@a2a-js/sdk/client'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { fromParts, isText, textOf } from './parts.ts'
import { applyArtifact, isInterrupted, isTerminal, needsAuthorization, statusEvent } from './task-model.ts'

export interface FollowOptions {
  readonly signal: AbortSignal
  /** HTTP headers. */
  readonly serviceParameters: Record<string, string>
  /** How long to wait for an authorization that is given outside the protocol, in ms. */
  authorizationWait(): number
}

const FIRST_POLL_MS = 50
const MAX_POLL_MS = 2_000
/** Consecutive failed polls after which the call fails. */
const MAX_POLL_FAILURES = 8
const CANCEL_TIMEOUT_MS = 2_000

/**
 * Follows one message to a remote A2A agent until its task ends or waits for the caller. A snapshot is yielded without
 * status and history, and a change of its status as an event of its own, so polling looks like streaming.
 */
export class RemoteTask {
  readonly task: Task = Task.fromJSON({})
  readonly #client: Client
  readonly #options: FollowOptions
  /** Aborted when the wait for an authorization is over. */
  readonly #patience = new AbortController()
  readonly #signal: AbortSignal
  #timer: NodeJS.Timeout | undefined
  #snapshot: Task | undefined

  constructor(client: Client, options: FollowOptions) {
    this.#client = client
    this.#options = options
    this.#signal = AbortSignal.any([options.signal, this.#patience.signal])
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
    return this.#isWorking || (needsAuthorization(this.task.status) && !this.#patience.signal.aborted)
  }

  /** Reads a task that may have continued by itself. Undefined if the agent does not answer. */
  peek(id: string): Promise<Task | undefined> {
    return this.#get(id).catch(() => undefined)
  }

  /**
   * Sends the request, or continues from a task that `peek` has read. An event without payload says that the agent has
   * closed its stream while it waits for an authorization. Ending early cancels a working task.
   */
  async *follow(start: SendMessageRequest | Task): AsyncGenerator<StreamResponse> {
    try {
      yield* 'id' in start ? this.#apply({ payload: { $case: 'task', value: start } }) : this.#send(start)
      if (this.#isOpen && !this.task.id) throw new Error('It answered with neither a message nor a task.')
      if (needsAuthorization(this.task.status)) yield { payload: undefined }
      yield* this.#poll()
    } catch (error) {
      if (!needsAuthorization(this.task.status) || this.#options.signal.aborted) throw error
    } finally {
      clearTimeout(this.#timer)
      if (this.#isWorking && this.task.id) await cancelTask(this.#client, this.task.id).catch(() => {})
    }
  }

  async *#send(request: SendMessageRequest): AsyncGenerator<StreamResponse> {
    const options = { signal: this.#signal, serviceParameters: this.#options.serviceParameters }
    // The first snapshot of a continued task may still show its previous state. That counts only if nothing follows.
    let previous: TaskStatus | undefined
    let mayBeStale = Boolean(request.message?.taskId)
    try {
      for await (const event of this.#client.sendMessageStream(request, options)) {
        const { payload } = event
        previous = undefined
        if (mayBeStale && payload?.$case === 'task' && isInterrupted(payload.value.status)) {
          previous = payload.value.status
          yield* this.#apply({ payload: { $case: 'task', value: { ...payload.value, status: undefined } } })
        } else yield* this.#apply(event)
        mayBeStale = false
        if (!this.#isOpen) return
      }
      if (previous !== undefined) yield* this.#apply(statusEvent(this.task, previous))
    } catch (error) {
      // The task outlives a broken stream, and polling takes over.
      if (!this.task.id || error instanceof MeshError) throw error
    }
  }

  async *#poll(): AsyncGenerator<StreamResponse> {
    let failures = 0
    for (let delay = FIRST_POLL_MS; this.#isOpen; delay = Math.min(2 * delay, MAX_POLL_MS)) {
      await sleep(delay, undefined, { signal: this.#signal })
      try {
        const value = await this.#get(this.task.id)
        failures = 0
        yield* this.#apply({ payload: { $case: 'task', value } })
      } catch (error) {
        if (error instanceof MeshError || ++failures === MAX_POLL_FAILURES) throw error
      }
    }
  }

  #get(id: string): Promise<Task> {
    const { serviceParameters } = this.#options
    return this.#client.getTask({ tenant: '', id, historyLength: 0 }, { signal: this.#signal, serviceParameters })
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
    const isNewStatus =
      status !== undefined &&
      (status.state !== task.status?.state || !isDeepStrictEqual(status.message, task.status.message))
    const isFirst = task.status === undefined
    if (isNewStatus) this.#setStatus(status)
    if (!isDeepStrictEqual(value, this.#snapshot)) {
      this.#snapshot = value
      for (const artifact of value.artifacts) applyArtifact(task.artifacts, artifact, false)
      yield { payload: { $case: 'task', value } }
    }
    if (isNewStatus && !(isFirst && this.#isWorking && status.message === undefined)) yield statusEvent(task, status)
  }

  #setStatus(status: TaskStatus | undefined): void {
    const waited = needsAuthorization(this.task.status)
    this.task.status = status
    if (!needsAuthorization(status)) clearTimeout(this.#timer)
    if (!needsAuthorization(status) || waited) return
    const wait = this.#options.authorizationWait()
    if (wait > 0) this.#timer = setTimeout(() => this.#patience.abort(), wait)
    else this.#patience.abort()
  }
}

export async function cancelTask(client: Client, id: string): Promise<void> {
  await client.cancelTask({ tenant: '', id, metadata: undefined }, { signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) })
}
