/** How a gateway runs a hosted tool as a task. The two sides may run on different nodes, so this is a wire format. */

import type { JsonObject, Outcome, RpcMessage } from '../relay/frames.ts'

export const TASKS_EXTENSION = 'io.modelcontextprotocol/tasks'
export const RELATED_TASK = 'io.modelcontextprotocol/related-task'

/** The message extension that marks the data as the JSON text of a `TaskStart` or a `TaskAnswers`. */
export const TASK_MESSAGE = 'mcptask'

/** A stream request. Each part of its reply is the JSON text of a `TaskFrame`. */
export interface TaskStart {
  readonly params: JsonObject
  /** Those of a 2026 client, which can also take a result without a task. Undefined for a 2025 client. */
  readonly capabilities?: JsonObject | undefined
  readonly ttl: number
}

/** A request to the node that runs the task. */
export interface TaskAnswers {
  readonly run: string
  readonly answers: Readonly<Record<string, Outcome>>
}

/** Each frame is a whole status, so a reader needs only the latest. The last frame has the outcome. */
export interface TaskFrame {
  /** Names the task on its host. Absent if the server has answered without a task. */
  readonly run?: string | undefined
  readonly statusMessage?: string | undefined
  readonly pollInterval?: number | undefined
  readonly inputRequests?: Readonly<Record<string, RpcMessage>> | undefined
  readonly outcome?: Outcome | undefined
  /** Set if the server has ended the task in another state than its outcome implies. */
  readonly status?: 'failed' | 'cancelled' | undefined
}
