/** The events that clients and workers record, in one global order, for `checker.ts`. */

import type { JobState } from '../../../../src/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'
import type { JobPlan, JobProgress } from './plan.ts'

/** What a client has learnt about a job. */
export interface Observation {
  readonly state: JobState | 'unknown'
  /** The run whose result is stored. */
  readonly run?: string | undefined
  /** The code of the job's error. */
  readonly code?: string | undefined
  /** The number of attempts in the job's record. */
  readonly attempts?: number
  /** False if the data or the result had other bytes than planned. */
  readonly intact: boolean
}

export type JobEvent =
  | { readonly kind: 'submitting'; readonly plan: JobPlan }
  | { readonly kind: 'accepted'; readonly status: string }
  | { readonly kind: 'cancelling' | 'cancelled' | 'retrying' }
  | { readonly kind: 'started'; readonly run: string; readonly attempt: number; readonly intact: boolean }
  | { readonly kind: 'committed' | 'returned'; readonly run: string }
  /** The job's counter in a worker's state at the end. */
  | { readonly kind: 'counted'; readonly count: number }
  /** `call` connects the start of a read with its outcome. */
  | { readonly kind: 'reading'; readonly call: string }
  | ({ readonly kind: 'read'; readonly call: string } & Observation)
  /** One progress update of a reader, which may have resumed several times. */
  | ({ readonly kind: 'progress'; readonly call: string; readonly sequence: number } & JobProgress)
  /** A reader has reached the final state, after the progress up to `sequence`. */
  | ({ readonly kind: 'watched'; readonly call: string; readonly sequence: number } & Observation)
  /** A call failed in a way that no fault explains. */
  | { readonly kind: 'error'; readonly error: string }

/** `at` is in ms, on a clock that all hosts share. */
export type HistoryEntry = JobEvent & { readonly id: string; readonly host: string; readonly at: number }

/** The environment of one process, simulated or real. */
export interface Environment {
  /** Unique among all processes of a run, including restarted ones. */
  readonly name: string
  readonly chance: SeededRandom
  record(id: string, event: JobEvent): void
  sleep(ms: number): Promise<void>
}

/** The number with which a new submitter continues. */
export function nextJobNumber(history: readonly HistoryEntry[]): number {
  const submitted = history.filter(({ kind, id }) => kind === 'submitting' && id.startsWith('job-'))
  return submitted.reduce((next, { id }) => Math.max(next, Number(id.slice('job-'.length)) + 1), 0)
}
