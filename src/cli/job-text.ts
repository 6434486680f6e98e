/** Formats replicated jobs, limits and schedules for people. */

import { JOB_STATES } from '../../protocols/replicated-jobs/messages.ts'
import { plural } from '../base/plural.ts'
import type {
  AttemptError,
  JobAttempt,
  JobCounts,
  JobFailureGroup,
  JobHold,
  JobLimit,
  JobPause,
  JobRecord,
  JobStep,
  JobTenant,
  JobUndo,
  LimitSelector,
  ScheduleRecord,
  UnreadNotification
} from '../jobs/types.ts'
import { escapeControls } from '../telemetry/escape.ts'
import { formatJson, table } from './output.ts'
import { waitReasonOf } from './wait-reason.ts'

/** A job may have a thousand steps, so their values are cut. */
const MAX_STEP_CHARS = 1_000
const SELECTOR_MEMBERS = ['agent', 'type', 'tenant', 'resource'] as const
const UNDO_STATES = { running: 'being undone', succeeded: 'undone', failed: 'undo failed' }

/** Each is shown only if a listed job has a value for it. */
const OPTIONAL_COLUMNS: Record<string, (job: JobRecord) => unknown> = {
  TENANT: ({ tenant }) => tenant,
  'NEXT ATTEMPT': ({ dueAt, waitingFor }) => formatTime(waitingFor ? undefined : dueAt),
  UNREAD: ({ unreadNotifications }) => unreadNotifications,
  'WAITING FOR': waitText,
  MISSING: ({ missing }) => missing,
  'LIMITED BY': ({ limitedBy }) => limitedBy && selectorText(limitedBy)
}

export function jobTable(jobs: readonly JobRecord[]): string {
  const optional = Object.entries(OPTIONAL_COLUMNS).filter(([, cellOf]) => jobs.some(cellOf))
  const head = ['AGENT', 'ID', 'TYPE', 'STATE', 'ATTEMPTS', 'SUBMITTED', 'ERROR', ...optional.map(([title]) => title)]
  return tableOf(jobs, 'jobs', head, (job) => {
    const { agent, id, type, attempts, submittedAt, error } = job
    const row = [agent, id, type, stateOf(job), attempts, formatTime(submittedAt), error?.code]
    return [...row, ...optional.map(([, cellOf]) => cellOf(job))]
  })
}

/** Names what the job waits for, and until when. */
export function waitText({ waitingFor }: JobRecord): string | undefined {
  if (waitingFor === undefined) return undefined
  const { notifications, sleeps, until } = waitingFor
  const quoted = (kind: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${kind} ${names.map((name) => JSON.stringify(name)).join(' or ')}`]
  const waits = [...quoted('notification', notifications), ...quoted('sleep', sleeps)]
  return [...waits, until === undefined ? 'no deadline' : `until ${formatTime(until)}`].join(', ')
}

/** Such as `agent "writer", each tenant`. The quotes keep a name from passing for another member. */
export function selectorText(selector: LimitSelector): string {
  const textOf = (member: keyof LimitSelector): string =>
    member === 'tenant' && selector.tenant === '*' ? 'each tenant' : `${member} ${JSON.stringify(selector[member])}`
  return SELECTOR_MEMBERS.filter((member) => selector[member] !== undefined)
    .map(textOf)
    .join(', ')
}

function holdText({ tenant, provider }: JobHold): string {
  const held = tenant === undefined ? 'no tenant' : selectorText({ tenant })
  return provider === undefined ? held : `${held}, provider ${JSON.stringify(provider)}`
}

function amountsText(amounts: JobRecord['usage']): string | undefined {
  const texts = Object.entries(amounts ?? {}).map(([resource, amount]) => `${resource}:${formatAmount(amount)}`)
  return texts.join(', ') || undefined
}

/** Hides the rounding errors in a sum of fractions. */
function formatAmount(amount: number): number {
  return Number.isInteger(amount) ? amount : Number(amount.toPrecision(12))
}

export function countTable(counts: readonly JobCounts[]): string {
  const states = [...JOB_STATES, 'paused'] as const
  const rows = counts.flatMap((row): Partial<JobCounts & { tenant: string }>[] => [
    { paused: 0, ...row },
    ...(row.tenants ?? [])
  ])
  return tableOf(rows, 'jobs', ['AGENT', ...states.map((state) => state.toUpperCase())], (row) => {
    return [row.agent ?? tenantCell(row), ...states.map((state) => row[state])]
  })
}

export function limitTable(limits: readonly JobLimit[]): string {
  const rows = limits.flatMap((limit) => {
    const { concurrency, rate, per = 1_000, weight, resource, heldUntil, holds = [] } = limit
    const use = ({ running, waiting, used = 0 }: Omit<JobTenant, 'tenant'>, showsUsed = true): unknown[] => {
      return [resource === undefined ? running : '', waiting, rate && showsUsed ? formatAmount(used) : '']
    }
    const settings = [
      concurrency && `concurrency ${concurrency}`,
      rate && `rate ${rate} per ${per} ms`,
      weight && `weight ${weight}`,
      holds.length === 0 && heldUntil && `held until ${formatTime(heldUntil)}`
    ]
    // A named tenant's row would repeat that of its limit.
    const tenants = limit.tenants.filter(({ tenant }) => tenant !== limit.tenant)
    return [
      [selectorText(limit), ...use(limit), settings.filter(Boolean).join(', ')],
      // A rate that all tenants share is not counted for each.
      ...tenants.map((one) => [tenantCell(one), ...use(one, limit.tenant !== undefined)]),
      ...holds.map((hold) => [`  ${holdText(hold)}`, '', '', '', `held until ${formatTime(hold.until)}`])
    ]
  })
  return tableOf(rows, 'limits', ['LIMIT', 'RUNNING', 'WAITING', 'USED', 'SETTINGS'], (row) => row)
}

function tenantCell({ tenant }: LimitSelector): string {
  return `  ${selectorText({ tenant })}`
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
  const { error, dueAt } = job
  const reason = waitReasonOf(job)
  const [usage, total] = [amountsText(job.usage), amountsText(job.totalUsage)]
  const fields = {
    agent: job.agent,
    id: job.id,
    type: job.type,
    state: stateOf(job),
    reason: reason && dueAt !== undefined ? `${reason} The next attempt is due at ${formatTime(dueAt)}.` : reason,
    'waits for': waitText(job),
    'limited by': job.limitedBy && selectorText(job.limitedBy),
    unread: job.unreadNotifications && plural(job.unreadNotifications, 'notification'),
    parent: job.parent && `${job.parent.agent} ${job.parent.id}`,
    attempts: job.submittedAt === 0 ? undefined : job.attempts,
    priority: job.priority,
    key: job.key,
    tenant: job.tenant,
    budget: amountsText(job.budget),
    usage,
    total: total === usage ? undefined : total && `${total} with its descendants`,
    owner: job.owner,
    source: job.source || undefined,
    submitted: formatTime(job.submittedAt || undefined),
    due: formatTime(job.waitingFor ? undefined : dueAt),
    finished: formatTime(job.finishedAt),
    worker: job.worker,
    trace: job.traceId,
    error: error && `${error.code}: ${error.message}`,
    'caused by': error?.child && `child ${error.child.agent} ${error.child.id}`,
    data: formatPayload(job.data),
    progress: formatPayload(job.progress),
    result: formatPayload(job.result)
  }
  return [
    ...fieldLines(fields),
    ...undoLines(job.undo),
    ...(job.history ?? []).flatMap((each, i, all) => [...gapLines(all[i - 1], each), ...attemptLines(each)]),
    ...(job.steps ?? []).flatMap(stepLines),
    ...(job.unreachedSteps ?? []).flatMap((unreached) => fieldLines({ unreached })),
    ...(job.unread ?? []).flatMap(unreadLines),
    ...children.flatMap((child) => fieldLines({ child: `${child.agent} ${child.id} ${stateOf(child)}` }))
  ].join('\n')
}

function fieldLines(fields: object): string[] {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name.padEnd(11)}${escapeControls(String(value))}`)
}

function stateOf({ state, paused, poolFailing, undo }: JobRecord): string {
  const remarks = [undo && UNDO_STATES[undo.state], paused ? 'paused' : poolFailing && 'pool failing'].filter(Boolean)
  return remarks.length === 0 ? state : `${state} (${remarks.join(', ')})`
}

function undoLines(undo: JobUndo | undefined): string[] {
  if (undo === undefined) return []
  return [
    ...fieldLines({
      undo: undo.state === 'running' ? `running, and the job then ends as ${undo.outcome}` : undo.state
    }),
    ...undo.failures.flatMap(({ step, error: { code, message } }) => [
      ...fieldLines({ 'not undone': step === undefined ? 'the remaining steps' : `step ${step}` }),
      ...indented(`${code}: ${message}`)
    ])
  ]
}

/** A history has a limit, and leaves out repeated waits first. */
function gapLines(previous: JobAttempt | undefined, next: JobAttempt): string[] {
  const [first, last] = [(previous?.attempt ?? 0) + 1, next.attempt - 1]
  if (first > last) return []
  return fieldLines({ omitted: first === last ? `attempt ${first}` : `attempts ${first} to ${last}` })
}

function attemptLines({ attempt, outcome, transient, worker, startedAt, endedAt, error, step }: JobAttempt): string[] {
  const kind = transient ? ' (transient)' : ''
  const from = startedAt === undefined ? '' : ` from ${formatTime(startedAt)}`
  const where = step === undefined ? '' : `, in step ${step}`
  const summary = `${attempt} ${outcome}${kind} on ${worker}${from} until ${formatTime(endedAt)}${where}`
  return [...fieldLines({ attempt: summary }), ...errorLines(error)]
}

function stepLines(step: JobStep): string[] {
  const { name, attempt, startedAt, endedAt, bytes, error } = step
  const facts = `in attempt ${attempt} from ${formatTime(startedAt)}, ${endedAt - startedAt} ms, ${bytes} bytes`
  const usage = amountsText(step.usage)
  return [
    ...fieldLines({ step: `${name} ${error ? 'failed ' : ''}${facts}${usage ? `, used ${usage}` : ''}` }),
    ...valueLines(step),
    ...errorLines(error)
  ]
}

function unreadLines({ id, name, storedAt, bytes, data, truncated }: UnreadNotification): string[] {
  const unread = `${JSON.stringify(name)} with id ${JSON.stringify(id)} from ${formatTime(storedAt)}, ${bytes} bytes`
  return [...fieldLines({ unread }), ...valueLines({ value: data, ...(truncated && { truncated }) })]
}

function valueLines({ value, truncated }: Pick<JobStep, 'value' | 'truncated'>): string[] {
  if (truncated) return indented('(stored, but too large for the record)')
  if (value === undefined) return []
  const json = formatJson(value)
  const cut = json.length - MAX_STEP_CHARS
  return indented(cut > 0 ? `${json.slice(0, MAX_STEP_CHARS)}… (${plural(cut, 'more character')} with --json)` : json)
}

function errorLines(error: AttemptError | undefined, prefix = ''): string[] {
  if (error === undefined) return []
  const { code, message, stack = message, status, requestId, cause } = error
  const facts = [status !== undefined && `status ${status}`, requestId && `request ${requestId}`].filter(Boolean)
  const title = facts.length === 0 ? code : `${code} (${facts.join(', ')})`
  return [...indented(`${prefix}${title}: ${stack}`), ...errorLines(cause, 'Caused by ')]
}

function indented(text: string): string[] {
  return text.split('\n').map((line) => `           | ${escapeControls(line)}`)
}

function formatTime(ms: number | undefined): string | undefined {
  return ms === undefined ? undefined : new Date(ms).toISOString()
}

function formatPayload(value: unknown): string | undefined {
  return value === undefined ? undefined : formatJson(value)
}
