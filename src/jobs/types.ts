/** Public types of replicated jobs. */

import type { Payload, Priority } from '../../protocols/envelope/message/message.ts'
import type { AttemptError, JobAttempt } from '../../protocols/replicated-jobs/history.ts'
import type { JobStep } from '../../protocols/replicated-jobs/messages.ts'
import type { JobState, SendOptions, WaitOptions } from '../messaging/types.ts'

export type { AttemptError, JobAttempt, JobState, JobStep }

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
  /** The names of the notifications that it would take. Each list has up to 32 names. */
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
export interface JobRecord {
  readonly agent: string
  readonly id: string
  readonly type: string
  readonly state: JobState
  /** Set if the job is waiting or scheduled under a pause. */
  readonly paused?: true
  /** Set if the job is waiting because its pool fails every job. It runs as a probe, or once a probe has succeeded. */
  readonly poolFailing?: true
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
  readonly progress: Payload | undefined
  /** The handler's return value, once the job has succeeded. */
  readonly result: Payload | undefined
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
  readonly data?: Payload
  /** Set by `list()` if it left out a `result` or `progress` of more than 4 KiB. `get()` returns them. */
  readonly truncated?: boolean
  /** Set by `list()`. Pass it as `after` to continue the list, on any node. */
  readonly cursor?: string
}

/**
 * One step of a job. Pass the last `sequence` as `after` to resume. Only progress raises the sequence, so a `'state'`
 * update repeats the one before it. `step` names the step that produced the progress.
 */
export type JobUpdate = (
  | { readonly kind: 'progress'; readonly attempt: number; readonly step?: string; readonly progress: Payload }
  | { readonly kind: 'state'; readonly state: JobState; readonly job: JobRecord }
) & {
  readonly sequence: number
  /** The number of parts before this update that the control plane has dropped. Absent if there are none. */
  readonly skipped?: number
}

export interface GetJobOptions extends WaitOptions {
  /** Includes the job's data in the record. Default false. */
  data?: boolean | undefined
  /** Includes the job's steps with their values or errors. Default false. */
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

/** `{}` selects all jobs. A condition whose value is `undefined` rejects with `ERR_CONFIG`, so leave its key out. */
export interface BulkJobOptions extends JobFilter {
  /** Counts the jobs and changes nothing. Default false. */
  dryRun?: boolean | undefined
  /** Called with the count so far, whenever it has grown. */
  onProgress?: ((count: number) => void) | undefined
}

export interface RetryJobOptions extends WaitOptions {
  /** Discards the job's steps and cancels its unfinished children, so that it starts afresh. Default false. */
  discardSteps?: boolean | undefined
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

export interface JobLimitOptions extends WaitOptions {
  /** The most jobs that run at a time, in the whole pool. Not for a resource. */
  concurrency?: number | undefined
  /** The most jobs that start, or the most of a resource that is used, in any period of `per` ms. */
  rate?: number | undefined
  /** Default 1,000. */
  per?: number | undefined
  /** For a named tenant: its share of the starts, from 0.001 to 1,000. Other tenants have 1. */
  weight?: number | undefined
}

export interface LimitUse {
  /** The jobs that hold a place. 0 for a resource. */
  readonly running: number
  /** The due jobs that hold none, or the steps that wait for the resource. */
  readonly waiting: number
  /** How much of the rate was used in the last period. */
  readonly used: number
}

/** A limit and its use. For the tenant `'*'`, the use is the sum over all tenants. */
export interface JobLimit extends LimitSelector, Readonly<Omit<JobLimitOptions, keyof WaitOptions>>, LimitUse {
  /** The 10 tenants with the most running and waiting work under the limit, largest first. */
  readonly tenants: readonly JobTenant[]
  /** For a resource: the end of a provider's `Retry-After`, in ms since 1970. */
  readonly heldUntil?: number
}

/** The due and running jobs of one tenant. */
export interface JobTenant {
  readonly tenant: string
  readonly waiting: number
  readonly running: number
  /** In a limit with a `tenant` and a `rate`: how much of its rate the tenant has used. */
  readonly used?: number
}

export interface NotifyOptions extends WaitOptions {
  /** A notification with the same id as an earlier one of this job is a `'duplicate'`. */
  id?: string | undefined
}

/** `'finished'` means that the job has ended or is being undone, so the notification was not stored. */
export type NotifyStatus = 'stored' | 'duplicate' | 'finished'

/** The failed jobs with one agent, type and error code. */
export interface JobFailureGroup {
  readonly agent: string
  readonly type: string
  readonly code: string
  readonly count: number
  /** The error message, end and id of the job that failed last. */
  readonly message: string
  readonly lastAt: number
  readonly lastId: string
}

/** The number of one agent's jobs in each state. */
export interface JobCounts extends Readonly<Record<JobState, number>> {
  readonly agent: string
  /** How many of the waiting and scheduled jobs are paused. Absent if there are none. */
  readonly paused?: number
  /** The 10 tenants with the most due and running jobs, largest first. Under access rules, only an admin gets them. */
  readonly tenants?: readonly JobTenant[]
}

export interface PauseOptions extends WaitOptions {
  /** The message type. Default: all types. */
  type?: string | undefined
}

/** A pause of one type of an agent's jobs, or of all types. `since` is in ms since 1970. */
export interface JobPause {
  readonly agent: string
  readonly type: string | undefined
  readonly since: number
}

/** The send options that a schedule passes on to its jobs. */
export type ScheduledJobOptions = Pick<
  SendOptions,
  | 'type'
  | 'key'
  | 'priority'
  | 'ttl'
  | 'delivery'
  | 'maxRetries'
  | 'retryStrategy'
  | 'retryDelay'
  | 'maxRetryDelay'
  | 'retryFor'
  | 'tenant'
  | 'budget'
>

export interface ScheduleOptions extends ScheduledJobOptions, WaitOptions {
  /** A cron expression with five fields, or six if the first is the second. */
  cron: string
  /** An IANA time zone. Default `'UTC'`. */
  timezone?: string | undefined
  /** The agent that runs the jobs. */
  agent: string
  data?: unknown
  /** Whether a tick submits its job while the previous one is unfinished. Default `'skip'`. */
  overlap?: 'skip' | 'allow' | undefined
}

export interface ScheduleRecord {
  readonly name: string
  readonly cron: string
  readonly timezone: string
  readonly agent: string
  readonly type: string
  readonly overlap: 'skip' | 'allow'
  readonly owner: string
  /** The next tick, in ms since 1970. Undefined if the expression has no further tick. */
  readonly nextAt: number | undefined
  /** The last tick or `runSchedule()` that submitted a job, and that job's id. */
  readonly lastAt: number | undefined
  readonly lastJob: string | undefined
  /** The data of its jobs. Present only if `schedules()` was called with `data: true`. */
  readonly data?: Payload
}

/**
 * Reads and controls the jobs sent with `durable: 'replicated'`, from any node.
 *
 * Calls wait for the control plane within their `timeout`, by default 10 s. They then reject with `ERR_NO_CONSENSUS` if
 * the mesh has none, or with `ERR_NO_QUORUM`. Under access rules, a job of another owner rejects with `ERR_FORBIDDEN`.
 */
export interface Jobs {
  /** Resolves with undefined if the job is unknown, or if its finished record has expired. */
  get(agent: string, id: string, options?: GetJobOptions): Promise<JobRecord | undefined>
  /**
   * Waits for the job to finish, and resolves with the handler's return value. There is no default timeout. Rejects
   * with the job's error if it has failed, with `ERR_ABORTED` if it was cancelled, and with `ERR_NO_JOB` if it is
   * unknown.
   */
  result<T = Payload>(agent: string, id: string, options?: WaitOptions): Promise<T>
  /**
   * Yields the job's progress in order, and its state whenever that is seen to change. The last update is the final
   * state. There is no default timeout. The loop throws `ERR_NO_JOB` if the job is unknown.
   */
  watch(agent: string, id: string, options?: WatchJobOptions): AsyncIterable<JobUpdate>
  /** Yields the matching jobs, newest first. */
  list(options?: ListJobsOptions): AsyncIterable<JobRecord>
  /** Counts the jobs of each agent that has any. */
  counts(options?: WaitOptions): Promise<JobCounts[]>
  /**
   * Stores a notification for the job's `ctx.waitFor(name)`, which may begin later. Rejects with `ERR_NO_JOB` if the
   * job is unknown, with `ERR_MESSAGE_TOO_LARGE` beyond 1 MiB of data, and with `ERR_QUEUE_FULL` if the job has 1,000
   * unread notifications or 16 MiB of them.
   */
  notify(agent: string, id: string, name: string, data?: unknown, options?: NotifyOptions): Promise<NotifyStatus>
  /**
   * Cancels an unfinished job and aborts its handler's signal. A job with `undo` steps ends once they are undone. It cancels the job's unfinished descendants, even if the
   * job has finished. Resolves with false if there was nothing to cancel.
   */
  cancel(agent: string, id: string, options?: WaitOptions): Promise<boolean>
  /**
   * Queues a failed or cancelled job again, with all its retries, after the failed and cancelled children that it still
   * wants. A due time in the future stays. Resolves with false for any other job. `budget` sets these amounts of the
   * job's budget first.
   */
  retry(agent: string, id: string, options?: RetryJobOptions & Pick<SendOptions, 'budget'>): Promise<boolean>
  /** Groups the matching failed jobs by agent, type and error code, largest group first. */
  failures(filter?: JobFilter): Promise<JobFailureGroup[]>
  /**
   * Retries the matching failed jobs, oldest first, or the cancelled ones with `state: 'cancelled'`. Like `cancelAll()`
   * and `purge()`, it leaves out jobs that arrive or end during the call, and resolves with the number of matching jobs
   * that it changed. An error has the number so far in `details.count`. Unless the filter has `parent`, it leaves out
   * the children that their parents no longer want.
   */
  retryAll(
    filter: BulkJobOptions & RetryJobOptions,
    options?: Omit<BulkJobOptions & RetryJobOptions, keyof JobFilter>
  ): Promise<number>
  /** Cancels the matching unfinished jobs. */
  cancelAll(filter: BulkJobOptions, options?: Omit<BulkJobOptions, keyof JobFilter>): Promise<number>
  /** Deletes the matching finished jobs and frees their ids. It keeps the children that a remaining parent still needs. */
  purge(filter: BulkJobOptions, options?: Omit<BulkJobOptions, keyof JobFilter>): Promise<number>
  /**
   * Stops the agent's jobs from starting, until `resume()`. Running jobs finish, and new jobs are still stored. Resolves
   * with false if that pause exists. Under access rules it needs `admin` on the agent's name or on `control-plane`.
   */
  pause(agent: string, options?: PauseOptions): Promise<boolean>
  /**
   * Lifts the pause of one type, or all pauses of the agent. Resolves with false if there is none. With a `type`, it
   * rejects with `ERR_CONFLICT` while the whole agent is paused.
   */
  resume(agent: string, options?: PauseOptions): Promise<boolean>
  /** Lists the pauses, sorted by agent and type. */
  pauses(options?: WaitOptions): Promise<JobPause[]>
  /**
   * Creates or replaces a limit, which applies at once. Resolves with false if an equal one exists. Under access rules
   * it needs `admin` on the agent's name, or on `control-plane`. Without a `timeout`, it waits like `schedule()`.
   */
  limit(selector: LimitSelector, options: JobLimitOptions): Promise<boolean>
  /** Removes the limit with exactly this selector. Resolves with false if there is none. */
  unlimit(selector: LimitSelector, options?: WaitOptions): Promise<boolean>
  /** Lists the limits with their use. Under access rules, it lists those that the caller may change. */
  limits(options?: WaitOptions): Promise<JobLimit[]>
  /**
   * Creates or replaces a recurring job. Repeating an equal definition changes nothing. Without a `timeout`, it waits
   * for as long as the control plane is forming or has no majority.
   */
  schedule(name: string, options: ScheduleOptions): Promise<ScheduleRecord>
  /** Lists the schedules, sorted by name. */
  schedules(options?: WaitOptions & { data?: boolean | undefined }): Promise<ScheduleRecord[]>
  /**
   * Submits a schedule's job now, without moving its ticks. Rejects with `ERR_NO_JOB` if there is no such schedule, and
   * with `ERR_CONFLICT` if its `overlap` is `'skip'` and its previous job is unfinished.
   */
  runSchedule(name: string, options?: WaitOptions): Promise<{ agent: string; id: string }>
  /** Deletes a schedule. Its submitted jobs remain. Resolves with false if there is none. */
  unschedule(name: string, options?: WaitOptions): Promise<boolean>
}
