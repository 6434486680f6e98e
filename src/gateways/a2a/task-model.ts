/** The states of an A2A task, and how events change it. Both directions of the bridge use these rules. */

import { isDeepStrictEqual } from 'node:util'
import { type Artifact, type Part, type StreamResponse, type Task, TaskState, type TaskStatus } from '@a2a-js/sdk'
import { isText, textOf, toPart } from './parts.ts'

const TERMINAL: readonly unknown[] = [
  TaskState.TASK_STATE_COMPLETED,
  TaskState.TASK_STATE_FAILED,
  TaskState.TASK_STATE_CANCELED,
  TaskState.TASK_STATE_REJECTED
]

export function isTerminal(status: TaskStatus | undefined): boolean {
  return TERMINAL.includes(status?.state)
}

export function needsAuthorization(status: TaskStatus | undefined): boolean {
  return status?.state === TaskState.TASK_STATE_AUTH_REQUIRED
}

/** Whether the task waits for its client: for input, or for an authorization. */
export function isInterrupted(status: TaskStatus | undefined): boolean {
  return status?.state === TaskState.TASK_STATE_INPUT_REQUIRED || needsAuthorization(status)
}

export function timestampOf(task: Task): string {
  return task.status?.timestamp ?? ''
}

/** A copy that later updates do not change. */
export function snapshot(task: Task, historyLength: number = task.history.length): Task {
  const history = historyLength > 0 ? task.history.slice(-historyLength) : []
  return { ...task, history, artifacts: task.artifacts.map((each) => ({ ...each, parts: [...each.parts] })) }
}

/** Appends to the artifact with the same id, or replaces it. `update` is not modified. */
export function applyArtifact(artifacts: Artifact[], update: Artifact, append: boolean): void {
  const index = artifacts.findIndex(({ artifactId }) => artifactId === update.artifactId)
  const known = artifacts[index]
  if (known === undefined || !append) {
    artifacts[index < 0 ? artifacts.length : index] = { ...update, parts: [...update.parts] }
    return
  }
  for (const part of update.parts) known.parts.push(part)
  known.name = update.name || known.name
  known.description = update.description || known.description
  if (update.metadata !== undefined) known.metadata = { ...known.metadata, ...update.metadata }
}

/**
 * The parts of `whole` that follow `seen`, or undefined if `whole` has other content. Text is compared across part
 * boundaries, because agents often stream chunks and then replace them with their concatenation.
 */
export function partsAfter(seen: readonly Part[], whole: readonly Part[]): Part[] | undefined {
  const expected = joinText(seen)
  let index = 0
  let offset = 0
  for (const [position, part] of whole.entries()) {
    const next = expected[index]
    if (next === undefined) return whole.slice(position)
    if (!isText(part) || !isText(next)) {
      if (!isDeepStrictEqual(part.content, next.content)) return undefined
      index++
      continue
    }
    const [text, joined] = [textOf([part]), textOf([next])]
    const common = Math.min(text.length, joined.length - offset)
    if (!joined.startsWith(text.slice(0, common), offset)) return undefined
    if (common < text.length) {
      if (index < expected.length - 1) return undefined
      return [{ ...part, content: toPart(text.slice(common)).content }, ...whole.slice(position + 1)]
    }
    offset += common
    if (offset === joined.length) [index, offset] = [index + 1, 0]
  }
  return []
}

/** Merges each run of text parts into one part. */
export function joinText(parts: readonly Part[]): Part[] {
  const joined: Part[] = []
  for (const part of parts) {
    const last = joined.at(-1)
    if (last !== undefined && isText(last) && isText(part)) joined[joined.length - 1] = toPart(textOf([last, part]))
    else joined.push(part)
  }
  return joined
}

export function statusEvent(task: Task, status: TaskStatus, metadata?: Task['metadata']): StreamResponse {
  return { payload: { $case: 'statusUpdate', value: { taskId: task.id, contextId: task.contextId, status, metadata } } }
}
