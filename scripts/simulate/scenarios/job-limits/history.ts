/** What the handlers and the nemesis have done. Times are virtual ms, and Infinity stands for "not yet". */

import type { JobPlan, PaidStep } from './plan.ts'

/** One call of a handler. */
export interface Run {
  readonly job: JobPlan
  /** The id of the ancestor that has no parent, or of the job itself. */
  readonly root: string
  /** A resume after a wait has the number of the attempt that it continues. */
  readonly attempt: number
  readonly worker: string
  readonly at: number
}

/** A time in which a run is busy, in plain code or in the function of a step. */
export interface Work {
  readonly run: Run
  readonly from: number
  to: number
  /** The voters have accepted a step that the run ended at this time or later. -Infinity before its first step. */
  readonly confirmedAt: number
}

/** One call of the function of a paid step. */
export interface Call {
  readonly step: PaidStep
  readonly work: Work
  /** When a handler first got the value of this call. */
  storedAt: number
}

/** `to` is the time of the repair. */
export interface Fault {
  readonly from: number
  to: number
  /** The workers that stay alive, but cannot talk to the leader. */
  readonly cutOff: readonly string[]
}

export class History {
  readonly runs: Run[] = []
  readonly work: Work[] = []
  readonly calls: Call[] = []
  readonly faults: Fault[] = []
  /** The paths of the jobs that have reached their `throw` or `long`. */
  readonly reached: Set<string> = new Set()
}
