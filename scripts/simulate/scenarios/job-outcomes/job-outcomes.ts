import type { Agent, MeshError, Pipeline } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { Checker } from './checker.ts'
import { createCluster, VOTER } from './cluster.ts'
import {
  isReplicated,
  type Job,
  type JobPlan,
  MAX_RETRIES,
  PATHS,
  type Path,
  type Pool,
  runsThat,
  type Step
} from './model.ts'
import { AGENT, STAGE_AGENT, TYPE, Workers } from './workers.ts'

const EPISODES = ['outage', 'commits', 'blocks'] as const
type Episode = (typeof EPISODES)[number]

const CHECK_INTERVAL_MS = 250
const SETTLE_TIMEOUT_MS = 400_000
const MAX_OUTAGE_MS = 15_000
/** A backlog needs a retry for each probe: one a second, and the faster ones at the start. */
const MIN_BACKLOG = 16
/** How long a pool may take to be back at full speed. */
const RECOVERY_MS = 5_000
const MAX_BACKLOG_JOB_MS = 100

/**
 * Jobs with default options meet outages of every handler, handlers that end badly after `ctx.commit()`, and blocked
 * event loops. `checker.ts` compares each outcome with what the handlers did.
 */
export const jobOutcomes: Scenario = {
  name: 'job-outcomes',
  async play(sim) {
    const { chance } = sim
    const mesh = await createCluster(sim, chance.pick([1, 2, 2, 3]))
    const pool: Pool = {
      kind: chance.pick(['receive', 'handle']),
      coordinated: chance.happens(0.5),
      concurrency: chance.pick([1, 2, 8])
    }
    const episodes = chance.shuffled(EPISODES).slice(0, chance.pick([1, 1, 2]))
    const backlogs = episodes.includes('outage') ? chance.shuffled(PATHS).slice(0, chance.pick([1, 2])) : []
    await new Workload(sim, mesh, pool, episodes, backlogs).run()
  }
}

class Workload {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #episodes: readonly Episode[]
  /** The paths that have a backlog in the outage. */
  readonly #backlogs: readonly Path[]
  readonly #jobs = new Map<string, Job>()
  readonly #workers: Workers
  readonly #checker: Checker
  readonly #errors: unknown[] = []
  #front!: Agent
  #pipeline: Pipeline | undefined

  constructor(sim: SimulationRun, mesh: Mesh, pool: Pool, episodes: readonly Episode[], backlogs: readonly Path[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#episodes = episodes
    this.#backlogs = backlogs
    this.#workers = new Workers(sim, mesh, this.#jobs, pool, backlogs)
    this.#checker = new Checker(sim, `${episodes.join(', ')} on ${mesh.nodes.length - 1} of ${JSON.stringify(pool)}`)
  }

  async run(): Promise<void> {
    await this.#mesh.run(this.#startSubmitter())
    for (let node = VOTER + 1; node < this.#mesh.nodes.length; node++) this.#workers.start(node)
    await this.#settle()
    await this.#advance(1_000)
    for (const episode of this.#episodes) {
      this.#sim.note(this.#mesh, `episode: ${episode}`)
      if (episode === 'outage') await this.#outage()
      else await this.#misbehave(episode)
      await this.#settle()
    }
    const stored = await this.#mesh.run(this.#workers.committedRuns())
    for (const job of this.#jobs.values()) this.#checker.checkCommits(job, stored)
  }

  async #startSubmitter(): Promise<void> {
    const node = this.#mesh.nodes[VOTER]!
    this.#front = await node.agent('front')
    await node.jobs.counts()
    if (!this.#backlogs.includes('pipeline')) return
    // A stage has no retries by default, and one failed item would fail all the others.
    const stage = { name: TYPE, agent: STAGE_AGENT, retries: MAX_RETRIES, onError: 'dead-letter' } as const
    // Only the items in flight can be probes, so the stage must take the whole backlog.
    this.#pipeline = await node.pipeline('backlog', { stages: [{ ...stage, concurrency: 256 }] })
  }

  /** Every handler throws for a while. The pool may be new, or in the middle of its backlog. */
  async #outage(): Promise<void> {
    const { chance } = this.#sim
    const submit = (count: number): Job[] =>
      this.#backlogs.flatMap((path) =>
        Array.from({ length: count }, () => {
          const steps = [{ commits: path === 'exactly-once', ending: 'return' } as const]
          const duration = chance.between(0, MAX_BACKLOG_JOB_MS)
          return this.#submit({ path, duration, steps, commitsResult: false, isBacklog: true })
        })
      )
    const jobs = submit(chance.pick([0, 6]))
    await this.#advance(chance.between(0, 500))
    this.#sim.faults++
    // A call to a provider that is down may fail at once, or only after a timeout.
    this.#workers.outage = { delay: chance.pick([0, 0, 300, 1_000]) }
    jobs.push(...submit(MIN_BACKLOG + chance.below(MIN_BACKLOG)))
    await this.#advance(chance.between(2_000, MAX_OUTAGE_MS))
    this.#workers.outage = undefined
    this.#sim.note(this.#mesh, 'the outage ends')
    // One slot needs this long for the backlog, with a round trip and a commit for each job.
    const deadline = this.#mesh.now + RECOVERY_MS + jobs.length * 2 * MAX_BACKLOG_JOB_MS
    for (const job of jobs) {
      while (job.outcome === undefined) {
        this.#checker.must(this.#mesh.now < deadline, 'a backlog is done soon after an outage', job)
        await this.#advance(CHECK_INTERVAL_MS)
      }
    }
  }

  /** Submits replicated jobs, of which a few stop, kill or block their workers. */
  async #misbehave(episode: 'commits' | 'blocks'): Promise<void> {
    const { chance } = this.#sim
    const harmful = Array.from({ length: chance.pick([1, 2]) }, () =>
      episode === 'commits' ? this.#fatalSteps() : this.#blockingSteps()
    )
    const harmless = Array.from({ length: chance.pick([2, 6]) }, () => this.#throwingSteps())
    for (const steps of chance.shuffled([...harmful, ...harmless])) {
      const path = chance.pick(['at-least-once', 'exactly-once'] as const)
      const duration = chance.pick([0, 20, 300, 1_500])
      this.#submit({ path, duration, steps, commitsResult: chance.happens(0.5), isBacklog: false })
      await this.#advance(chance.pick([0, 0, 400]))
    }
  }

  #throwingSteps(): Step[] {
    const { chance } = this.#sim
    const throws = Array.from({ length: chance.pick([0, 1, 1, MAX_RETRIES + 1]) }, (): Step => {
      return { commits: chance.happens(0.7), ending: 'throw' }
    })
    return [...throws, { commits: true, ending: 'return' }]
  }

  #fatalSteps(): Step[] {
    const { chance } = this.#sim
    return [{ commits: chance.happens(0.85), ending: chance.pick(['stop', 'die']) }, ...this.#throwingSteps()]
  }

  /** The job blocks its worker once, or in every run. */
  #blockingSteps(): Step[] {
    const { chance } = this.#sim
    const commits = chance.happens(0.6)
    const step: Step = chance.happens(0.5)
      ? { commits, ending: 'block' }
      : { commits, blocksFirst: true, ending: chance.pick(['return', 'throw']) }
    return chance.happens(0.4) ? [step] : [step, ...this.#throwingSteps()]
  }

  #submit(plan: JobPlan): Job {
    const job: Job = { id: `job-${this.#jobs.size}`, ...plan, runs: [] }
    this.#jobs.set(job.id, job)
    const call = isReplicated(job) ? this.#runReplicated(job) : this.#send(job)
    this.#sim.watch(this.#mesh, `${job.id} (${job.path})`, call)
    call.catch((error: unknown) => this.#errors.push(error))
    return job
  }

  async #runReplicated(job: Job): Promise<void> {
    const { id } = job
    const { jobs } = this.#mesh.nodes[VOTER]!
    const delivery = job.path === 'exactly-once' ? job.path : 'at-least-once'
    await this.#front.send(AGENT, id, { durable: 'replicated', id, type: TYPE, delivery })
    await jobs.result(AGENT, id).catch(() => {})
    const record = (job.record = (await jobs.get(AGENT, id))!)
    this.#ended(job, record.state === 'failed' ? record.error!.code : record.state)
  }

  /** The publisher of a queue group is not told of a success. */
  async #send(job: Job): Promise<void> {
    const { id, path } = job
    const front = this.#front
    try {
      if (path === 'queue') return void (await front.publish(path, id, { delivery: 'at-least-once' }))
      if (path === 'replicated-queue') return void (await front.publish(path, id, { durable: 'replicated' }))
      const options = { type: 'message', to: 'one', durable: true } as const
      await (path === 'pipeline' ? this.#pipeline!.send(id) : (await front.send(STAGE_AGENT, id, options)).settled)
    } catch (error) {
      const { code, cause } = error as MeshError
      return this.#ended(job, code === 'ERR_PIPELINE' ? ((cause as MeshError).code ?? code) : code)
    }
    this.#ended(job, 'succeeded')
  }

  #ended(job: Job, outcome: string): void {
    job.outcome = outcome
    this.#checker.checkOutcome(job)
  }

  /** Waits until every job has ended and every worker is idle. */
  async #settle(): Promise<void> {
    const deadline = this.#mesh.now + SETTLE_TIMEOUT_MS
    for (;;) {
      const open = this.#jobs.values().find(({ outcome }) => outcome === undefined)
      if (open === undefined && this.#workers.areIdle) return
      if (open !== undefined) this.#checker.must(this.#mesh.now < deadline, 'every job ends', open)
      this.#sim.must(this.#mesh.now < deadline, 'every worker comes back, and every run ends')
      await this.#advance(CHECK_INTERVAL_MS)
    }
  }

  async #advance(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= CHECK_INTERVAL_MS) {
      await this.#mesh.advance(Math.min(left, CHECK_INTERVAL_MS))
      for (const error of [...this.#errors, ...this.#workers.errors]) throw error
      await this.#workers.restartDue()
      for (const job of this.#jobs.values()) {
        this.#checker.checkRuns(job)
        if (job.outcome !== undefined || !job.path.endsWith('queue')) continue
        if (runsThat(job, 'returned').length > 0) this.#ended(job, 'succeeded')
        else if (runsThat(job, 'threw').length > MAX_RETRIES) this.#ended(job, 'ERR_POISON')
      }
    }
  }
}
