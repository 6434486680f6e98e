/**
 * The calls that the page makes. Each is a `POST /api/<name>` with its parameters as JSON. A call returns one JSON
 * value, and a stream returns one per line. The interface is private: the page and the server ship together.
 */

import type { AgentDescription } from '../../protocols/discovery/messages.ts'
import type { PositionRecord } from '../../protocols/replicated-topics/messages.ts'
import type {
  JobCounts,
  JobFailureGroup,
  JobLimit,
  JobPause,
  JobRecord,
  JobState,
  JobStep,
  NotifyStatus,
  ScheduleRecord,
  UnreadNotification
} from '../jobs/types.ts'
import type {
  DeadLetterPage,
  JobReportPage,
  JobReportQuery,
  MeshSnapshot,
  Trace,
  TraceSummary
} from '../monitoring/types.ts'
import type { Explanation } from '../node/explain/types.ts'
import type { PositionName } from '../pubsub/common/types.ts'
import type { Sample } from './core/history.ts'

export interface Calls {
  /** Also renews the viewer's lease on the reports. */
  snapshot(params: { viewer: string; hidden: boolean }): MeshSnapshot
  leave(params: { viewer: string }): null
  /** Without `agent`, the sums over all agents. */
  history(params: { agent?: string | undefined }): readonly Sample[]
  contract(params: { name: string }): AgentDescription[]
  traces(params: { destination?: string | undefined; failed?: boolean | undefined }): TraceSummary[]
  trace(params: { id: string }): Trace | null
  deadLetters(params: { agent?: string | undefined; peer?: string | undefined }): DeadLetterPage
  replay(params: { peer: string; id: string }): 'delivered' | 'pending'
  drop(params: { peer: string; id: string }): null
  jobCounts(params: Record<string, never>): JobCounts[]
  /** `after` is the `next` of the previous page. */
  jobs(params: JobQuery & { after: string | undefined }): JobPage
  job(params: JobName): JobDetails | null
  jobTimeline(params: JobName): JobTimeline
  /** A step of the timeline, with its whole value or error. */
  jobStep(params: JobName & Pick<JobStep, 'name' | 'endedAt'>): ShownStep | null
  /** An unread notification of the timeline, with its whole data. */
  jobUnread(params: JobName & { notificationId: string }): ShownUnread | null
  jobData(params: JobName): Preview | null
  /** Returns the job's state if only its descendants were cancelled, and false if nothing was. */
  cancelJob(params: JobName): boolean | 'succeeded' | 'failed'
  /** Returns false if the job's state does not allow it. */
  retryJob(params: JobName & { discardSteps: boolean }): boolean
  /** `data` is JSON text, or blank for no data. */
  notifyJob(params: JobName & { name: string; data: string; notificationId: string }): NotifyStatus
  jobFailures(params: JobQuery): JobFailureGroup[]
  /** A dry run of `changeJobs`. */
  countJobs(params: BulkChange): number
  pauses(params: Record<string, never>): JobPause[]
  /** Returns whether it changed anything. */
  setPaused(params: Queue & { isPaused: boolean }): boolean
  limits(params: Record<string, never>): JobLimit[]
  schedules(params: Record<string, never>): ScheduleRecord[]
  scheduleData(params: { name: string }): Preview | null
  runSchedule(params: { name: string }): JobName
  unschedule(params: { name: string }): boolean
  ordinaryJobs(params: Omit<JobReportQuery, 'limit'>): JobReportPage
  /** The positions that match the filter, highest lag first. `total` includes those that do not fit. */
  positions(params: { filter: string | undefined }): { positions: PositionRecord[]; total: number }
  deletePosition(params: PositionName): boolean
}

type JobName = Pick<JobRecord, 'agent' | 'id'>

/** A `JobFilter` as the user has typed it. `id` is the prefix. */
export type JobQuery = { state?: JobState | undefined } & {
  [Key in
    | 'agent'
    | 'id'
    | 'type'
    | 'tenant'
    | 'errorCode'
    | 'waitingFor'
    | 'since'
    | 'until'
    | 'parentAgent'
    | 'parentId']?: string | undefined
}

export type Queue = Pick<JobPause, 'agent' | 'type'>

export type BulkChange = JobQuery & { action: 'retry' | 'cancel' | 'purge' }

export interface ShownStep extends Omit<JobStep, 'value'> {
  value?: Preview | undefined
}

export interface ShownUnread extends Omit<UnreadNotification, 'data'> {
  data?: Preview | undefined
}

export interface JobTimeline {
  steps: readonly ShownStep[]
  unread?: readonly ShownUnread[] | undefined
  children: JobPage
}

/** A replicated job without its data and result. */
export interface JobSummary extends Omit<JobRecord, 'data' | 'progress' | 'result' | 'truncated'> {
  progress: Preview | undefined
}

export interface JobDetails extends JobSummary {
  result: Preview | undefined
  /** Says why the job waits, if an attempt or a failing pool is the cause. */
  waitReason?: string | undefined
}

export interface JobPage {
  jobs: JobSummary[]
  /** Set if there are older jobs. */
  next?: string | undefined
  /** Says why the page may lack some of the matching jobs. */
  warning?: string
}

export interface Streams {
  send(params: SendParameters): SendEvent
  tail(params: { pattern: string }): TailEvent
  /** Yields the number of jobs that have been changed so far, and last the total. */
  changeJobs(params: BulkChange): number
}

export interface SendParameters {
  agent: string
  kind: 'request' | 'stream' | 'message'
  type?: string | undefined
  /** JSON text. It is parsed on the node, where large integers keep their digits. */
  data: string
  timeout: number
}

export interface Failure {
  code: string
  message: string
}

/** Message data, formatted for display. */
export interface Preview {
  text: string
  /** The number of characters that were cut from the end. */
  cut: number
}

export type SendEvent =
  | { kind: 'reply'; data: Preview }
  | { kind: 'end'; duration: number; traceId: string; error?: Failure; explanation?: Explanation }

export type TailEvent =
  | { kind: 'ready' }
  | {
      kind: 'message'
      time: string | undefined
      topic: string
      type: string
      source: string
      /** Set if the trace is sampled. */
      traceId: string | undefined
      data: Preview
      /** Publications that the tail has skipped so far. */
      skipped: number
    }

/** A line of a stream that ends it with an error. */
export interface StreamFailure {
  kind: 'failure'
  error: Failure
}
