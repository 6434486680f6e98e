/** Runs jobs with steps and children under deployments and faults. `ledger.ts` and `operator.ts` have the guarantees. */

import { Violation } from '../../violation.ts'
import { VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import type { Scenario } from '../types.ts'
import { CLIENT, Cluster, WORKERS } from './cluster.ts'
import { planJob } from './plan.ts'

const EPISODES = 2
/** The longer outage outlasts a lease. */
const OUTAGES_MS = [300, 2_000, 7_000]

class Nemesis extends VoterNemesis {
  jobs = 0
  readonly #cluster: Cluster

  constructor(cluster: Cluster) {
    super(cluster, [])
    this.#cluster = cluster
  }

  async run(): Promise<void> {
    const cluster = this.#cluster
    const { chance, ledger } = cluster
    const harmless = [() => this.#deploy(), () => this.#deploy(), () => this.#changeLeader()]
    const faults = chance.happens(0.4) ? harmless : [...harmless, ...WORKERS.map((host) => () => this.#lose(host))]
    const calls = chance.pick([0, 2, 2])
    for (const host of [...this.voters, ...WORKERS, CLIENT]) await cluster.start(host)
    await this.recovered()
    for (; this.faults < EPISODES; this.faults++) {
      for (const _ of WORKERS) cluster.operator.submit(planJob(chance, `job-${this.jobs++}`))
      const operating = this.#operate(calls)
      await this.progress()
      await chance.pick(faults)()
      await cluster.heal()
      await this.recovered()
      await cluster.run(operating)
    }
    await cluster.until('every job ends when the faults do', async () => {
      await cluster.wait(500)
      return cluster.run(cluster.operator.finish())
    })
    ledger.checkCalls()
    if (ledger.violation !== undefined) throw ledger.violation
  }

  async #operate(calls: number): Promise<void> {
    for (let left = calls; left > 0; left--) await this.#cluster.operator.act()
  }

  #deploy(): Promise<void> {
    const { chance } = this.#cluster
    return this.#cluster.deploy(...chance.shuffled(WORKERS).slice(chance.below(2)))
  }

  async #changeLeader(): Promise<void> {
    const cluster = this.#cluster
    const leader = await this.leader()
    const how = cluster.chance.pick(['deploy', 'crash', 'crash', 'pause', 'isolate', 'cut the power of'])
    cluster.note(`${how} leader ${leader}`)
    if (how === 'cut the power of') return this.cutPower()
    if (how === 'deploy') return cluster.deploy(leader)
    if (how === 'crash') await cluster.crash(leader)
    else if (how === 'pause') cluster.pause(leader)
    else await this.isolate(leader, this.voters)
    await this.disturb(cluster.chance.pick(OUTAGES_MS))
    if (how === 'crash') await cluster.start(leader)
  }

  async #lose(worker: number): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const how = chance.pick(['crash', 'crash', 'pause', 'isolate'])
    cluster.note(`${how} worker ${worker}`)
    cluster.markFaulty(worker)
    if (how === 'crash') await this.restart(worker)
    else if (how === 'pause') cluster.pause(worker)
    else await this.isolate(worker, chance.pick([this.voters, [await this.leader()]]))
    if (chance.happens(0.3)) await this.restart(await this.leader())
    if (how !== 'crash') await cluster.wait(chance.pick(OUTAGES_MS))
  }

  protected async disturb(ms: number): Promise<void> {
    if (this.#cluster.chance.happens(0.4)) await this.#deploy()
    await this.#cluster.wait(ms)
  }

  protected progress(): Promise<void> {
    return this.#cluster.wait(this.#cluster.chance.between(50, 1_000))
  }

  protected async readAll(): Promise<void> {}
}

export const jobSteps: Scenario = {
  name: 'job-steps',
  async play(sim) {
    const cluster = new Cluster(sim)
    const nemesis = new Nemesis(cluster)
    try {
      await nemesis.run()
      await cluster.stop()
    } catch (error) {
      sim.violation = cluster.ledger.violation ?? (error instanceof Violation ? error : undefined)
      throw error
    } finally {
      const { time, trace } = cluster.world
      sim.include({ messages: nemesis.jobs, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
    }
  }
}
