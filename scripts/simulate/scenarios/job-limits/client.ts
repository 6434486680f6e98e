/**
 * Sends the jobs, and checks what needs a calm mesh. Every job finishes, so waiting parents and sleepers cause no
 * deadlock and no tenant starves. No place leaks: `limits()` then shows no use, and new jobs reach the full concurrency.
 * A new tenant overtakes a backlog. `'replace'` cancels no started job, and the last send of a key always runs.
 */

import type { JobRecord, SendOptions } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Checker, RETRANSMISSION_MS } from './checker.ts'
import type { Cluster } from './cluster.ts'
import {
  AGENT,
  type JobPlan,
  type Limit,
  plainJob,
  planBatch,
  planLimits,
  planLongJobs,
  TENANTS,
  type Tenant
} from './plan.ts'

/** A call outlasts every fault, so its outcome is known. */
const PATIENT = { timeout: 100_000 }
const RETRIES = { retryDelay: 50, maxRetryDelay: 400 }
const BACKLOG = 18
/** Long enough for the leader to fill every place before the first job ends. */
const FRESH_JOB_MS = 120

export class Client {
  sent = 0
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #limits: Limit[]
  readonly #checker: Checker
  /** The jobs that nothing replaces. */
  readonly #roots: JobPlan[] = []
  /** Each resolves when its jobs have finished. */
  readonly #pending: Promise<unknown>[] = []

  constructor(sim: SimulationRun, cluster: Cluster) {
    this.#sim = sim
    this.#cluster = cluster
    this.#limits = planLimits(sim.chance)
    this.#checker = new Checker(sim, cluster.history, this.#limits)
  }

  async declareLimits(): Promise<void> {
    const { jobs } = this.#cluster.client
    this.#cluster.note(JSON.stringify(this.#limits))
    await Promise.all(this.#limits.map(({ selector, options }) => jobs.limit(selector, { ...options, ...PATIENT })))
  }

  /** Sends the work that the next fault disturbs. */
  sendBatch(name: string): void {
    const { chance } = this.#sim
    for (const job of planBatch(chance, name)) this.#inBackground(this.#complete(job))
    if (chance.happens(0.4)) this.#inBackground(this.#edit(`${name}-edit`, false))
  }

  sendLongJobs(name: string, ms: number): void {
    for (const job of planLongJobs(name, ms)) this.#inBackground(this.#complete(job))
  }

  /** Call after the last repair. */
  async finish(): Promise<void> {
    await this.#finished()
    await this.#checkUnused()
    await this.#checkFreshJobs()
    const records = await this.#cluster.run(this.#records())
    this.#checker.check(records, this.#roots)
  }

  async #checkUnused(): Promise<void> {
    const limits = await this.#cluster.run(this.#cluster.client.jobs.limits(PATIENT))
    const isUnused = limits.every(({ running, waiting }) => running + waiting === 0)
    this.#sim.must(limits.length === this.#limits.length, 'the voters keep the limits', { limits })
    this.#sim.must(isUnused, 'limits() shows nothing running or waiting once all jobs have finished', { limits })
  }

  async #checkFreshJobs(): Promise<void> {
    const sim = this.#sim
    const cluster = this.#cluster
    const { history } = cluster
    const concurrency = (tenant: string | undefined): number | undefined =>
      this.#limits.find(({ selector }) => selector.tenant === tenant && !selector.type && !selector.resource)?.options
        .concurrency
    const places = concurrency(undefined)!
    const mustReach = (since: number, tenants: readonly Tenant[], expected: number): void => {
      const peak = this.#checker.peak(since, tenants)
      sim.must(peak >= expected, 'new jobs reach the full concurrency', { since, tenants, peak, expected })
    }
    const send = (name: string, tenants: readonly Tenant[], count: number): Promise<unknown> => {
      const jobs = Array.from({ length: count }, (_, i) =>
        plainJob(`${name}-${i}`, tenants[i % tenants.length], FRESH_JOB_MS)
      )
      this.#roots.push(...jobs)
      const accepted = Promise.all(jobs.map((job) => this.#send(job)))
      this.#inBackground(accepted.then(() => Promise.all(jobs.map(({ path }) => this.#outcome(path)))))
      return cluster.run(accepted)
    }
    await cluster.run(cluster.announced)
    // A dropped run may still be busy, without a place.
    await cluster.until('every handler returns', async () => history.work.every(({ to }) => to <= cluster.now))
    await cluster.wait(Math.max(0, history.faults.at(-1)!.to + RETRANSMISSION_MS - cluster.now))
    const since = cluster.now
    const tenant = sim.chance.pick(TENANTS)
    const share = Math.min(places, concurrency(tenant) ?? concurrency('*')!)
    await send('alone', [tenant], share)
    await this.#finished()
    mustReach(since, [tenant], share)

    // The jobs without a tenant have no limit of their own, so only the fair queue makes them give way.
    const backlog = [undefined, TENANTS[1]]
    await send('backlog', backlog, BACKLOG)
    await cluster.wait(sim.chance.between(0, FRESH_JOB_MS))
    await send('newcomer', ['newcomer'], 1)
    const acceptedAt = cluster.now
    await cluster.until('a new tenant gets a place', async () => history.runs.some(isNewcomer))
    const before = history.runs.slice(0, history.runs.findIndex(isNewcomer)).filter(({ at }) => at > acceptedAt)
    // These are the jobs on their way to a worker, and one turn of each other tenant.
    const isFair = before.length <= places + backlog.length
    sim.must(isFair, 'a new tenant overtakes a backlog', { acceptedAt, before: before.map(({ job }) => job.path) })
    this.#inBackground(this.#edit('edit', true))
    await this.#finished()
    mustReach(since, [...backlog, 'newcomer', 'editor'], places)
  }

  /** Sends several jobs with one key. The gaps are such that a send meets a delayed, dispatched or running job. */
  async #edit(key: string, isCalm: boolean): Promise<void> {
    const { chance } = this.#sim
    const { history, world } = this.#cluster
    const timing = chance.pick([{}, {}, { delay: 30 }, { delay: 60, maxDelay: 100 }])
    const jobs = Array.from({ length: 4 }, (_, i) => plainJob(`${key}-${i}`, 'editor', 60))
    for (const job of jobs) {
      await this.#send(job, { key, onKey: 'replace', ...timing })
      await world.sleep(chance.below(chance.pick([10, 60, isCalm ? 150 : 600])))
    }
    for (const job of jobs) {
      const { id, state } = await this.#outcome(job.path)
      const hasRun = history.runs.some((run) => run.root === id)
      if (job === jobs.at(-1)) this.#sim.must(hasRun && state === 'succeeded', 'the last send runs', { id, state })
      else if (state !== 'succeeded')
        this.#sim.must(state === 'cancelled' && !(isCalm && hasRun), "'replace' cancels no started job", { id, state })
    }
  }

  async #complete(job: JobPlan): Promise<void> {
    this.#roots.push(job)
    await this.#send(job)
    await this.#outcome(job.path)
  }

  async #send(job: JobPlan, more: SendOptions = {}): Promise<void> {
    const { path: id, type, tenant, budget } = job
    const terms = { id, type, tenant, budget: budget === undefined ? undefined : { cents: budget } }
    const options = { ...terms, ...RETRIES, ...PATIENT, ...more, durable: 'replicated', to: 'one' } as const
    this.sent++
    await this.#cluster.client.front.send(AGENT, { job, root: id }, options)
    this.#cluster.note(`${id} is accepted`)
  }

  async #outcome(id: string): Promise<Pick<JobRecord, 'id' | 'state'>> {
    const { jobs } = this.#cluster.client
    const state = await jobs.result(AGENT, id).then(
      () => 'succeeded' as const,
      async () => (await jobs.get(AGENT, id, PATIENT))!.state
    )
    return { id, state }
  }

  #inBackground(work: Promise<unknown>): void {
    // `#finished` reports the error.
    work.catch(() => {})
    this.#pending.push(work)
  }

  async #finished(): Promise<void> {
    try {
      await this.#cluster.run(Promise.all(this.#pending.splice(0)))
    } catch (error) {
      const records = await this.#cluster.run(this.#records())
      const unfinished = records.filter(({ finishedAt }) => finishedAt === undefined)
      const jobs = unfinished.map(({ id, state, limitedBy, waitingFor }) => ({ id, state, limitedBy, waitingFor }))
      this.#sim.must(jobs.length === 0, 'every job finishes', { jobs, error })
      throw error
    }
  }

  #records(): Promise<JobRecord[]> {
    return Array.fromAsync(this.#cluster.client.jobs.list({ ...PATIENT, agent: AGENT }))
  }
}

function isNewcomer({ job }: { job: JobPlan }): boolean {
  return job.tenant === 'newcomer'
}
