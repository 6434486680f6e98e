/** The invariants of the worker-pool scenario. */

import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'

/** How long a free slot and a waiting job may coexist. Moving a job takes a few round trips and disk syncs. */
const IDLE_GRACE_MS = 1_000
/** How long a cancellation may take to reach a worker. */
const CANCEL_GRACE_MS = 200
/** How long the effects of a fault may outlast its repair: failure detection, reconnection and retry backoff. */
const RECOVERY_MS = 10_000

export type JobKind = 'plain' | 'causal' | 'durable' | 'exactly-once' | 'keyed' | 'request'

/** One run of a node's process, from its start to its crash or stop. */
export interface Process {
  readonly node: number
  crashed: boolean
}

export interface Job {
  readonly number: number
  readonly kind: JobKind
  readonly key: string | undefined
  readonly duration: number
  readonly sender: Process
  readonly submittedAt: number
  readonly runs: Run[]
  /** The sender was told that the job is on its disk. */
  stored?: boolean
  cancelledAt?: number
  outcome?: 'succeeded' | 'failed'
}

/** One handler of one worker. */
export interface Handler {
  readonly process: Process
  readonly takes: 'sends' | 'requests'
  readonly concurrency: number
  running: number
  /** Since when at least one slot has been free without interruption. */
  freeSince: number
  draining: boolean
}

export interface Run {
  readonly handler: Handler
  finished: boolean
}

interface Fault {
  readonly kind: 'crash' | 'partition'
  recoveredAt: number
}

/** Checks the invariants of a worker pool against what its senders and handlers observe. */
export class PoolChecker {
  readonly jobs: Job[] = []
  readonly handlers: Handler[] = []
  readonly #faults: Fault[] = []
  readonly #sim: SimulationRun
  readonly #mesh: Mesh

  constructor(sim: SimulationRun, mesh: Mesh) {
    this.#sim = sim
    this.#mesh = mesh
  }

  /** The time from which no fault excuses anything. It is infinite while a fault is unrepaired. */
  get recoveredAt(): number {
    return Math.max(0, ...this.#faults.map((fault) => fault.recoveredAt))
  }

  /** Records a fault and returns the function that records its repair. */
  faultBegan(kind: Fault['kind']): () => void {
    const fault: Fault = { kind, recoveredAt: Infinity }
    this.#faults.push(fault)
    return () => {
      fault.recoveredAt = this.#mesh.now + RECOVERY_MS
    }
  }

  runStarted(job: Job, handler: Handler): Run {
    const details = { ...describe(job), worker: handler.process.node, at: this.#mesh.now }
    const must = (holds: boolean, invariant: string): void => this.#sim.must(holds, invariant, details)
    must(handler.running < handler.concurrency, 'a handler never exceeds its concurrency')
    must(this.#mayRun(job, handler), 'a job runs again only after a fault')
    if (!this.#metFault(job)) {
      // After a fault the worker may know no other instance. It then runs its queued jobs rather than fail them.
      must(!handler.draining, 'a draining worker starts no job')
      must(this.#mesh.now <= (job.cancelledAt ?? Infinity) + CANCEL_GRACE_MS, 'a cancelled job does not start')
      must(this.#isNextOfKey(job), 'jobs with one key run in order, one at a time')
    }
    const run: Run = { handler, finished: false }
    job.runs.push(run)
    handler.running++
    return run
  }

  runFinished(run: Run): void {
    const { handler } = run
    run.finished = true
    if (handler.running === handler.concurrency) handler.freeSince = this.#mesh.now
    handler.running--
  }

  /** A drain need not wait for a run whose sender has cancelled it or was lost. */
  drained(process: Process): void {
    for (const job of this.jobs) {
      if (job.cancelledAt !== undefined || job.sender.crashed || this.#metFault(job, 'partition')) continue
      const cutShort = job.runs.some((run) => run.handler.process === process && !run.finished)
      this.#sim.must(!cutShort, 'a drain waits for running jobs', describe(job))
    }
  }

  succeeded(job: Job): void {
    job.outcome = 'succeeded'
    this.#sim.must(hasFinished(job), 'an acknowledged job has finished', describe(job))
  }

  failed(job: Job, error: unknown): void {
    job.outcome = 'failed'
    const excused = job.cancelledAt !== undefined || this.#metFault(job)
    this.#sim.must(excused, 'a job fails only after a fault', { ...describe(job), error: String(error) })
  }

  checkIdleWorkers(): void {
    const cutoff = this.#mesh.now - IDLE_GRACE_MS
    if (this.recoveredAt > cutoff) return
    for (const handler of this.handlers) {
      const { process, concurrency, running, freeSince, draining } = handler
      if (process.crashed || draining || running === concurrency || freeSince > cutoff) continue
      const waiting = this.jobs.find(
        (job) => job.submittedAt <= cutoff && isWaiting(job) && this.#couldTake(handler, job)
      )
      if (waiting === undefined) continue
      const details = { ...describe(waiting), worker: process.node, freeSince, at: this.#mesh.now }
      this.#sim.must(false, 'no worker is idle while a job waits', details)
    }
  }

  /** The jobs that still lack an outcome, a finished run or a dead letter. */
  outstanding(deadLetters: ReadonlySet<number>): Job[] {
    return this.jobs.filter((job) => {
      if (job.outcome === undefined && !job.sender.crashed) return true
      // An error tells the caller that the job may not have run. Only a stored job is owed beyond that.
      return job.stored && job.cancelledAt === undefined && !hasFinished(job) && !deadLetters.has(job.number)
    })
  }

  #couldTake({ takes, process }: Handler, job: Job): boolean {
    if ((job.kind === 'request') !== (takes === 'requests')) return false
    // A keyed job belongs to the worker that its key hashes to.
    if (job.kind === 'keyed') return false
    // After a fault the sender cannot rule out that its worker has a copy, so the job stays pinned.
    if (job.kind === 'exactly-once') return !this.#metFault(job)
    if (job.kind !== 'causal') return true
    // A worker must see one sender's causally ordered jobs in the order of sending.
    const later = this.jobs
      .slice(job.number + 1)
      .filter(({ kind, sender }) => kind === 'causal' && sender === job.sender)
    return !later.some(({ runs }) => runs.some((run) => run.handler.process.node === process.node))
  }

  #mayRun(job: Job, handler: Handler): boolean {
    const previous = job.runs.at(-1)?.handler.process
    if (previous === undefined) return true
    if (job.kind === 'request') return false
    if (job.kind === 'exactly-once') return previous.crashed && previous.node === handler.process.node
    return previous.crashed || job.sender.crashed || this.#metFault(job, 'partition')
  }

  #isNextOfKey(job: Job): boolean {
    if (job.key === undefined) return true
    return this.jobs
      .slice(0, job.number)
      .filter((other) => other.sender === job.sender && other.key === job.key)
      .every((other) => hasFinished(other) || other.outcome === 'failed' || other.cancelledAt !== undefined)
  }

  #metFault(job: Job, kind?: Fault['kind']): boolean {
    return this.#faults.some((fault) => fault.recoveredAt > job.submittedAt && fault.kind === (kind ?? fault.kind))
  }
}

export function describe(job: Job): Record<string, unknown> {
  const { number, kind, sender, submittedAt, runs } = job
  return { job: number, kind, sender: sender.node, submittedAt, ranOn: runs.map((run) => run.handler.process.node) }
}

function hasFinished(job: Job): boolean {
  return job.runs.some((run) => run.finished)
}

function isWaiting(job: Job): boolean {
  if (job.runs.length > 0 || job.outcome !== undefined || job.cancelledAt !== undefined) return false
  return !job.sender.crashed || job.stored === true
}
