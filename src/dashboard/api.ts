/**
 * The calls that the page makes. Each is a `POST /api/<name>` with its parameters as JSON. A call returns one JSON
 * value, and a stream returns one per line. The interface is private: the page and the server ship together.
 */

import type { AgentDescription } from '../../protocols/discovery/messages.ts'
import type { PositionRecord } from '../../protocols/replicated-topics/messages.ts'
import type { JobCounts, JobRecord, JobState, ScheduleRecord } from '../jobs/types.ts'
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
  /** `after` is the `next` of the previous page. An `id` must match exactly. */
  jobs(params: {
    agent: string | undefined
    state: JobState | undefined
    id: string | undefined
    after: string | undefined
  }): JobPage
  job(params: JobName): JobDetails | null
  jobData(params: JobName): Preview | null
  /** Both return false if the job's state does not allow the action. */
  cancelJob(params: JobName): boolean
  retryJob(params: JobName): boolean
  schedules(params: Record<string, never>): ScheduleRecord[]
  ordinaryJobs(params: Omit<JobReportQuery, 'limit'>): JobReportPage
  /** The positions that match the filter, highest lag first. `total` includes those that do not fit. */
  positions(params: { filter: string | undefined }): { positions: PositionRecord[]; total: number }
  deletePosition(params: PositionName): boolean
}

type JobName = Pick<JobRecord, 'agent' | 'id'>

/** A replicated job without its data and result. */
export interface JobSummary extends Omit<JobRecord, 'data' | 'progress' | 'result' | 'truncated'> {
  progress: Preview | undefined
}

export interface JobDetails extends JobSummary {
  result: Preview | undefined
}

export interface JobPage {
  jobs: JobSummary[]
  /** Set if there are older jobs. */
  next?: string | undefined
  /** Set if a search has not covered every agent. */
  isPartial?: boolean
}

export interface Streams {
  send(params: SendParameters): SendEvent
  tail(params: { pattern: string }): TailEvent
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
