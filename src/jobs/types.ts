/** Public types of replicated jobs. */

import type { Payload } from '../../protocols/envelope/message/message.ts'
import type { AttemptError, JobAttempt } from '../../protocols/replicated-jobs/history.ts'
import type { JobStep, UnreadNotification } from '../../protocols/replicated-jobs/messages.ts'
import type {
  GetJobOptions,
  JobFilter,
  JobRecord,
  JobUpdate,
  LimitSelector,
  ListJobsOptions,
  NotifyOptions,
  NotifyStatus,
  WatchJobOptions
} from '../messaging/job-types.ts'
import type { JobState, SendOptions, WaitOptions } from '../messaging/types.ts'

export type { JobError, JobUndo, JobWaitingFor } from '../messaging/job-types.ts'
export type {
  AttemptError,
  GetJobOptions,
  JobAttempt,
  JobFilter,
  JobRecord,
  JobState,
  JobStep,
  JobUpdate,
  LimitSelector,
  ListJobsOptions,
  NotifyOptions,
  NotifyStatus,
  UnreadNotification,
  WatchJobOptions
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
  /** For a resource: the end of its longest hold, in ms since 1970. */
  readonly heldUntil?: number
  /** The 10 longest holds, longest first. */
  readonly holds?: readonly JobHold[]
}

/** A provider has answered 429, so the steps that use the resource wait. */
export interface JobHold {
  /** `'*'` if all tenants wait. Absent for the jobs without a tenant. */
  readonly tenant?: string
  /** For the calls of `durable()`: the provider and the model. */
  readonly provider?: string
  /** The end of the `Retry-After`, in ms since 1970. */
  readonly until: number
}

/** The due and running jobs of one tenant. */
export interface JobTenant {
  readonly tenant: string
  readonly waiting: number
  readonly running: number
  /** In a limit with a `tenant` and a `rate`: how much of its rate the tenant has used. */
  readonly used?: number
}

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
 * Calls wait for the control plane within their `timeout`, by default until they have made no progress for 10 s. They
 * then reject with `ERR_NO_CONSENSUS` if the mesh has none, or with `ERR_NO_QUORUM`. A `timeout` that ends during a
 * transfer gives `ERR_TIMEOUT`. Under access rules, a job of another owner rejects with `ERR_FORBIDDEN`.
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
  /**
   * Deletes the matching finished jobs and frees their ids. It keeps the children that a remaining parent still needs.
   * Deleted data [stays in the voters' files](docs/job-reference.md#when-deleted-data-leaves-the-disk) until compaction.
   */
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
  /**
   * Ends the holds that providers have asked for with a 429, and the retry delays of the jobs that were refused. Resolves
   * with false if the selector covers none. It needs the same rights as `limit()`.
   */
  liftHolds(selector: Omit<LimitSelector, 'type'>, options?: WaitOptions): Promise<boolean>
  /**
   * Lists the limits with their use. A resource that is held without a limit has an entry without settings. Under access
   * rules, it lists those that the caller may change.
   */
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
