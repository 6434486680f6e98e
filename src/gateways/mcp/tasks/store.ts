/** The interface of the places where a caller's MCP tasks are kept. */

import type { NewTurn } from '../../tasks/types.ts'

/** What a task remembers of its call. */
export interface CallRecord {
  readonly kind: 'request' | 'stream' | 'hosted'
  /** How long the task is served after its creation, in ms. */
  readonly ttl: number
  /** The tool's output schema is not that of an object, so a 2025 client gets the value as `{ result }`. */
  readonly wrapsOutput: boolean
}

/** A stream request that outlives the MCP request that starts it. */
export interface TaskCall extends Pick<NewTurn, 'type' | 'data' | 'trace' | 'extensions' | 'idempotent'> {
  readonly agent: string
  /** The host of the caller's session, if the agent is a pool with a session per caller. */
  readonly peer?: string | undefined
  readonly record: CallRecord
}

export interface StoredTask extends Pick<TaskCall, 'agent' | 'type' | 'record'> {
  readonly id: string
  readonly state: 'working' | 'completed' | 'failed' | 'cancelled'
  readonly createdAt: number
  readonly updatedAt: number
  /** All parts of a completed stream. Otherwise at least the latest part. */
  readonly parts: readonly unknown[]
  /** The number of parts so far. */
  readonly version: number
  readonly error: unknown
  /** The node that runs the call. */
  readonly worker: string | undefined
}

export interface TaskStore {
  /** Resolves with the task's id once `get` finds it. */
  start(call: TaskCall): Promise<string>
  get(id: string): Promise<StoredTask | undefined>
  /** Resolves when the task may differ from `known`. Rejects if the signal aborts. */
  changed(known: StoredTask, signal: AbortSignal): Promise<void>
  cancel(id: string): Promise<void>
  /** The client was never told of the task. */
  forget?(id: string): void
  /** Newest first. It may include expired tasks. */
  ids(): AsyncIterable<string> | Iterable<string>
}
