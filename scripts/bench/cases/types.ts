/** Types and helpers for defining benchmark cases. */

import type { Job, Measurement } from '../harness/types.ts'

/** A baseline and the ratio that the mesh must reach. */
export type ComparedWith = (Baseline | Limit) & Aim

interface Baseline {
  /** The comparison's name. Defaults to the contender's. */
  name?: string
  job: Job
  /** Whether the case's `measureBoth` applies. Default: only for the latest release. */
  isPaired?: boolean
  /** A missing prerequisite. If set, this comparison is skipped, and the case's others still run. */
  lacks?: string | undefined
}

/** An absolute target that applies on every machine. */
interface Limit {
  name: string
  /** In the unit of the case. */
  limit: number
}

/** A goal of 1 is also met by a result that is level with a measured baseline. */
interface Aim {
  /** Minimum ratio of the mesh's result to the baseline. */
  atLeast?: number
  /** Maximum ratio of the mesh's result to the baseline. */
  atMost?: number
}

export interface Case {
  name: string
  /** A missing prerequisite. If set, the case is reported as skipped. */
  lacks?: string | undefined
  /** Takes minutes, so a full run leaves it out unless `--only` names it. */
  optIn?: true
  /** Compares with other systems, whose clients are installed on demand. */
  sideBySide?: true
  /** Replaces the default number of runs. */
  runs?: number
  /** How many measurements may run at once, for a case that mostly waits. Default 1. */
  concurrency?: number
  unit: string
  measure(job: Job): Promise<Measurement>
  /** Replaces `measure` for the comparison with a paired baseline, which must resolve small differences. */
  measureBoth?: ((first: Job, second: Job) => Promise<[Measurement, Measurement]>) | undefined
  value(measurement: Measurement): number
  /** Combines the values of all runs. Default: the median. */
  summarize?(values: readonly number[]): number
  ours: Job
  /** Groups cases that exercise the same setup. Defaults to the contender and pattern. */
  kind?: string
  against: ComparedWith[]
}

/** The same job on the latest release, with which the working tree must be at least level. */
export function latestRelease({ ours, unit }: Pick<Case, 'ours' | 'unit'>): ComparedWith {
  const aim = unit.endsWith('/s') ? { atLeast: 1 } : { atMost: 1 }
  return { name: 'release', job: { ...ours, released: true }, ...aim }
}

export const lacksOf = (against: ComparedWith): string | undefined => ('job' in against ? against.lacks : undefined)

/** For a figure that has neither a baseline nor a target. */
export const ALONE: ComparedWith = { name: 'alone', limit: Number.NaN }

export const rate = ({ messages, seconds }: Measurement): number => messages / seconds
export const p50 = (measurement: Measurement): number => measurement.p50!
export const p99 = (measurement: Measurement): number => measurement.p99!

/** Applies defaults: one message in flight, 128 bytes, and a warm-up of one fifth of the messages. */
export function job(job: Pick<Job, 'contender' | 'pattern' | 'messages'> & Partial<Job>): Job {
  return { warmUp: Math.ceil(job.messages / 5), bytes: 128, inFlight: 1, size: 1, ...job }
}
