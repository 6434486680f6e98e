/** Presents a stored task in the terms of MCP. */

import { isJsonObject, toJsonValue } from '../../json-values.ts'
import { agentResultOf, errorResultOf, summaryOf } from '../calls/agent-result.ts'
import { keepDigits } from '../large-integers.ts'
import type { JsonObject, Outcome } from '../relay/frames.ts'
import { RELATED_TASK, type TaskFrame } from './frames.ts'
import type { StoredTask } from './store.ts'

const POLL_MS = 1_000
const MAX_STATUS_CHARS = 1_000

export interface TaskView extends Omit<TaskFrame, 'status'> {
  readonly stored: StoredTask
  readonly status: 'working' | 'input_required' | 'completed' | 'failed' | 'cancelled'
}

export function viewOf(stored: StoredTask): TaskView {
  const { state, record, parts, error } = stored
  const latest = parts.at(-1)
  const frame: TaskFrame =
    record.kind === 'hosted' && latest !== undefined ? JSON.parse(latest as string, keepDigits) : {}
  if (state === 'cancelled') return { stored, status: state }
  if (state === 'failed') return { stored, status: 'completed', outcome: { result: errorResultOf(error) } }
  if (record.kind !== 'hosted') return agentView(stored)
  if (state === 'working')
    return { ...frame, stored, outcome: undefined, status: frame.inputRequests ? 'input_required' : state }
  const { outcome = { result: errorResultOf(new Error('The host ended the task without a result.')) } } = frame
  return { ...frame, stored, outcome, status: frame.status ?? ('error' in outcome ? 'failed' : state) }
}

function agentView(stored: StoredTask): TaskView {
  const { state, record, parts } = stored
  if (state === 'working') {
    const statusMessage =
      parts.length === 0 ? undefined : summaryOf(toJsonValue(parts.at(-1))).slice(0, MAX_STATUS_CHARS)
    return { stored, status: state, statusMessage }
  }
  try {
    // An HTTP worker or a catch-all handler is listed as a request, and may still answer with several parts.
    const json =
      record.kind === 'stream' || parts.length > 1 ? parts.map((part) => toJsonValue(part)) : toJsonValue(parts[0])
    return { stored, status: 'completed', outcome: { result: agentResultOf(json) } }
  } catch (error) {
    return { stored, status: 'completed', outcome: { result: errorResultOf(error) } }
  }
}

/** The fields of a 2026 task. With `details`, also its questions or its outcome. */
export function modernTask(view: TaskView, details: boolean): JsonObject {
  const { stored, status, pollInterval = POLL_MS, inputRequests, outcome } = view
  const task = { ...commonFields(view), ttlMs: stored.record.ttl, pollIntervalMs: pollInterval }
  if (status === 'cancelled' || outcome === undefined) return details ? { ...task, inputRequests } : task
  // A 2025 server fails a task whose result is an error. In 2026, only a protocol error does that.
  if ('error' in outcome) return details ? { ...task, ...outcome } : task
  return { ...task, status: 'completed', ...(details && { result: { ...resultOf(outcome), resultType: 'complete' } }) }
}

/** The fields of a 2025 task, which has failed if its result is an error. */
export function legacyTask(view: TaskView): JsonObject {
  const { stored, pollInterval = POLL_MS, outcome } = view
  const isError = outcome !== undefined && 'result' in outcome && outcome.result.isError === true
  return { ...commonFields(view), ...(isError && { status: 'failed' }), ttl: stored.record.ttl, pollInterval }
}

/** The answer to a 2025 client's `tasks/result`. */
export function legacyResult({ id, record }: StoredTask, outcome: { result: JsonObject }): JsonObject {
  const result = resultOf(outcome)
  const { structuredContent: value } = result
  const wraps = value !== undefined && (record.wrapsOutput || !isJsonObject(value))
  const _meta = { ...(result._meta as JsonObject), [RELATED_TASK]: { taskId: id } }
  return { ...result, ...(wraps && { structuredContent: { result: value } }), _meta }
}

/** Leaves out the fields that belong to the host's connection with its server. */
function resultOf({ result: { resultType: _, _meta, ...result } }: { result: JsonObject }): JsonObject {
  const { [RELATED_TASK]: __, ...meta } = (_meta ?? {}) as JsonObject
  return Object.keys(meta).length === 0 ? result : { ...result, _meta: meta }
}

function commonFields({ stored, status, statusMessage, outcome }: TaskView): JsonObject {
  return {
    taskId: stored.id,
    status,
    statusMessage: statusMessage ?? errorMessageOf(outcome),
    createdAt: new Date(stored.createdAt).toISOString(),
    lastUpdatedAt: new Date(stored.updatedAt).toISOString()
  }
}

function errorMessageOf(outcome: Outcome | undefined): string | undefined {
  return outcome !== undefined && 'error' in outcome ? outcome.error?.message : undefined
}
