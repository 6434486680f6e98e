/** What the job-engine scenario records about jobs, runs and workers. Times are virtual ms, and infinite until known. */

export const AGENT = 'worker'
export const QUEUE = 'jobs'
/** The defaults of `limits.maxRetries` and `limits.maxCrashes`. */
export const MAX_RETRIES = 3
export const MAX_CRASHES = 3
/** How long an answer may take to reach the sender. */
export const TRANSIT_MS = 250

/** The kinds of handler that a worker registers. */
export type Family = 'send' | 'causal' | 'commit' | 'call' | 'stage' | 'queue'

/** The ways to submit a job, and the kind of handler that runs each. */
export const FAMILY_OF = {
  plain: 'send',
  causal: 'causal',
  keyed: 'send',
  'no-retries': 'send',
  durable: 'send',
  'exactly-once': 'commit',
  request: 'call',
  'idempotent-request': 'call',
  pipeline: 'stage',
  queue: 'queue'
} as const satisfies Record<string, Family>

export type Path = keyof typeof FAMILY_OF

/** A worker of release `n` handles the types of releases 1 to `n`. The default type and the queue never change. */
export function typeOf(family: Family, release: number): string {
  if (family === 'causal') return 'phoenix.agent.message.send'
  return family === 'queue' ? QUEUE : `${family}.v${release}`
}

export interface Job {
  readonly number: number
  readonly path: Path
  readonly type: string
  readonly key: string | undefined
  readonly bytes: number
  readonly duration: number
  readonly honoursSignal: boolean
  /** How many times its handler throws on a healthy worker. */
  readonly throws: number
  /** How many times its handler postpones it, and by how many ms. */
  readonly postponements: number
  readonly postponeBy: number
  /** Whether it kills the worker that runs it. */
  readonly poison: boolean
  /** The `timeout` of a request or the `ttl` of a durable message. */
  readonly lifetime: number | undefined
  readonly submittedAt: number
  /** Whether the sender listed an instance of the agent when the job was submitted. */
  readonly hadHost: boolean
  /** Whether a worker was reconnecting then, for which the job may wait. */
  readonly hadAbsentHost: boolean
  /** How many calls the workers had shed when it was submitted. */
  readonly shedBefore: number
  readonly runs: Run[]
  commits: number
  /** `'succeeded'` or an error code. */
  outcome?: string
  settledAt: number
}

export interface Run {
  readonly handler: Handler
  readonly startedAt: number
  endedAt: number
  /** `aborted` means that the handler honoured its signal, and `killed` that its process ended. */
  state: 'running' | 'completed' | 'failed' | 'postponed' | 'aborted' | 'killed'
}

/** One process. It has no disk, and no other process ever has its identity. */
export interface Worker {
  readonly node: number
  readonly peer: string
  readonly release: number
  /** Every run on a broken worker throws at once. */
  readonly broken: boolean
  readonly handlers: Handler[]
  endedAt: number
  state: 'up' | 'draining' | 'stopped' | 'crashed'
  /** Since when the sender has listed it without an outage. Infinite while it is not up or not listed. */
  reachableSince: number
  /** The last time at which the sender could have heard from it. */
  lastContactAt: number
  /** The last time at which the sender listed it. */
  lastListedAt: number
  /** The last time at which the sender removed it from its view. */
  lastLeftAt: number
  /** The last time at which it was still missing although the sender had waited for it after an outage. */
  overdueAt: number
  /** It ended without the sender's knowledge: it crashed, or it stopped while the two had no contact. */
  lost: boolean
}

export interface Handler {
  readonly worker: Worker
  readonly type: string
  readonly concurrency: number
  /** Infinite while a queue group member is not subscribed. */
  registeredAt: number
  running: number
  /** Since when at least one slot has been free without interruption. */
  freeSince: number
  /** The end of its ejection, or of its circuit's cool-down. */
  suspendedUntil: number
  circuitOpen: boolean
}

export function isMessage({ path }: Job): boolean {
  return ['send', 'causal', 'commit'].includes(FAMILY_OF[path])
}

export function isRequest({ path }: Job): boolean {
  return FAMILY_OF[path] === 'call'
}

export function isDurable({ path }: Job): boolean {
  return path === 'durable' || path === 'exactly-once'
}

export function hasEnded({ state }: Worker): boolean {
  return state === 'stopped' || state === 'crashed'
}

export function runsThat(job: Job, state: Run['state']): Run[] {
  return job.runs.filter((run) => run.state === state)
}

export function hasFailedOn(job: Job, worker: Worker): boolean {
  return job.runs.some((run) => run.state === 'failed' && run.handler.worker === worker)
}

/** Whether the run's worker was lost before the sender could learn how the run ended. */
export function wasLost({ handler: { worker }, endedAt }: Run): boolean {
  return worker.lost && endedAt > worker.lastContactAt - TRANSIT_MS
}

/** The crashes that the sender may count against the job. */
export function crashesOf(job: Job): number {
  return job.runs.filter(wasLost).length
}
