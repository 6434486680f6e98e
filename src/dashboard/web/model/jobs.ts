/** What the Jobs view derives from job records. */

import type { AttemptError, JobAttempt, JobCounts, JobPause, JobState, JobUndo } from '../../../jobs/types.ts'
import type { JobQuery, JobSummary, Preview, Queue } from '../../api.ts'
import { age } from './format.ts'
import type { Tone } from './mesh.ts'
import type { Query } from './views.ts'

export type JobAction = 'cancel' | 'retry'

/** What the front page knows about the replicated jobs. */
export interface JobTotals {
  counts: readonly JobCounts[]
  pauses: readonly JobPause[]
}

/** The labels of the filters beyond the agent, the state and the id. */
export const REFINEMENTS = {
  type: 'Type',
  tenant: 'Tenant',
  errorCode: 'Error code',
  waitingFor: 'Waiting for',
  since: 'Since',
  until: 'Until',
  parentAgent: 'Parent agent',
  parentId: 'Parent ID'
}

export function isRefined(filter: JobQuery): boolean {
  return Object.keys(REFINEMENTS).some((key) => key in filter)
}

export function filterText(filter: Query): string {
  const labels = Object.entries({ agent: 'Agent', state: 'State', id: 'ID prefix', ...REFINEMENTS })
  return labels.flatMap(([key, label]) => (filter[key] ? `${label} "${filter[key]}"` : [])).join(', ') || 'all agents'
}

export function queueName({ agent, type }: Queue): string {
  return type === undefined ? agent : `${agent} (${type})`
}

/** In the order of a job's life. */
export const JOB_STATES: Record<JobState, { label: string; tone: Tone }> = {
  scheduled: { label: 'Scheduled', tone: 'neutral' },
  waiting: { label: 'Waiting', tone: 'neutral' },
  running: { label: 'Running', tone: 'warn' },
  succeeded: { label: 'Succeeded', tone: 'good' },
  failed: { label: 'Failed', tone: 'bad' },
  cancelled: { label: 'Cancelled', tone: 'neutral' }
}

export const STATE_NAMES = Object.keys(JOB_STATES) as JobState[]

export const UNDO_STATES: Record<JobUndo['state'], { label: string; tone: Tone }> = {
  running: { label: 'being undone', tone: 'warn' },
  succeeded: { label: 'undone', tone: 'neutral' },
  failed: { label: 'undo failed', tone: 'bad' }
}

export function actionOn({ state, undo }: Pick<JobSummary, 'state' | 'undo'>): JobAction | undefined {
  if (state === 'succeeded' || undo?.state === 'running') return undefined
  return state === 'failed' || state === 'cancelled' ? 'retry' : 'cancel'
}

export function outcomeOf({ outcome, transient }: { outcome: string; transient?: true | undefined }): string {
  return transient ? `${outcome} (transient)` : outcome
}

/** Names the attempts between two entries of a history, which has a limit and leaves out repeated waits first. */
export function gapText(previous: JobAttempt | undefined, next: JobAttempt): string | undefined {
  const [first, last] = [(previous?.attempt ?? 0) + 1, next.attempt - 1]
  if (first > last) return undefined
  return `The history omits ${first === last ? `attempt ${first}` : `attempts ${first} to ${last}`}.`
}

/** An error with its stack and its causes. */
export function traceText({ code, message, stack = message, status, requestId, cause }: AttemptError): string {
  const facts = [status !== undefined && `status ${status}`, requestId && `request ${requestId}`].filter(Boolean)
  const title = facts.length === 0 ? code : `${code} (${facts.join(', ')})`
  return `${title}: ${stack}${cause === undefined ? '' : `\nCaused by ${traceText(cause)}`}`
}

/** A time as its distance from `now`. */
export function relative(at: number, now: number): string {
  return at > now + 500 ? `in ${age(at - now)}` : `${age(now - at)} ago`
}

/** The completed share, if the progress is `{ percent }` or `{ done, total }`. A bare number has no known scale. */
export function shareOf({ text, cut }: Preview): number | undefined {
  if (cut > 0 || !text.startsWith('{')) return undefined
  const { percent, done, total } = JSON.parse(text)
  const [part, whole] = typeof percent === 'number' ? [percent, 100] : [done, total]
  const share = typeof part === 'number' && typeof whole === 'number' ? part / whole : Number.NaN
  return share >= 0 && share <= 1 ? share : undefined
}
