/** Submits, reads, watches, cancels and retries jobs through the public API, and records what it is told. */

import { inspect, isDeepStrictEqual } from 'node:util'
import type { Agent, JobRecord, Jobs, MeshError, Node } from '../../../../src/index.ts'
import type { Environment, Observation } from './history.ts'
import { AGENT, dataOf, type JobPlan, type JobResult, paddingOf, planJob, sendOptionsOf } from './plan.ts'

/** The errors that faults explain. */
const UNAVAILABLE = ['ERR_NO_QUORUM', 'ERR_NO_CONSENSUS', 'ERR_TIMEOUT', 'ERR_OVERLOADED', 'ERR_STOPPED']
const FINAL_STATES = ['succeeded', 'failed', 'cancelled']
/** Random calls go to one of this many latest jobs, which are the likeliest to be unfinished. */
const RECENT_JOBS = 6
/** More open calls would only make an outage expensive to simulate. */
const MAX_CHANGING = 8
/** How many jobs are read at once, and how long that may take on a busy machine. */
const BATCH = 16
const BATCH_TIMEOUT_MS = 30_000

export interface Load {
  /** Decides the jobs' plans. */
  readonly seed: number
  /** The number of the first new job. */
  readonly first: number
  readonly maxBytes: number
  /** The mean time between two new jobs, in ms. */
  readonly interval: number
}

export class Client {
  readonly #jobs: Jobs
  readonly #agent: Agent
  readonly #environment: Environment
  readonly #timeout: number
  #calls = 0
  #changing = 0
  #load: Load | undefined

  private constructor(jobs: Jobs, agent: Agent, environment: Environment, timeout: number) {
    this.#jobs = jobs
    this.#agent = agent
    this.#environment = environment
    this.#timeout = timeout
  }

  /** `timeout` applies to each call that does not wait for a job to finish. */
  static async start(node: Node, environment: Environment, timeout: number): Promise<Client> {
    return new Client(node.jobs, await node.agent('front'), environment, timeout)
  }

  /** Makes random calls until `stopLoad`. They come in bursts, so that commands hold several jobs. */
  async startLoad(load: Load): Promise<void> {
    const { chance, sleep } = this.#environment
    this.#load = load
    for (let number = load.first; this.#load === load; ) {
      if (this.#changing < MAX_CHANGING) void this.#act(number++, (other) => planJob(load.seed, other, load.maxBytes))
      if (chance.happens(0.5)) await sleep(chance.between(0, 4 * load.interval))
    }
  }

  /** Resolves once the open calls that could change a job have ended. */
  async stopLoad(): Promise<void> {
    this.#load = undefined
    while (this.#changing > 0) await this.#environment.sleep(10)
  }

  /** Reads the jobs, and resolves with those that are not known to be finished. */
  async unfinished(plans: readonly JobPlan[]): Promise<JobPlan[]> {
    const seen = await inBatches(plans, (plan) => this.#read(plan, BATCH_TIMEOUT_MS))
    return plans.filter((_, i) => !isFinal(seen[i]))
  }

  /** Reads all the progress of the jobs that exist. */
  async watchAll(plans: readonly JobPlan[]): Promise<void> {
    const withProgress = plans.filter(({ steps }) => steps > 0)
    await inBatches(withProgress, (plan) => this.#watch(plan, false))
  }

  /** Submits a new job, and perhaps makes another call about an earlier one. Never rejects. */
  async #act(number: number, planOf: (number: number) => JobPlan): Promise<void> {
    const { chance } = this.#environment
    const plan = planOf(number)
    const recent = planOf(Math.max(0, number - 1 - chance.below(RECENT_JOBS)))
    const calls = [
      () => this.submit(recent),
      () => this.#read(planOf(chance.below(number))),
      () => this.#cancel(recent),
      () => this.#retry(recent)
    ]
    if (chance.happens(0.6)) void chance.pick(calls)()
    if (!(await this.submit(plan))) return
    if (plan.steps > 0) void this.#watch(plan, true)
    else if (chance.happens(0.3)) void this.#awaitResult(plan)
  }

  /** Resolves with whether the job is known to be accepted. */
  async submit(plan: JobPlan): Promise<boolean> {
    const { record } = this.#environment
    record(plan.id, { kind: 'submitting', plan })
    const options = { ...sendOptionsOf(plan), timeout: this.#timeout }
    const receipt = await this.#change(plan, this.#agent.send(AGENT, dataOf(plan), options))
    if (receipt === undefined) return false
    record(plan.id, { kind: 'accepted', status: receipt.status })
    return true
  }

  /** Resolves with undefined if the group did not answer. */
  #read(plan: JobPlan, timeout = this.#timeout): Promise<Observation | undefined> {
    const read = async (): Promise<Observation> => {
      const call = this.#beginRead(plan)
      const seen = observe(plan, await this.#jobs.get(AGENT, plan.id, { data: true, timeout }), true)
      this.#environment.record(plan.id, { kind: 'read', call, ...seen })
      return seen
    }
    return this.#attempt(plan, read())
  }

  /** Reads a job's progress to its end. With `interrupted`, it often leaves the loop and resumes with `after`. */
  async #watch(plan: JobPlan, interrupted: boolean): Promise<void> {
    const { chance, record, sleep } = this.#environment
    const call = this.#beginRead(plan)
    let after = 0
    const resume = async (): Promise<boolean> => {
      for await (const update of this.#jobs.watch(AGENT, plan.id, { after })) {
        after = update.sequence
        if (update.kind === 'progress') {
          record(plan.id, { kind: 'progress', call, sequence: after, ...update.progress })
          if (interrupted && chance.happens(0.4)) return false
        } else if (FINAL_STATES.includes(update.state)) {
          record(plan.id, { kind: 'watched', call, sequence: after, ...observe(plan, update.job, false) })
          return true
        }
      }
      throw new Error('The updates ended before the final state.')
    }
    const unknown = (error: MeshError): boolean => {
      if (error.code !== 'ERR_NO_JOB') throw error
      record(plan.id, { kind: 'read', call, state: 'unknown', intact: true })
      return true
    }
    while (!(await this.#attempt(plan, resume().catch(unknown)))) await sleep(chance.between(10, 300))
  }

  async #awaitResult(plan: JobPlan): Promise<void> {
    const call = this.#beginRead(plan)
    try {
      const result = await this.#jobs.result<JobResult | undefined>(AGENT, plan.id)
      const seen = { state: 'succeeded', run: result?.run, intact: isIntact(plan, result) } as const
      this.#environment.record(plan.id, { kind: 'read', call, ...seen })
    } catch (error) {
      // Other errors are the job's own, which `read` records.
      if ((error as MeshError).code !== 'ERR_NO_JOB') return
      this.#environment.record(plan.id, { kind: 'read', call, state: 'unknown', intact: true })
    }
  }

  async #cancel(plan: JobPlan): Promise<void> {
    this.#environment.record(plan.id, { kind: 'cancelling' })
    const cancelled = await this.#change(plan, this.#jobs.cancel(AGENT, plan.id, { timeout: this.#timeout }))
    if (cancelled) this.#environment.record(plan.id, { kind: 'cancelled' })
  }

  async #retry(plan: JobPlan): Promise<void> {
    this.#environment.record(plan.id, { kind: 'retrying' })
    await this.#change(plan, this.#jobs.retry(AGENT, plan.id, { timeout: this.#timeout }))
  }

  #beginRead({ id }: JobPlan): string {
    const call = `${this.#environment.name}/${++this.#calls}`
    this.#environment.record(id, { kind: 'reading', call })
    return call
  }

  #change<T>(plan: JobPlan, call: Promise<T>): Promise<T | undefined> {
    this.#changing++
    return this.#attempt(plan, call).finally(() => this.#changing--)
  }

  async #attempt<T>({ id }: JobPlan, call: Promise<T>): Promise<T | undefined> {
    try {
      return await call
    } catch (error) {
      if (!UNAVAILABLE.includes((error as MeshError).code)) {
        this.#environment.record(id, { kind: 'error', error: inspect(error) })
      }
      return undefined
    }
  }
}

async function inBatches<T>(plans: readonly JobPlan[], call: (plan: JobPlan) => Promise<T>): Promise<T[]> {
  const results: T[] = []
  for (let i = 0; i < plans.length; i += BATCH)
    results.push(...(await Promise.all(plans.slice(i, i + BATCH).map(call))))
  return results
}

function isFinal(seen: Observation | undefined): boolean {
  return seen !== undefined && (seen.state === 'unknown' || FINAL_STATES.includes(seen.state))
}

function observe(plan: JobPlan, job: JobRecord | undefined, withData: boolean): Observation {
  if (job === undefined) return { state: 'unknown', intact: true }
  const isSameJob = job.id === plan.id && job.type === plan.kind && job.key === plan.key
  const intact = isSameJob && isIntact(plan, job.result) && (!withData || isDeepStrictEqual(job.data, dataOf(plan)))
  return { state: job.state, run: job.result?.run, code: job.error?.code, attempts: job.attempts, intact }
}

function isIntact(plan: JobPlan, result: JobResult | undefined): boolean {
  return result === undefined || result.padding === paddingOf(plan, 'result')
}
