/** The events of replicated jobs. */

import type { JobState, LimitSelector } from './types.ts'

export type JobEvent =
  /** Raised on the group's leader when a job has failed for good. `jobs.retry()` queues it again. */
  | { kind: 'job-failed'; agent: string; id: string; attempts: number; code: string; message: string }
  /** Raised on the leader when an exactly-once job has committed, but its handler did not return. */
  | { kind: 'job-unfinished'; agent: string; id: string; attempts: number; code: string; message: string }
  /**
   * Raised on the worker when a handler's return value, a part of its progress, or a step that is left running is not
   * stored.
   */
  | { kind: 'job-result-dropped'; agent: string; id: string; code: string; message: string }
  /**
   * Raised on the worker, once for each handler, when a later attempt cannot tell calls with one name apart. Also raised
   * in each attempt in which such a step gets an outcome that was stored for other inputs.
   */
  | { kind: 'job-step-ambiguous'; agent: string; id: string; step: string }
  /**
   * Raised on the worker, once for each handler, when a retry will run the failed `step` although `later` has followed
   * it.
   */
  | { kind: 'job-step-retried'; agent: string; id: string; step: string; later: string }
  /** Raised on the worker when an attempt passes other data to a child than the attempt that submitted it. */
  | { kind: 'job-child-mismatch'; agent: string; id: string; step: string }
  /** Raised on the worker, once for each handler, when retries get no further and keep an error from before a wait. */
  | { kind: 'job-step-final'; agent: string; id: string; step: string }
  /** Raised on the worker when a handler has examined a replayed error whose class it does not list. */
  | { kind: 'job-error-class-lost'; agent: string; id: string; step: string; className: string }
  /** Raised on the worker when a replay makes another call, or returns, where the job had made the call `step`. */
  | { kind: 'job-replay-changed'; agent: string; id: string; step: string }
  /** Raised on the worker when a model call keeps the stored answer of `step`, although its request has changed. */
  | { kind: 'job-request-changed'; agent: string; id: string; step: string }
  /** Raised on the worker when a replay goes on although a plain timer may have beaten the stored outcome of `step`. */
  | { kind: 'job-replay-slow'; agent: string; id: string; step: string }
  /** Raised on the worker when a replay goes on without the stored call `step`, which it has waited for. */
  | { kind: 'job-replay-stalled'; agent: string; id: string; step: string }
  /** Raised on the worker, once for each handler and reason, when parking may not suit the handler's code. */
  | { kind: 'job-parking-unsafe'; agent: string; id: string; reason: 'long-timer' | 'foreign-promises' }
  /** Raised on the leader when a job has succeeded without reaching these stored steps. It names up to 20. */
  | { kind: 'job-steps-unreached'; agent: string; id: string; steps: string[] }
  /** Raised on the leader when a job has ended in this `state` without taking `count` of its notifications. */
  | { kind: 'job-notifications-unread'; agent: string; id: string; count: number; state: JobState }
  /** Raised on the worker when it has undone `step` within a finished tool, and so has skipped or repeated the tool's later code. */
  | { kind: 'job-undo-unsafe'; agent: string; id: string; step: string }
  /** Raised on the leader when it gives up the `undo` of `step`, or of all remaining steps if that is undefined. */
  | { kind: 'job-undo-failed'; agent: string; id: string; step: string | undefined; code: string; message: string }
  /** Raised on the leader when no reachable member can supply a job's data. The job waits, and later ones go ahead. */
  | { kind: 'job-unreadable'; agent: string; code: string; message: string }
  /**
   * Raised on the leader. `by` is the name of an outside caller, or else the node's role or peer ID. The `silent` workers
   * have not confirmed the pause in time, and may still start the jobs that they hold.
   */
  | { kind: 'jobs-paused' | 'jobs-resumed'; agent: string; type: string | undefined; by: string; silent: string[] }
  /** Raised on the leader when a limit has been declared, changed or removed. `by` is as for a pause. */
  | { kind: 'job-limit-changed'; limit: LimitSelector; isRemoved: boolean; by: string }
  /** Raised on the leader when `liftHolds()` has ended a hold. */
  | { kind: 'job-holds-lifted'; selector: LimitSelector; by: string }
  /** Raised on the leader when the tick `at` fires late, in place of `count` earlier ones. It counts up to 1,000. */
  | { kind: 'schedule-missed'; name: string; count: number; since: number; at: number }
  /** Raised on the leader when a tick submits no job. `lastJob` is the id of the schedule's previous job. */
  | {
      kind: 'schedule-skipped'
      name: string
      at: number
      reason: 'overlap' | 'backlog-full' | 'id-taken'
      lastJob: string | undefined
    }
  /** Raised on the leader when `peer` has declared a different definition of an existing schedule. */
  | { kind: 'schedule-replaced'; name: string; peer: string; cron: string; previousCron: string }
  /** Raised on the leader when a tick cancels the job `id` of an earlier definition, to submit its own. */
  | { kind: 'schedule-job-replaced'; name: string; agent: string; id: string }
  /** Raised on a leader that cannot evaluate a schedule, for example because its Node.js lacks the time zone. */
  | { kind: 'schedule-stalled'; name: string; code: string; message: string }
