/**
 * Checks that jobs with default options outlast an outage of their provider, beside a broken worker, deployments and
 * changes of leader. No job may fail. `checker.ts` lists the other guarantees.
 */

import type { SimulationRun } from '../../simulation-run.ts'
import { VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import type { Scenario } from '../types.ts'
import { Checker, RESUME_MS } from './checker.ts'
import { Cluster } from './cluster.ts'
import { drawPlan, type Plan } from './plan.ts'

const PROVING_JOBS = 6
/** Allows for a last `Retry-After`, and for the work of the whole backlog. */
const FINISH_MS = RESUME_MS + 300_000
const POLL_MS = 1_000

class Nemesis extends VoterNemesis {
  submitted = 0
  readonly #sim: SimulationRun
  readonly #plan: Plan
  readonly #cluster: Cluster
  readonly #checker: Checker
  readonly #failed: { id: string; error: unknown }[] = []
  #succeeded = 0

  constructor(sim: SimulationRun, plan: Plan, cluster: Cluster) {
    super(cluster, [])
    this.#sim = sim
    this.#plan = plan
    this.#cluster = cluster
    this.#checker = new Checker(sim, plan, cluster.provider)
    this.voters = cluster.voters
  }

  async run(): Promise<void> {
    const [cluster, plan] = [this.#cluster, this.#plan]
    const { provider } = cluster
    cluster.note(JSON.stringify(plan))
    await cluster.startAll()
    await this.leader()
    const early = plan.isProven ? PROVING_JOBS : 0
    for (let index = 0; index < early; index++) this.#submit(`early-${index}`)
    await this.#waitUntil(cluster.now + FINISH_MS, () => this.#succeeded === early)
    const outage = provider.scheduleOutage()
    void this.#submitBacklog()
    await cluster.world.time.run(outage, plan.arrivalMs + FINISH_MS)
    this.faults++
    for (const { kind, at } of plan.faults) {
      await this.#waitUntil(provider.downAt + at)
      await (kind === 'leader' ? this.#changeLeader() : cluster.deploy())
      this.faults++
    }
    const isFinished = (): boolean => this.#succeeded === early + plan.jobs
    await this.#waitUntil(provider.upAt + FINISH_MS, isFinished)
    this.#checker.check()
    this.#sim.must(isFinished(), 'every job finishes', { succeeded: this.#succeeded, plan: JSON.stringify(plan) })
  }

  async #submitBacklog(): Promise<void> {
    const { jobs, keys, arrivalMs } = this.#plan
    for (let index = 0; index < jobs; index++) {
      this.#submit(`job-${index}`, keys === 0 ? undefined : `key-${index % keys}`)
      if (arrivalMs > 0) await this.#cluster.world.sleep(arrivalMs / jobs)
    }
  }

  #submit(id: string, key?: string): void {
    this.submitted++
    this.#cluster.runJob(id, key).then(
      () => this.#succeeded++,
      (error: unknown) => this.#failed.push({ id, error })
    )
  }

  /** Advances to `time`, or until the condition holds. */
  async #waitUntil(time: number, holds = (): boolean => false): Promise<void> {
    const cluster = this.#cluster
    while (cluster.now < time && !holds()) {
      await cluster.wait(Math.min(POLL_MS, Math.ceil(time - cluster.now)))
      this.#sim.must(this.#failed.length === 0, 'no job fails', {
        ...this.#failed[0],
        plan: JSON.stringify(this.#plan)
      })
    }
  }

  /** A single voter starts a new term, and rebuilds the leader's state from its disk. */
  async #changeLeader(): Promise<void> {
    const cluster = this.#cluster
    const from = cluster.now
    const leader = await this.leader()
    cluster.note(`change the leader of ${this.voters.length} voters`)
    await (cluster.chance.happens(0.5) ? cluster.shutDown(leader) : cluster.crash(leader))
    await cluster.start(leader)
    await this.leader()
    this.#checker.leaderChanged(from, cluster.now)
  }

  protected async disturb(): Promise<void> {}
  protected async progress(): Promise<void> {}
  protected async readAll(): Promise<void> {}
}

export const outages: Scenario = {
  name: 'outages',
  async play(sim) {
    const plan = drawPlan(sim.chance)
    const cluster = new Cluster(sim, plan)
    const nemesis = new Nemesis(sim, plan, cluster)
    try {
      await nemesis.run()
      await cluster.stop()
    } finally {
      const { time, trace } = cluster.world
      sim.include({ messages: nemesis.submitted, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
    }
  }
}
