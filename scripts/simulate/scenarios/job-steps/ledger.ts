/**
 * Records what the handlers do, like the service that bills their calls, and checks the guarantees of steps. Only a
 * step in flight on a lost worker or in a cancelled job may repeat, with the same idempotency key. A resolved step
 * keeps its value, a child is submitted once, no job starts during a pause, and a deployment charges no retry.
 */

import { isDeepStrictEqual } from 'node:util'
import type { JobRecord } from '../../../../src/index.ts'
import { Violation } from '../../violation.ts'
import type { JobPlan } from './plan.ts'

/** A job that was on its way to a worker may start this long after its cancellation. */
const IN_TRANSIT_MS = 1_000

export interface Process {
  readonly name: string
  /** It has been killed, paused or cut off. */
  isFaulty: boolean
}

/** One call of a handler. */
export interface Run {
  readonly job: string
  readonly attempt: number
  readonly process: Process
  readonly at: number
}

/** One call of a step's function. Its `value` differs from that of every other call. */
export interface Call {
  readonly run: Run
  readonly value: string
  readonly isFirst: boolean
  /** It has thrown or postponed, or is an outer step that has not returned. */
  mayRepeat: boolean
}

export class Ledger {
  /**
   * The jobs that have run, by id. `failures` counts the errors that their handlers have thrown of their own accord. A
   * child's error counts for all retries.
   */
  readonly jobs = new Map<string, { plan: JobPlan; failures: number; runs: Run[] }>()
  /** Set from the end of `pause()` to the start of `resume()`. */
  pause: { type: string | undefined } | undefined
  violation: Violation | undefined
  readonly #now: () => number
  readonly #calls = new Map<string, Call[]>()
  /** By path: the first value that a handler has got, and the job's id or the step's key. */
  readonly #resolved = new Map<string, { value: unknown; at: number; attempt: number }>()
  readonly #identities = new Map<string, string>()
  readonly #paths = new Map<string, string>()
  /** By path, when the last `cancel()` of a job ended. */
  readonly #cancelled = new Map<string, number>()

  constructor(now: () => number) {
    this.#now = now
  }

  /** Does not throw, because a handler's error would only cause a retry. */
  must(holds: boolean, invariant: string, details: Record<string, unknown>): void {
    if (!holds) this.violation ??= new Violation(invariant, { ...details, at: this.#now() })
  }

  started(id: string, plan: JobPlan, attempt: number, process: Process): Run {
    const run = { job: plan.path, attempt, process, at: this.#now() }
    const isPaused = this.pause !== undefined && (this.pause.type ?? plan.type) === plan.type
    this.must(!isPaused || process.isFaulty, 'no job starts during a pause', { run })
    this.#identify(plan.path, id, 'a child is submitted once')
    if (!this.jobs.has(id)) this.jobs.set(id, { plan, failures: 0, runs: [] })
    this.jobs.get(id)!.runs.push(run)
    return run
  }

  called(run: Run, path: string, key: string): Call {
    const calls = this.#calls.get(path) ?? []
    const call = { run, value: `${path} call ${calls.length + 1}`, isFirst: calls.length === 0, mayRepeat: false }
    this.#calls.set(path, [...calls, call])
    this.#identify(path, key, 'a step keeps its idempotency key, and shares it with no other')
    const resolved = this.#resolved.get(path) ?? run
    // An attempt that was on its way to a lost worker starts when that worker returns, possibly after its successor.
    const isEarlier = run.at <= resolved.at || (run.process.isFaulty && run.attempt < resolved.attempt)
    this.must(isEarlier, 'a later attempt does not call a step that has resolved', { path, run })
    return call
  }

  resolved({ attempt }: Run, path: string, value: unknown): void {
    const first = this.#resolved.get(path) ?? { value, at: this.#now(), attempt }
    this.#resolved.set(path, first)
    const holds = String(value).startsWith(`${path} `) && isDeepStrictEqual(value, first.value)
    this.must(holds, 'every attempt gets the same value from a step or child', { path, value, first })
  }

  cancelled(path: string): void {
    this.#cancelled.set(path, this.#now())
  }

  #identify(path: string, identity: string, invariant: string): void {
    const known = { identity: this.#identities.get(path) ?? identity, path: this.#paths.get(identity) ?? path }
    this.must(known.identity === identity && known.path === path, invariant, { path, identity, known })
    this.#identities.set(path, identity)
    this.#paths.set(identity, path)
  }

  /** Only a job's own errors use up its retries, and only lost workers count as its crashes. */
  checkFailure({ id, error }: JobRecord): void {
    const { plan, failures = 0, runs = [] } = this.jobs.get(id) ?? {}
    const isPoison = error?.code === 'ERR_POISON' && runs.some(({ process }) => process.isFaulty)
    this.must(isPoison || failures > (plan?.maxRetries ?? 0), 'a deployment charges no retry', { id, error, failures })
  }

  /** Call when every job has succeeded. */
  checkCalls(): void {
    for (const [path, calls] of this.#calls) {
      const stored = this.#resolved.get(path)?.value
      const wasted = calls.filter(({ value, mayRepeat, run }) => !mayRepeat && value !== stored && !this.#isLost(run))
      this.must(wasted.length === 0, 'only a step in flight on a lost worker or in a cancelled job repeats', { calls })
    }
  }

  #isLost({ job, process, at }: Run): boolean {
    const isCancelled = ([path, end]: [string, number]): boolean =>
      `${job}.`.startsWith(`${path}.`) && at <= end + IN_TRANSIT_MS
    return process.isFaulty || this.#cancelled.entries().some(isCancelled)
  }
}
