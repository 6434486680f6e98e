/** Formats replicated jobs and schedules for people. */

import type { AttemptError, JobAttempt, JobRecord, ScheduleRecord } from '../jobs/types.ts'
import { escapeControls } from '../telemetry/escape.ts'
import { formatJson, table } from './output.ts'

export function jobTable(jobs: readonly JobRecord[]): string {
  const rows = jobs.map(({ agent, id, type, state, attempts, submittedAt, error }) => [
    agent,
    id,
    type,
    state,
    String(attempts),
    formatTime(submittedAt)!,
    error?.code ?? ''
  ])
  return table(['AGENT', 'ID', 'TYPE', 'STATE', 'ATTEMPTS', 'SUBMITTED', 'ERROR'], rows)
}

export function scheduleTable(schedules: readonly ScheduleRecord[]): string {
  const rows = schedules.map(({ name, cron, timezone, agent, type, nextAt, lastJob }) => [
    name,
    cron,
    timezone,
    agent,
    type,
    formatTime(nextAt) ?? 'never',
    lastJob ?? ''
  ])
  return table(['NAME', 'CRON', 'TIME ZONE', 'AGENT', 'TYPE', 'NEXT', 'LAST JOB'], rows)
}

/** Each field takes exactly one line, and the lines of a stack are indented, so a user's text cannot pass for another field. */
export function formatJob(job: JobRecord): string {
  const { error } = job
  const fields = {
    agent: job.agent,
    id: job.id,
    type: job.type,
    state: job.state,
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
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name.padEnd(11)}${escapeControls(String(value))}`)
    .concat((job.history ?? []).flatMap(attemptLines))
    .join('\n')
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
