/** Formats replicated jobs and schedules for people. */

import type { AttemptError, JobAttempt, JobFailureGroup, JobPause, JobRecord, ScheduleRecord } from '../jobs/types.ts'
import { escapeControls } from '../telemetry/escape.ts'
import { formatJson, table } from './output.ts'

export function jobTable(jobs: readonly JobRecord[]): string {
  return tableOf(jobs, 'jobs', ['AGENT', 'ID', 'TYPE', 'STATE', 'ATTEMPTS', 'SUBMITTED', 'ERROR'], (job) => {
    return [job.agent, job.id, job.type, stateOf(job), job.attempts, formatTime(job.submittedAt), job.error?.code]
  })
}

export function failureTable(groups: readonly JobFailureGroup[]): string {
  return tableOf(groups, 'failed jobs', ['COUNT', 'AGENT', 'TYPE', 'ERROR', 'LAST', 'LAST JOB', 'MESSAGE'], (one) => {
    return [one.count, one.agent, one.type, one.code, formatTime(one.lastAt), one.lastId, one.message.slice(0, 120)]
  })
}

export function pauseTable(pauses: readonly JobPause[]): string {
  const rowOf = ({ agent, type, since }: JobPause): unknown[] => [agent, type ?? '(all)', formatTime(since)]
  return tableOf(pauses, 'pauses', ['AGENT', 'TYPE', 'SINCE'], rowOf)
}

export function scheduleTable(schedules: readonly ScheduleRecord[]): string {
  return tableOf(schedules, 'schedules', ['NAME', 'CRON', 'TIME ZONE', 'AGENT', 'TYPE', 'NEXT', 'LAST JOB'], (one) => {
    return [one.name, one.cron, one.timezone, one.agent, one.type, formatTime(one.nextAt) ?? 'never', one.lastJob]
  })
}

function tableOf<T>(items: readonly T[], noun: string, head: string[], rowOf: (item: T) => unknown[]): string {
  const rows = items.map((item) => rowOf(item).map((cell) => String(cell ?? '')))
  return rows.length === 0 ? `no ${noun}` : table(head, rows)
}

export function formatSchedule({ nextAt, lastAt, lastJob, data, ...definition }: ScheduleRecord): string {
  const ticks = { next: formatTime(nextAt) ?? 'never', last: formatTime(lastAt), 'last job': lastJob }
  return fieldLines({ ...definition, ...ticks, data: formatPayload(data) }).join('\n')
}

/** Each field takes exactly one line, and the lines of a stack are indented, so a user's text cannot pass for another field. */
export function formatJob(job: JobRecord, children: readonly JobRecord[] = []): string {
  const { error } = job
  const fields = {
    agent: job.agent,
    id: job.id,
    type: job.type,
    state: stateOf(job),
    parent: job.parent && `${job.parent.agent} ${job.parent.id}`,
    attempts: job.submittedAt === 0 ? undefined : job.attempts,
    priority: job.priority,
    key: job.key,
    owner: job.owner,
    source: job.source || undefined,
    submitted: formatTime(job.submittedAt || undefined),
    due: formatTime(job.dueAt),
    finished: formatTime(job.finishedAt),
    worker: job.worker,
    trace: job.traceId,
    error: error && `${error.code}: ${error.message}`,
    data: formatPayload(job.data),
    progress: formatPayload(job.progress),
    result: formatPayload(job.result)
  }
  const steps = (job.steps ?? []).map(({ name, attempt, startedAt, endedAt, bytes }) => ({
    step: `${name} in attempt ${attempt} from ${formatTime(startedAt)}, ${endedAt - startedAt} ms, ${bytes} bytes`
  }))
  const parts = [...steps, ...children.map((child) => ({ child: `${child.agent} ${child.id} ${stateOf(child)}` }))]
  return [...fieldLines(fields), ...(job.history ?? []).flatMap(attemptLines), ...parts.flatMap(fieldLines)].join('\n')
}

function fieldLines(fields: object): string[] {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name.padEnd(11)}${escapeControls(String(value))}`)
}

function stateOf({ state, paused }: JobRecord): string {
  return paused ? `${state} (paused)` : state
}

function attemptLines({ attempt, outcome, worker, startedAt, endedAt, error }: JobAttempt): string[] {
  const from = startedAt === undefined ? '' : ` from ${formatTime(startedAt)}`
  const lines = [`attempt    ${attempt} ${outcome} on ${worker}${from} until ${formatTime(endedAt)}`]
  for (let one: AttemptError | undefined = error; one !== undefined; one = one.cause) {
    const text = `${one === error ? '' : 'Caused by '}${one.code}: ${one.stack ?? one.message}`
    lines.push(...text.split('\n').map((line) => `           | ${line}`))
  }
  return lines.map(escapeControls)
}

function formatTime(ms: number | undefined): string | undefined {
  return ms === undefined ? undefined : new Date(ms).toISOString()
}

function formatPayload(value: unknown): string | undefined {
  return value === undefined ? undefined : formatJson(value)
}
