/** Types and helpers for defining benchmark cases. */

import type { Job, Measurement } from '../harness/types.ts'

/** A baseline and the ratio that the mesh must reach. */
export type ComparedWith = (Baseline | Limit) & Aim

interface Baseline {
  /** Names the comparison; the contender itself unless it says more. */
  name?: string
  job: Job
}

/** A figure that is demanded whatever the machine. */
interface Limit {
  name: string
  /** In the unit of the case. */
  limit: number
}

interface Aim {
  /** Ours ÷ this, at least. */
  atLeast?: number
  /** Ours ÷ this, at most. */
  atMost?: number
}

export interface Case {
  name: string
  /** What it needs and this machine lacks: then it is skipped, and that is said. */
  lacks?: string | undefined
  unit: string
  measure(job: Job): Promise<Measurement>
  value(measurement: Measurement): number
  /** Combines the values of all runs. Default: the median. */
  summarize?(values: readonly number[]): number
  ours: Job
  /** Where several differ in what they ask of the same machinery: its name. Else whoever is measured, and the pattern, are the kind. */
  kind?: string
  against: ComparedWith[]
}

export const rate = ({ messages, seconds }: Measurement): number => messages / seconds
export const p50 = (measurement: Measurement): number => measurement.p50!
export const p99 = (measurement: Measurement): number => measurement.p99!

/** One message in flight, 128 bytes, unless it says otherwise. A fifth of the messages warms up. */
export function job(job: Pick<Job, 'contender' | 'pattern' | 'messages'> & Partial<Job>): Job {
  return { warmUp: Math.ceil(job.messages / 5), bytes: 128, inFlight: 1, size: 1, ...job }
}
