/** Puts the attempts, steps and children of a job on one timeline. */

import type { JobDetails, JobSummary, JobTimeline, ShownStep } from '../../api.ts'
import { bytes } from './format.ts'
import { outcomeOf } from './jobs.ts'

export interface TimelineRow {
  kind: 'Attempt' | 'Step' | 'Child'
  name: string
  outcome: string
  /** Undefined if the control plane does not know it. */
  start: number | undefined
  end: number
  child?: JobSummary
  step?: ShownStep
}

/** The attempts come first, so that a thousand steps cannot hide them. The other rows are in the order of their start. */
export function timelineRows(job: JobDetails, { steps, children }: JobTimeline, now: number): TimelineRow[] {
  const running = {
    attempt: job.attempts,
    outcome: job.waitingFor ? 'waiting' : 'running',
    startedAt: undefined,
    endedAt: now
  }
  const isOpen = job.state === 'running' || job.waitingFor !== undefined
  const attempts = [...(job.history ?? []), ...(isOpen ? [running] : [])].map((each): TimelineRow => {
    // After a wait, the attempt's own `startedAt` is the time at which it resumed.
    const firstStep = steps.find(({ attempt }) => attempt === each.attempt)
    const starts = [each.startedAt, firstStep?.startedAt].filter((time) => time !== undefined)
    const start = starts.length === 0 ? undefined : Math.min(...starts)
    return { kind: 'Attempt', name: String(each.attempt), outcome: outcomeOf(each), start, end: each.endedAt }
  })
  const parts = [
    ...steps.map((step): TimelineRow => {
      const { name, attempt, startedAt: start, endedAt: end } = step
      const outcome = `${step.error ? 'failed' : bytes(step.bytes)} in attempt ${attempt}`
      return { kind: 'Step', name, outcome, start, end, step }
    }),
    ...children.jobs.toReversed().map((child): TimelineRow => {
      const { id, state: outcome, submittedAt, finishedAt: end = now } = child
      // The id of a child is that of its parent, its name and a hash.
      const name = id.startsWith(`${job.id}/`) ? id.slice(job.id.length + 1).replace(/@\w{12}$/, '') : id
      return { kind: 'Child', name, outcome, start: submittedAt || undefined, end, child }
    })
  ]
  return [...attempts, ...parts.sort((a, b) => (a.start ?? a.end) - (b.start ?? b.end))]
}
