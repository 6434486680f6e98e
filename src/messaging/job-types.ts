/** The public types of reading and notifying replicated jobs, which `node.jobs` and typed clients share. */

import type { Payload, Priority } from '../../protocols/envelope/message/message.ts'
import type { JobAttempt } from '../../protocols/replicated-jobs/history.ts'
import type { JobStep, UnreadNotification } from '../../protocols/replicated-jobs/messages.ts'
import type { JobState, WaitOptions } from './types.ts'

/** Why a job or one of its attempts failed. */
export interface JobError {
  readonly name: string
  readonly code: string
  readonly message: string
  /** The `details` of a `MeshError` that the handler threw for its caller. */
  readonly details?: Readonly<Record<string, unknown>> | undefined
  /** The child whose error the handler threw or wrapped. */
  readonly child?: { readonly agent: string; readonly id: string } | undefined
}

/** What a job waits for in `ctx.sleep()`, `ctx.waitFor()` or the delay of a step's own retry. */
export interface JobWaitingFor {
  /** The names of the notifications that it would take. Each list has up to 65,536 names, or 1 MiB. */
  readonly notifications: readonly string[]
  /** The names of its sleeps, and of its steps that wait for their own retry or for their `uses`. */
  readonly sleeps: readonly string[]
  /** The earliest deadline. Undefined if only a notification or a quota ends the wait. */
  readonly until: number | undefined
}

/** The run of the `undo` functions of a job that has failed or was cancelled. */
export interface JobUndo {
  /** While it is `'running'`, the job is unfinished. `'failed'` means that at least one step was not undone. */
  readonly state: 'running' | 'succeeded' | 'failed'
  /** The job's state once the undo has ended. */
  readonly outcome: 'failed' | 'cancelled'
  /** The first 10 failures. One without a `step` has ended the undo early, for example at the job's `ttl`. */
  readonly failures: readonly { readonly step: string | undefined; readonly error: JobError }[]
}

/** What the control plane knows about a replicated job. Times are ms since 1970, on the clock of the group's leader. */
export interface JobRecord<Data = Payload, Result = Payload, Progress = Payload> {
  readonly agent: string
  readonly id: string
  readonly type: string
  readonly state: JobState
  /** Set if the job is waiting or scheduled under a pause. */
  readonly paused?: true
  /** Set if the job is waiting because its pool fails every job. It runs as a probe, or once a probe has succeeded. */
  readonly poolFailing?: true
  /** Set if the job is waiting while its agent has no `'worker'`, or no worker has a `'handler'` for its type. */
  readonly missing?: 'worker' | 'handler'
  /** Set while a limit holds the job or one of its steps. For a provider's `Retry-After`, it has only the `resource`. */
  readonly limitedBy?: LimitSelector
  readonly tenant?: string
  /** What the job's stored steps have used, by resource. */
  readonly usage?: Readonly<Record<string, number>>
  /** The same, including the steps of its descendants. */
  readonly totalUsage?: Readonly<Record<string, number>>
  /** The limit for `totalUsage`. */
  readonly budget?: Readonly<Record<string, number>>
  /** Set while the job waits. It is `'scheduled'` once it has left its worker, and `'running'` until then. */
  readonly waitingFor?: JobWaitingFor
  /** The number of notifications that no wait has taken. Absent if there are none. */
  readonly unreadNotifications?: number
  /**
   * The unread notifications, oldest first, also after the job has ended. Present only if there are any, and `get()` was
   * called with `steps: true`.
   */
  readonly unread?: readonly UnreadNotification[] | undefined
  /** Set from when a job with `undo` steps has failed or was cancelled, until `retry()`. */
  readonly undo?: JobUndo
  /** The attempts so far, including a running one. A job that resumes after a wait continues its attempt. */
  readonly attempts: number
  readonly priority: Priority
  readonly key: string | undefined
  /** The CloudEvents source of the agent that submitted the job. */
  readonly source: string
  /** The submitter's bound name, or else its role or peer ID. */
  readonly owner: string
  /** 0 if the submission was evicted or lost. `source` is then empty, and `attempts` may be 0. */
  readonly submittedAt: number
  /** When a `'scheduled'` job, or its next attempt, is due. */
  readonly dueAt: number | undefined
  readonly finishedAt: number | undefined
  /** The peer ID of the worker of the current or last attempt. */
  readonly worker: string | undefined
  /** The latest value of `ctx.progress()`, or the latest part of a generator. */
  readonly progress: Progress | undefined
  /** The handler's return value, once the job has succeeded. */
  readonly result: Result | undefined
  /**
   * Why the job has failed or, while it is being retried, why its last attempt did. A job that has succeeded has one if
   * its result was not stored or has been evicted, or if its handler did not finish after an exactly-once commit (`ERR_UNFINISHED`).
   */
  readonly error: JobError | undefined
  /**
   * Up to 10 attempts that have ended, oldest first, in 20 KiB. Repeated transient errors and postponements are left out
   * before any other attempt. Only `get()` returns them.
   */
  readonly history?: readonly JobAttempt[] | undefined
  /** The last 1,000 stored steps, oldest first. Present only if `get()` was called with `steps: true`. */
  readonly steps?: readonly JobStep[] | undefined
  /**
   * Up to 20 stored steps and children that the successful attempt did not reach, for example because a deployment has
   * renamed them. Only `get()` returns them.
   */
  readonly unreachedSteps?: readonly string[] | undefined
  /** The W3C trace id, if the job is part of a trace. */
  readonly traceId: string | undefined
  /** The job that submitted this one with `ctx.child()`. */
  readonly parent?: { readonly agent: string; readonly id: string }
  /** The job's data. Present only if `get()` was called with `data: true`. */
  readonly data?: Data
  /** Set by `list()` if it left out a `result` or `progress` of more than 4 KiB. `get()` returns them. */
  readonly truncated?: boolean
  /** Set by `list()`. Pass it as `after` to continue the list, on any node. */
  readonly cursor?: string
}

/**
 * One step of a job. Pass the last `sequence` as `after` to resume. Only progress raises the sequence, so a `'state'`
 * update repeats the one before it. `step` names the step that produced the progress.
 */
export type JobUpdate<Data = Payload, Result = Payload, Progress = Payload> = (
  | { readonly kind: 'progress'; readonly attempt: number; readonly step?: string; readonly progress: Progress }
  | { readonly kind: 'state'; readonly state: JobState; readonly job: JobRecord<Data, Result, Progress> }
) & {
  readonly sequence: number
  /**
   * The number of parts before this update that the control plane has dropped, or that a contract's `progress` has
   * rejected. Absent if there are none.
   */
  readonly skipped?: number
}

export interface GetJobOptions extends WaitOptions {
  /** Includes the job's data in the record, and with `steps` all the data of its unread notifications. Default false. */
  data?: boolean | undefined
  /** Includes the job's steps with their values or errors, and its unread notifications. Default false. */
  steps?: boolean | undefined
}

export interface WatchJobOptions extends WaitOptions {
  /** The `sequence` of the last update seen. Default 0, which yields all stored progress. */
  after?: number | undefined
}

/** Selects the jobs that meet all its conditions. `timeout` applies to each page of jobs, not to the whole call. */
export interface JobFilter extends WaitOptions {
  agent?: string | undefined
  type?: string | undefined
  state?: JobState | undefined
  /** The `code` of the record's `error`. */
  errorCode?: string | undefined
  idPrefix?: string | undefined
  tenant?: string | undefined
  /** Selects the jobs that wait for a notification or in a sleep with this name. `'*'` selects every job that waits. */
  waitingFor?: string | undefined
  /** Selects the children of this job. */
  parent?: { readonly agent: string; readonly id: string } | undefined
  /** Compared with the end of a finished job, and with the submission of any other. `until` is exclusive. */
  since?: number | Date | undefined
  until?: number | Date | undefined
}

export interface ListJobsOptions extends JobFilter {
  /** The `cursor` of a listed job. The list continues with older jobs, even if that one has expired. */
  after?: string | undefined
}

/**
 * The jobs, or with `resource` the steps, that a limit applies to. It needs an `agent`, a `tenant` or a `resource`. A job
 * must keep all the limits that apply to it.
 */
export interface LimitSelector {
  readonly agent?: string | undefined
  /** A message type of the `agent`. */
  readonly type?: string | undefined
  /** One tenant, or `'*'` to give each tenant a limit of its own. A named tenant's settings replace those of `'*'`. */
  readonly tenant?: string | undefined
  /** A name in the `uses` of steps. */
  readonly resource?: string | undefined
}

export interface NotifyOptions extends WaitOptions {
  /** A notification with the same id as an earlier one of this job is a `'duplicate'`. */
  id?: string | undefined
}

/** `'finished'` means that the job has ended or is being undone, so the notification was not stored. */
export type NotifyStatus = 'stored' | 'duplicate' | 'finished'
