/** The types of tasks that are kept as replicated jobs. */

import type { JobError } from '../../jobs/types.ts'
import type { MessageOptions } from '../../messaging/types.ts'

/** A gateway has created a local task although the mesh has a control plane. Emitted once per protocol. */
export type TaskEvent = { kind: 'tasks-kept-locally'; protocol: 'a2a' | 'mcp'; message: string }

export interface TaskName {
  /** The agent that runs the task's turns. */
  readonly agent: string
  /** Any text of up to 256 bytes. Other owners and protocols may use the same id. */
  readonly id: string
}

export type TurnState = 'working' | 'input-required' | 'completed' | 'failed' | 'cancelled'

export interface NewTurn extends Pick<MessageOptions, 'subject' | 'trace' | 'extensions'> {
  readonly type: string
  readonly data: unknown
  /** JSON that is stored with the turn. The handler does not get it. */
  readonly record: unknown
  /** Repeats the turn, with its steps, if its worker dies or stops. A handler's error is never repeated. */
  readonly idempotent?: boolean | undefined
}

export interface TurnSummary {
  readonly state: TurnState
  readonly type: string
  readonly subject: string | undefined
  /** In ms since 1970, on the clock of the control plane's leader. */
  readonly createdAt: number
  readonly updatedAt: number
  /** Why the turn has failed, or the question with which it has ended. */
  readonly error: (JobError & { readonly retryable: boolean }) | undefined
}

export interface Turn extends TurnSummary {
  /** Counts from 1. */
  readonly number: number
  readonly record: unknown
  /** The data that a stream request would have received so far. A request handler gives one part. */
  readonly parts: readonly unknown[]
  /** The peer ID of the node that runs or ran the turn. */
  readonly worker: string | undefined
  /** Where `watch()` continues: the sequence number of the latest part, and its attempt. */
  readonly position: { readonly sequence: number; readonly attempt: number }
}

/** A `'turn'` update says that a turn has begun, has started again without its earlier parts, or has ended. */
export type TaskUpdate =
  | { readonly kind: 'part'; readonly turn: number; readonly data: unknown }
  | { readonly kind: 'turn'; readonly turn: Turn }
