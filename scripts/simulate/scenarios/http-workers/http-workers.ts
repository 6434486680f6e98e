/** Checks that the jobs of healthy HTTP workers run once, and keep their output, while gateways and leaders are lost. */

import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import { VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import type { Scenario } from '../types.ts'
import { CLIENT, Cluster, GATEWAYS } from './cluster.ts'
import { AGENT, STEPS, Worker } from './worker.ts'

const EPISODES = 2
/** The longer outage outlasts the lease of a node, but not that of an HTTP worker. */
const OUTAGES_MS = [300, 7_000]

class Nemesis extends VoterNemesis {
  readonly ids: string[] = []
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #workers: Worker[]

  constructor(sim: SimulationRun, cluster: Cluster) {
    super(cluster, [])
    this.#sim = sim
    this.#cluster = cluster
    this.#workers = GATEWAYS.map(() => new Worker(cluster))
  }

  async run(): Promise<void> {
    const cluster = this.#cluster
    for (const host of [...this.voters, CLIENT, ...GATEWAYS]) await cluster.start(host)
    await this.recovered()
    for (const worker of this.#workers) void worker.run()
    for (; this.faults < EPISODES; this.faults++) {
      const ids = this.#workers.map((_, i) => `job-${this.faults}-${i}`)
      const delivery = cluster.chance.pick(['at-least-once', 'exactly-once'] as const)
      for (const id of ids)
        await cluster.run(cluster.client.front.send(AGENT, 0, { id, delivery, durable: 'replicated' }))
      this.ids.push(...ids)
      await this.progress()
      const how = cluster.chance.pick(['deploy', 'crash', 'crash', 'pause', 'isolate'])
      await this.#loseGateways(how)
      await this.recovered()
      for (const id of ids) await this.#check(id, delivery === 'exactly-once' && how !== 'deploy')
    }
    for (const worker of this.#workers) worker.isStopped = true
  }

  async #loseGateways(how: string): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const hosts = chance.shuffled(GATEWAYS).slice(chance.below(GATEWAYS.length))
    const before = new Map(cluster.balancer.reachable)
    cluster.note(`${how} gateways ${hosts}`)
    for (const host of hosts) {
      if (how === 'deploy') await cluster.deploy(host, chance.pick([1, 500]))
      else if (how === 'crash') await cluster.crash(host)
      else if (how === 'isolate')
        await this.isolate(host, chance.pick([GATEWAYS, this.voters, [...GATEWAYS, ...this.voters]]))
      else if (cluster.balancer.reachable.delete(host)) cluster.pause(host)
    }
    if (chance.happens(0.4)) await this.restart(await this.leader())
    await this.disturb(chance.pick(OUTAGES_MS))
    await cluster.heal()
    for (const host of hosts) {
      if (how === 'crash') await cluster.start(host)
      else if (how === 'pause') cluster.balancer.reachable.set(host, before.get(host)!)
    }
  }

  /** An exactly-once job `mayBeLost` if its gateway fails before the worker has the answer to its pull. */
  async #check(id: string, mayBeLost: boolean): Promise<void> {
    const cluster = this.#cluster
    const { jobs } = cluster.client.node
    const updates = await cluster.run(Array.fromAsync(jobs.watch(AGENT, id)))
    const { state, result, error, history } = (await cluster.run(jobs.get(AGENT, id)))!
    const work = this.#workers.flatMap(({ work }) => work.filter((done) => done.split('/')[0] === id))
    const progress = updates.flatMap((update) => (update.kind === 'progress' ? [update.progress] : []))
    const details = { id, state, error: error?.code, history, work, progress }
    if (mayBeLost && work.length === 0 && error?.code === 'ERR_WORKER_LOST') return
    this.#sim.must(result === id, 'a job of a healthy worker succeeds', details)
    this.#sim.must(work.length === 1 + STEPS.length, 'a job and its steps run once', details)
    this.#sim.must(progress.join() === STEPS.join(), 'accepted progress is kept once', details)
  }

  protected disturb(ms: number): Promise<void> {
    return this.#cluster.wait(ms)
  }

  protected progress(): Promise<void> {
    return this.#cluster.wait(this.#cluster.chance.between(0, 1_500))
  }

  protected async readAll(): Promise<void> {}
}

export const httpWorkers: Scenario = {
  name: 'http-workers',
  async play(sim) {
    const cluster = new Cluster(sim)
    const nemesis = new Nemesis(sim, cluster)
    try {
      await nemesis.run()
      await cluster.stop()
    } catch (error) {
      if (error instanceof Violation) sim.violation ??= error
      throw error
    } finally {
      const { time, trace } = cluster.world
      sim.include({ messages: nemesis.ids.length, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
    }
  }
}
