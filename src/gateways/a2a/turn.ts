/** Runs one turn of an A2A task as a mesh call. */

import { randomUUID } from 'node:crypto'
import { Artifact, Part, type StreamResponse, TaskState, type TaskStatus } from '@a2a-js/sdk'
import { propertyOf } from '../../../protocols/errors.ts'
import { toParts } from './parts.ts'
import type { TaskRecord, TaskTable } from './task-table.ts'

type Call = (signal: AbortSignal) => AsyncIterable<{ data: unknown }>

/** The task state for an error code. Any other error fails the task. */
const STATES = new Map<unknown, TaskState>([
  ['ERR_INPUT_REQUIRED', TaskState.TASK_STATE_INPUT_REQUIRED],
  ['ERR_VALIDATION', TaskState.TASK_STATE_REJECTED],
  ['ERR_FORBIDDEN', TaskState.TASK_STATE_REJECTED]
])

/**
 * One mesh call on behalf of a task. Its replies form one artifact. Subscribers read that artifact at their own pace,
 * so they need no queues, and the call does not depend on any of them.
 */
export class Turn {
  /** Resolves once the task is on disk, or the write has failed. */
  readonly stored: Promise<void>
  /** Never rejects. */
  readonly done: Promise<void>
  readonly #record: TaskRecord
  readonly #table: TaskTable
  readonly #artifact: Artifact
  readonly #abort = new AbortController()
  readonly #waiting = new Set<() => void>()
  #cancelled = false
  #outcome: TaskStatus | undefined

  constructor(record: TaskRecord, table: TaskTable, call: Call) {
    this.#record = record
    this.#table = table
    this.#artifact = Artifact.fromJSON({ artifactId: randomUUID(), name: record.skill })
    record.task.status = table.status(record, TaskState.TASK_STATE_WORKING)
    const saved = table.save(record, 'intake')
    this.stored = saved.catch(() => {})
    this.done = saved
      .then(() => this.#run(call))
      .then(
        () => this.#finish(TaskState.TASK_STATE_COMPLETED),
        (error: unknown) => this.#fail(this.#abort.signal.reason ?? error)
      )
  }

  /** Without a reason the task ends as cancelled, and with one as failed. */
  abort(reason?: Error): Promise<void> {
    this.#cancelled ||= reason === undefined
    this.#abort.abort(reason)
    return this.done
  }

  /** The updates from the time of this call, ending with the final status or when `signal` aborts. */
  updates(signal: AbortSignal): AsyncIterable<StreamResponse> {
    return this.#updates(this.#artifact.parts.length, signal)
  }

  async *#updates(from: number, signal: AbortSignal): AsyncGenerator<StreamResponse> {
    const { id: taskId, contextId } = this.#record.task
    const ids = { taskId, contextId, metadata: undefined }
    for (let next = from; !signal.aborted; ) {
      const part = this.#artifact.parts[next]
      if (part !== undefined) {
        const artifact = { ...this.#artifact, parts: [part] }
        yield { payload: { $case: 'artifactUpdate', value: { ...ids, artifact, append: next > 0, lastChunk: false } } }
        next++
      } else if (this.#outcome === undefined) await this.#changed(signal)
      else return yield { payload: { $case: 'statusUpdate', value: { ...ids, status: this.#outcome } } }
    }
  }

  #changed(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      this.#waiting.add(wake)
      signal.addEventListener('abort', wake)
    })
  }

  async #run(call: Call): Promise<void> {
    for await (const { data } of call(this.#abort.signal)) {
      for (const part of toParts(data)) {
        this.#table.reserve(this.#record, Part.toJSON(part))
        if (this.#artifact.parts.push(part) === 1) this.#record.task.artifacts.push(this.#artifact)
        for (const wake of this.#waiting) wake()
      }
    }
  }

  #fail(error: unknown): Promise<void> {
    if (this.#cancelled) return this.#finish(TaskState.TASK_STATE_CANCELED)
    return this.#finish(STATES.get(propertyOf(error, 'code')) ?? TaskState.TASK_STATE_FAILED, error)
  }

  /** The outcome is stored before any client sees it. If the disk refuses it, it is still served from memory. */
  async #finish(state: TaskState, error?: unknown): Promise<void> {
    const { task } = this.#record
    const status = this.#table.status(this.#record, state, error)
    if (status.message !== undefined) task.history.push(status.message)
    await this.#table.save({ ...this.#record, task: { ...task, status } }).catch(() => {})
    task.status = status
    this.#outcome = status
    for (const wake of this.#waiting) wake()
  }
}
