/**
 * The control operations behind the dashboard's Jobs view. They use `node.jobs`, and so have the node's permissions.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'valibot'
import { parseText } from '../../../protocols/envelope/json/json.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { JobPage, JobSummary, ShownStep, ShownUnread } from '../../dashboard/api.ts'
import { parseJobFilter } from '../../jobs/filter-text.ts'
import type {
  JobError,
  JobFilter,
  JobRecord,
  JobStep,
  Jobs,
  ListJobsOptions,
  UnreadNotification
} from '../../jobs/types.ts'
import type { WaitOptions } from '../../messaging/types.ts'
import type { MeshObserver } from '../../monitoring/types.ts'
import type { Operations } from '../../system/control/types.ts'
import { waitReasonOf } from '../wait-reason.ts'
import { cancelJob } from './cancel-job.ts'
import { parseParameters } from './parameters.ts'
import { previewOf } from './preview.ts'

const PAGE_SIZE = 20
const MAX_CHILDREN = 1_000
const MAX_FAILURE_GROUPS = 200
/** A search without an agent asks for the id once for each agent. */
const MAX_SEARCHED_AGENTS = 200
const MAX_ORDINARY_JOBS = 200
const MAX_LISTED_CHARS = 200
const MAX_VALUE_CHARS = 100_000
/** The page polls, so a read reports a missing control plane or quorum sooner than `node.jobs` does by default. */
const READ_TIMEOUT_MS = 4_000
/** A filter may have to read every job. The search ends before the page's own timeout. */
const SEARCH_MS = 8_000
const PROGRESS_MS = 250
const BULK_METHODS = { retry: 'retryAll', cancel: 'cancelAll', purge: 'purge' } as const

const text = v.optional(v.string())
const shape = {
  filter: v.record(v.string(), text),
  page: v.object({ after: text }),
  job: v.object({ agent: v.string(), id: v.string(), discardSteps: v.optional(v.boolean()) }),
  step: v.object({ agent: v.string(), id: v.string(), name: v.string(), endedAt: v.number() }),
  unread: v.object({ agent: v.string(), id: v.string(), notificationId: v.string() }),
  notify: v.object({
    agent: v.string(),
    id: v.string(),
    name: v.string(),
    data: v.string(),
    notificationId: v.string()
  }),
  change: v.object({ action: v.picklist(['retry', 'cancel', 'purge']) }),
  pause: v.object({ agent: v.string(), type: text, isPaused: v.boolean() }),
  schedule: v.object({ name: v.string() }),
  ordinary: v.object({ state: v.picklist(['running', 'scheduled']), agent: text, id: text })
}

export function dashboardJobOperations(jobs: Jobs, observer: () => MeshObserver): Operations {
  const change = (params: unknown, options: Parameters<Jobs['purge']>[0]): Promise<number> =>
    jobs[BULK_METHODS[parseParameters(shape.change, params).action]]({ ...filterOf(params), ...options })
  const nameOf = (params: unknown): string => parseParameters(shape.schedule, params).name
  const list = (params: unknown, signal: AbortSignal): Promise<JobPage> =>
    readPage(jobs, { ...filterOf(params), ...parseParameters(shape.page, params) }, PAGE_SIZE, signal)
  return {
    dashboardJobCounts: (_, signal) => jobs.counts(reading(signal)),
    dashboardSchedules: (_, signal) => jobs.schedules(reading(signal)),
    dashboardJobs: async (params, signal) => {
      const filter = filterOf(params)
      const page = await list(params, signal)
      const { agent: _, state: __, idPrefix, ...others } = filter
      const isRefined = Object.values(others).some((value) => value !== undefined)
      if (idPrefix === undefined || isRefined || parseParameters(shape.page, params).after !== undefined) return page
      // A complete id comes first, however many newer ids begin with it.
      const exact = await search(jobs, idPrefix, filter, reading(signal))
      const missing = exact.filter((job) => !page.jobs.some(({ agent, id }) => agent === job.agent && id === job.id))
      return { ...page, jobs: [...missing, ...page.jobs] }
    },
    dashboardJob: async (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      const job = await jobs.get(agent, id, reading(signal))
      if (job === undefined) return null
      const result = job.result === undefined ? undefined : previewOf(job.result, 2, MAX_VALUE_CHARS)
      return { ...summaryOf(job, 2, MAX_VALUE_CHARS), result, history: job.history, waitReason: waitReasonOf(job) }
    },
    dashboardJobData: async (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      const job = await jobs.get(agent, id, { data: true, signal })
      return job === undefined ? null : previewOf(job.data ?? null, 2, MAX_VALUE_CHARS)
    },
    dashboardCancelJob: (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      return cancelJob(jobs, agent, id, { signal })
    },
    dashboardRetryJob: (params, signal) => {
      const { agent, id, discardSteps } = parseParameters(shape.job, params)
      return jobs.retry(agent, id, { discardSteps, signal })
    },
    dashboardNotifyJob: (params, signal) => {
      const { agent, id, name, data: json, notificationId } = parseParameters(shape.notify, params)
      const data = json.trim() === '' ? undefined : parseText(json, 'always')
      return jobs.notify(agent, id, name, data, { id: notificationId, signal })
    },
    dashboardJobTimeline: async (params, signal) => {
      const { agent, id } = parseParameters(shape.job, params)
      const { steps = [], unread } = (await jobs.get(agent, id, { steps: true, ...reading(signal) })) ?? {}
      const children = await readPage(jobs, { parent: { agent, id } }, MAX_CHILDREN, signal)
      return {
        steps: steps.map(stepSummaryOf),
        children,
        unread: unread?.map((each) => shownUnread(each, 0, MAX_LISTED_CHARS))
      }
    },
    dashboardJobStep: async (params, signal) => {
      const { agent, id, name, endedAt } = parseParameters(shape.step, params)
      const job = await jobs.get(agent, id, { steps: true, signal })
      const step = job?.steps?.find((each) => each.name === name && each.endedAt === endedAt)
      return step === undefined ? null : shownStep(step, 2, MAX_VALUE_CHARS)
    },
    dashboardJobUnread: async (params, signal) => {
      const { agent, id, notificationId } = parseParameters(shape.unread, params)
      const job = await jobs.get(agent, id, { data: true, steps: true, signal })
      const unread = job?.unread?.find((each) => each.id === notificationId)
      return unread === undefined ? null : shownUnread(unread, 2, MAX_VALUE_CHARS)
    },
    dashboardJobFailures: async (params, signal) =>
      (await jobs.failures({ ...filterOf(params), ...reading(signal) }))
        .slice(0, MAX_FAILURE_GROUPS)
        .map((group) => ({ ...group, message: group.message.slice(0, MAX_LISTED_CHARS) })),
    dashboardCountJobs: (params, signal) => change(params, { dryRun: true, signal }),
    dashboardChangeJobs: async function* (params, signal) {
      let count = 0
      const total = change(params, { signal, onProgress: (done) => void (count = done) })
      while ((await Promise.race([total, sleep(PROGRESS_MS)])) === undefined) yield count
      yield await total
    },
    dashboardPauses: (_, signal) => jobs.pauses(reading(signal)),
    dashboardSetPaused: (params, signal) => {
      const { agent, type, isPaused } = parseParameters(shape.pause, params)
      return jobs[isPaused ? 'pause' : 'resume'](agent, { type, signal })
    },
    dashboardScheduleData: async (params, signal) => {
      const name = nameOf(params)
      const schedule = (await jobs.schedules({ data: true, signal })).find((each) => each.name === name)
      return schedule === undefined ? null : previewOf(schedule.data ?? null, 2, MAX_VALUE_CHARS)
    },
    dashboardRunSchedule: (params, signal) => jobs.runSchedule(nameOf(params), { signal }),
    dashboardUnschedule: (params, signal) => jobs.unschedule(nameOf(params), { signal }),
    dashboardOrdinaryJobs: (params, signal) =>
      observer().jobs.list({ ...parseParameters(shape.ordinary, params), limit: MAX_ORDINARY_JOBS }, { signal })
  }
}

function reading(signal: AbortSignal): WaitOptions {
  return { signal, timeout: READ_TIMEOUT_MS }
}

function filterOf(params: unknown): JobFilter {
  const { id, after: _, action: __, ...filter } = parseParameters(shape.filter, params)
  return parseJobFilter({ ...filter, idPrefix: id }, Date.now())
}

async function readPage(jobs: Jobs, query: ListJobsOptions, size: number, signal: AbortSignal): Promise<JobPage> {
  const found: JobSummary[] = []
  const late = AbortSignal.timeout(SEARCH_MS)
  try {
    for await (const job of jobs.list({ ...query, ...reading(AbortSignal.any([signal, late])) })) {
      if (found.length === size) return { jobs: found, next: found.at(-1)!.cursor }
      found.push(summaryOf(job, 0, MAX_LISTED_CHARS))
    }
  } catch (error) {
    if (!late.aborted) throw error
    return { jobs: found, next: found.at(-1)?.cursor, warning: 'The search timed out before the oldest jobs.' }
  }
  return { jobs: found }
}

/** Finds a complete id without a scan. An id is unique only for its agent, so several jobs may have it. */
async function search(jobs: Jobs, id: string, { agent, state }: JobFilter, wait: WaitOptions): Promise<JobSummary[]> {
  const agents = agent === undefined ? (await jobs.counts(wait)).map((counts) => counts.agent) : [agent]
  const get = (name: string): Promise<JobRecord | undefined> =>
    jobs
      .get(name, id, wait)
      .catch((error: MeshError) => (error.code === 'ERR_FORBIDDEN' ? undefined : Promise.reject(error)))
  const records = await Promise.all(agents.slice(0, MAX_SEARCHED_AGENTS).map(get))
  return records.flatMap((job) =>
    job !== undefined && (state ?? job.state) === job.state ? summaryOf(job, 0, MAX_LISTED_CHARS) : []
  )
}

function shownStep({ value, ...step }: JobStep, indent: number, maxChars: number): ShownStep {
  return { ...step, value: value === undefined ? undefined : previewOf(value, indent, maxChars) }
}

function shownUnread({ data, ...known }: UnreadNotification, indent: number, maxChars: number): ShownUnread {
  return { ...known, data: data === undefined ? undefined : previewOf(data, indent, maxChars) }
}

/** The page polls up to a thousand steps, so it gets only the beginning of each value or error. */
function stepSummaryOf(step: JobStep): ShownStep {
  if (step.error === undefined) return shownStep(step, 0, MAX_LISTED_CHARS)
  const { name, code, message } = step.error
  return { ...step, value: undefined, error: { name, code, message: message.slice(0, MAX_LISTED_CHARS) } }
}

function summaryOf(job: JobRecord, indent: number, maxChars: number): JobSummary {
  const { data: _, result: __, truncated: ___, history: ____, progress, error, undo, ...facts } = job
  // The page does not show `details`, which may hold values that JSON cannot carry.
  const shown = (error: JobError): JobError => ({
    ...error,
    details: undefined,
    message: error.message.slice(0, maxChars)
  })
  return {
    ...facts,
    error: error && shown(error),
    ...(undo && {
      undo: { ...undo, failures: undo.failures.map(({ step, error }) => ({ step, error: shown(error) })) }
    }),
    progress: progress === undefined ? undefined : previewOf(progress, indent, maxChars)
  }
}
