/** Tracks a task that runs on a remote A2A agent. */

import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Artifact,
  Part,
  type SendMessageRequest,
  type StreamResponse,
  TaskState,
  type TaskStatus
} from '@a2a-js/sdk'
import type { Client } from '@a2a-js/sdk/client'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { fromParts, textOf } from './parts.ts'

interface CallOptions {
  readonly signal: AbortSignal
  /** HTTP headers. */
  readonly serviceParameters: Record<string, string>
}

const FIRST_POLL_MS = 50
const MAX_POLL_MS = 2_000
/** Consecutive failed polls after which the call fails. */
const MAX_POLL_FAILURES = 8
const CANCEL_TIMEOUT_MS = 2_000
const RUNNING = [undefined, TaskState.TASK_STATE_SUBMITTED, TaskState.TASK_STATE_WORKING]

/** Follows one message to a remote A2A agent until its task ends or asks for input. */
export class RemoteTask {
  id = ''
  contextId = ''
  readonly #client: Client
  readonly #artifacts = new Map<string, Part[]>()
  #status: TaskStatus | undefined

  constructor(client: Client) {
    this.#client = client
  }

  get needsInput(): boolean {
    return this.#status?.state === TaskState.TASK_STATE_INPUT_REQUIRED
  }

  /** The whole result. The chunks of a text artifact are joined. */
  get result(): unknown {
    const joined = (parts: Part[]): Part[] =>
      parts.every(({ content }) => content?.$case === 'text') ? [Part.fromJSON({ text: textOf(parts) })] : parts
    return fromParts([...this.#artifacts.values()].flatMap(joined))
  }

  get #running(): boolean {
    return RUNNING.includes(this.#status?.state)
  }

  /** Yields the parts of the result as they arrive. Ending early cancels the remote task. */
  async *run(request: SendMessageRequest, options: CallOptions): AsyncGenerator<Part> {
    try {
      yield* this.#send(request, options)
      if (this.#running && !this.id) throw new Error('It answered with neither a message nor a task.')
      yield* this.#poll(options)
    } finally {
      if (this.#running && this.id) {
        const cancel = { tenant: '', id: this.id, metadata: undefined }
        await this.#client.cancelTask(cancel, { signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) }).catch(() => {})
      }
    }
    const { state, message } = this.#status!
    const parts = message?.parts ?? []
    if (state === TaskState.TASK_STATE_COMPLETED) {
      if (this.#artifacts.size === 0) yield* this.#add({ artifactId: '', parts }, false)
      return
    }
    const text = textOf(parts) || `The A2A task ended in the state ${TaskState[state]}.`
    if (this.needsInput) throw new MeshError('ERR_INPUT_REQUIRED', text)
    const { code = 'ERR_HANDLER', retryable } = message?.metadata ?? {}
    throw new RemoteError({ name: 'HandlerError', code: String(code), message: text, retryable: retryable === true })
  }

  async *#send(request: SendMessageRequest, options: CallOptions): AsyncGenerator<Part> {
    try {
      for await (const event of this.#client.sendMessageStream(request, options)) {
        yield* this.#apply(event)
        // The first snapshot of a continued task may still show its previous state.
        if (!this.#running && event.payload?.$case !== 'task') return
      }
    } catch (error) {
      // The task outlives a broken stream, and polling takes over.
      if (!this.id || error instanceof MeshError) throw error
    }
  }

  async *#poll(options: CallOptions): AsyncGenerator<Part> {
    let failures = 0
    for (let delay = FIRST_POLL_MS; this.#running; delay = Math.min(2 * delay, MAX_POLL_MS)) {
      await sleep(delay, undefined, { signal: options.signal })
      try {
        const value = await this.#client.getTask({ tenant: '', id: this.id, historyLength: 0 }, options)
        failures = 0
        yield* this.#apply({ payload: { $case: 'task', value } })
      } catch (error) {
        if (error instanceof MeshError || ++failures === MAX_POLL_FAILURES) throw error
      }
    }
  }

  /** Returns the parts that the event adds. */
  #apply({ payload }: StreamResponse): Part[] {
    if (payload === undefined) return []
    this.contextId ||= payload.value.contextId
    this.id ||= payload.$case === 'task' ? payload.value.id : payload.value.taskId
    switch (payload.$case) {
      case 'message':
        this.#status = { state: TaskState.TASK_STATE_COMPLETED, message: payload.value, timestamp: undefined }
        return []
      case 'statusUpdate':
        this.#status = payload.value.status
        return []
      case 'artifactUpdate':
        return payload.value.artifact ? this.#add(payload.value.artifact, payload.value.append) : []
      case 'task':
        this.#status = payload.value.status
        return payload.value.artifacts.flatMap((artifact) => {
          const seen = this.#artifacts.get(artifact.artifactId)?.length ?? 0
          return this.#add(artifact, false).slice(seen)
        })
    }
  }

  #add({ artifactId, parts }: Pick<Artifact, 'artifactId' | 'parts'>, append: boolean): Part[] {
    const all = (append && this.#artifacts.get(artifactId)) || []
    for (const part of parts) all.push(part)
    if (all.length > 0) this.#artifacts.set(artifactId, all)
    return parts
  }
}
