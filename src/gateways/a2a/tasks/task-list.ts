/** Filters and pages the tasks of one caller. */

import { type ListTasksRequest, type ListTasksResponse, type Task, TaskState } from '@a2a-js/sdk'
import { RequestMalformedError } from '@a2a-js/sdk/errors'
import { snapshot } from '../task-model.ts'
import type { TaskSummary } from './task-store.ts'

const MAX_PAGE_SIZE = 100

/** Newest first. The page token is a sort key, so it stays valid if its task is evicted. */
export async function listPage(
  request: ListTasksRequest,
  summaries: readonly TaskSummary[],
  read: (id: string) => Promise<Task | undefined>
): Promise<ListTasksResponse> {
  const { contextId, status, pageSize = 50, pageToken, statusTimestampAfter, includeArtifacts } = request
  const after = statusTimestampAfter ? Date.parse(statusTimestampAfter) : 0
  if (!Number.isInteger(pageSize) || pageSize < 1 || pageSize > MAX_PAGE_SIZE) {
    throw new RequestMalformedError(`pageSize must be from 1 to ${MAX_PAGE_SIZE}.`)
  }
  if (Number.isNaN(after)) throw new RequestMalformedError('statusTimestampAfter must be an ISO 8601 time.')
  if (status === TaskState.UNRECOGNIZED) throw new RequestMalformedError('status must be a task state.')
  if (pageToken && !/^\d.+Z_/.test(pageToken)) throw new RequestMalformedError('pageToken is invalid.')
  const matching: TaskSummary[] = []
  for (const summary of summaries) {
    if ((contextId && summary.contextId !== contextId) || Date.parse(summary.timestamp) < after) continue
    if (!status || status === (summary.state ?? (await read(summary.id))?.status?.state)) matching.push(summary)
  }
  matching.sort((a, b) => (keyOf(a) < keyOf(b) ? 1 : -1))
  const rest = matching.filter((summary) => !pageToken || keyOf(summary) < pageToken)
  const tasks: Task[] = []
  for (const { id } of rest.slice(0, pageSize)) {
    const task = await read(id)
    if (task !== undefined)
      tasks.push(snapshot(includeArtifacts ? task : { ...task, artifacts: [] }, request.historyLength))
  }
  const nextPageToken = rest.length > pageSize ? keyOf(rest[pageSize - 1]!) : ''
  return { tasks, nextPageToken, pageSize, totalSize: matching.length }
}

function keyOf({ timestamp, id }: TaskSummary): string {
  return `${timestamp}_${id}`
}
