/**
 * The control operations behind the dashboard's Jobs view. They use `node.jobs`, and so have the node's permissions.
 */

import * as v from 'valibot'
import { JOB_STATES } from '../../protocols/replicated-jobs/messages.ts'
import type { JobPage, JobSummary } from '../dashboard/api.ts'
import type { JobRecord, Jobs } from '../jobs/types.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { MeshObserver } from '../monitoring/types.ts'
import type { Operations } from '../system/control/types.ts'
import { parseParameters } from './parameters.ts'
import { previewOf } from './preview.ts'

const PAGE_SIZE = 20
/** A search without an agent asks for the id once for each agent. */
const MAX_SEARCHED_AGENTS = 200
const MAX_ORDINARY_JOBS = 200
const MAX_LISTED_CHARS = 200
const MAX_VALUE_CHARS = 100_000
/** The page polls, so a read reports a missing control plane or quorum sooner than `node.jobs` does by default. */
const READ_TIMEOUT_MS = 4_000

const text = v.optional(v.string())
const shape = {
  list: v.object({
    agent: text,
    id: text,
    state: v.optional(v.picklist(JOB_STATES)),
    after: text
  }),
  job: v.object({ agent: v.string(), id: v.string() }),
  ordinary: v.object({ state: v.picklist(['running', 'scheduled']), agent: text, id: text })
}

type ListParameters = v.InferOutput<typeof shape.list>

export function dashboardJobOperations(jobs: Jobs, observer: () => MeshObserver): Operations {
  const reading = (signal: AbortSignal): WaitOptions => ({ signal, timeout: READ_TIMEOUT_MS })
  return {
    dashboardJobCounts: (_, signal) => jobs.counts(reading(signal)),
    dashboardSchedules: (_, signal) => jobs.schedules(reading(signal)),
    dashboardJobs: (params, signal) => {
      const { id, ...query } = parseParameters(shape.list, params)
      return id === undefined ? readPage(jobs, query, reading(signal)) : search(jobs, id, query, reading(signal))
    },
    dashboardJob: async (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      const job = await jobs.get(agent, id, reading(signal))
      if (job === undefined) return null
      const result = job.result === undefined ? undefined : previewOf(job.result, 2, MAX_VALUE_CHARS)
      return { ...summaryOf(job, 2, MAX_VALUE_CHARS), result, history: job.history }
    },
    dashboardJobData: async (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      const job = await jobs.get(agent, id, { data: true, signal })
      return job === undefined ? null : previewOf(job.data ?? null, 2, MAX_VALUE_CHARS)
    },
    dashboardCancelJob: (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      return jobs.cancel(agent, id, { signal })
    },
    dashboardRetryJob: (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      return jobs.retry(agent, id, { signal })
    },
    dashboardOrdinaryJobs: (params, signal) =>
      observer().jobs.list({ ...parseParameters(shape.ordinary, params), limit: MAX_ORDINARY_JOBS }, { signal })
  }
}

async function readPage(jobs: Jobs, { agent, state, after }: ListParameters, wait: WaitOptions): Promise<JobPage> {
  const found: JobSummary[] = []
  for await (const job of jobs.list({ agent, state, after, ...wait })) {
    if (found.length === PAGE_SIZE) return { jobs: found, next: found.at(-1)!.cursor }
    found.push(summaryOf(job, 0, MAX_LISTED_CHARS))
  }
  return { jobs: found }
}

/** An id is unique only for its agent, so several jobs may have it. */
async function search(jobs: Jobs, id: string, { agent, state }: ListParameters, wait: WaitOptions): Promise<JobPage> {
  const agents = agent === undefined ? (await jobs.counts(wait)).map((counts) => counts.agent) : [agent]
  const records = await Promise.all(agents.slice(0, MAX_SEARCHED_AGENTS).map((name) => jobs.get(name, id, wait)))
  const found = records.flatMap((job) =>
    job !== undefined && (state ?? job.state) === job.state ? summaryOf(job, 0, MAX_LISTED_CHARS) : []
  )
  return { jobs: found, isPartial: agents.length > MAX_SEARCHED_AGENTS }
}

function summaryOf(job: JobRecord, indent: number, maxChars: number): JobSummary {
  const { data: _, result: __, truncated: ___, history: ____, progress, error, ...facts } = job
  return {
    ...facts,
    error: error && { ...error, message: error.message.slice(0, maxChars) },
    progress: progress === undefined ? undefined : previewOf(progress, indent, maxChars)
  }
}
