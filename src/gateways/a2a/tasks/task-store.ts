/** The interface between the A2A operations and the two places that keep tasks. */

import type { Message, StreamResponse, Task, TaskState } from '@a2a-js/sdk'
import type { User } from '@a2a-js/sdk/server'
import type { Agent } from '../../../agent/agent.ts'
import type { OperationDescription } from '../../../contracts/types.ts'
import type { MessageOptions } from '../../../messaging/types.ts'
import type { Refusal } from '../refusal.ts'

/** One HTTP request. The SDK passes it through as the call's user. */
export interface Session extends User {
  /** The exposed agent that the path names. */
  readonly agent: string
  readonly proxy: Agent
  readonly trace: MessageOptions['trace']
  /** The `A2A-Extensions` header. */
  readonly extensions: string | undefined
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal
  /** Set when the request fails with a remote agent's error, whose JSON-RPC code and data the SDK would drop. */
  refusal?: Refusal
  /** Resolves when the response can take another event. */
  whenWritable(): Promise<void> | undefined
}

export interface TaskRecord {
  /** The authenticated caller that created the task. */
  readonly owner: string
  readonly agent: string
  skill: string
  readonly task: Task
  /** The ids that a remote agent has given to the task. */
  remote?: { readonly taskId: string; readonly contextId: string } | undefined
  /** Set if the agent answered with a message and no task. That message is the task's status message. */
  isReply?: boolean
  /** Set if a remote agent refused the latest message. */
  refusal?: Refusal | undefined
}

/** The mesh call for one message. */
export interface TurnCall {
  /** The message as the task's history has it. */
  readonly message: Message
  readonly kind: OperationDescription['kind']
  readonly type: string
  readonly data: unknown
  readonly idempotent: boolean
  /** Another node continues the turn of a replicated task if its relay is lost. */
  readonly resumes: boolean
  readonly extensions: NonNullable<MessageOptions['extensions']>
  /** Keeps the calls of one context on one instance, where that is possible. */
  readonly key: string | undefined
}

/** One change of a task. A change that clients see only in the task itself has no event. */
export interface Step {
  readonly event?: StreamResponse
  /** Ends the response to the message that started the turn. Subscriptions continue. */
  readonly endsResponse?: boolean
}

/** A task at one moment, and its later changes. */
export interface Feed {
  readonly task: Task
  /** Whether a turn was running at that moment. */
  readonly isRunning: boolean
  /** Has at least the changes that `steps` has yielded. */
  readonly record: TaskRecord
  /** Ends when the task has ended or expired, or when the signal is aborted. */
  steps(signal: AbortSignal): AsyncIterable<Step>
}

export interface TaskSummary {
  readonly id: string
  readonly contextId: string
  readonly timestamp: string
  /** Undefined if only reading the task can tell. */
  readonly state: TaskState | undefined
}

/** Every method sees only the tasks of the session's caller and agent. */
export interface TaskStore {
  open(session: Session, id: string): Promise<Feed | undefined>
  list(session: Session): Promise<TaskSummary[]>
  /**
   * Stores a turn and starts it. `record` is new, or comes from `open` and waits for its client. Resolves with
   * undefined if the task has changed since then.
   */
  start(session: Session, record: TaskRecord, call: TurnCall): Promise<Feed | undefined>
  /** Does nothing to a task that has ended. */
  cancel(session: Session, id: string): Promise<void>
}
