/** What the job-outcomes scenario records about jobs and runs. Times are virtual ms. */

import type { JobRecord } from '../../../../src/index.ts'

/** The defaults of `limits.deliveryTimeout`, `limits.maxRetries` and `limits.maxCrashes`. */
export const LEASE_MS = 5_000
export const MAX_RETRIES = 3
export const MAX_CRASHES = 3

/** The ways to submit a job that waits while its pool is failing. Only the first two leave a job record. */
export const PATHS = ['at-least-once', 'exactly-once', 'durable', 'pipeline', 'queue', 'replicated-queue'] as const
export type Path = (typeof PATHS)[number]

/** The agent that every worker of a seed hosts. */
export interface Pool {
  readonly kind: 'receive' | 'handle'
  readonly coordinated: boolean
  readonly concurrency: number
}

/** How a run ends. `stop` waits until a graceful stop interrupts it, and `block` returns after blocking its worker. */
export type Ending = 'return' | 'throw' | 'stop' | 'die' | 'block'

/** What one run of a job does. */
export interface Step {
  readonly commits: boolean
  readonly ending: Ending
  /** The run blocks its worker before it would commit. */
  readonly blocksFirst?: boolean
}

export interface JobPlan {
  readonly path: Path
  readonly duration: number
  /** One step for each run. The last one repeats. */
  readonly steps: readonly Step[]
  /** Whether it passes a `result` to `ctx.commit()`. */
  readonly commitsResult: boolean
  /** Whether it belongs to the backlog of an outage. */
  readonly isBacklog: boolean
}

export interface Job extends JobPlan {
  readonly id: string
  readonly runs: Run[]
  /** `'succeeded'` or an error code. A replicated job has it once its record is final. */
  outcome?: string
  record?: JobRecord
}

export interface Run {
  /** Unique in the seed. The run returns `returned <name>`, and commits `committed <name>`. */
  readonly name: string
  readonly node: number
  readonly startedAt: number
  endedAt: number
  state: 'running' | 'returned' | 'threw' | 'aborted' | 'killed'
  /** A commit that has not resolved may still have taken effect. */
  commit: 'none' | 'called' | 'resolved'
  /** Its worker's event loop was blocked while it ran. */
  wasBlocked: boolean
}

export function isReplicated({ path }: JobPlan): boolean {
  return path === 'at-least-once' || path === 'exactly-once'
}

export function runsThat(job: Job, state: Run['state']): Run[] {
  return job.runs.filter((run) => run.state === state)
}
