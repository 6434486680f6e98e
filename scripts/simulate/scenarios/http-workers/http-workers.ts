/**
 * Checks that the jobs of HTTP workers run once, and keep their output, while gateways, leaders, connections and other
 * workers are lost. The workers use a channel, the route `commands` or the plain routes.
 */

import { MAX_ITEM_BYTES } from '../../../../protocols/http2/channel.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import { VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import type { Scenario } from '../types.ts'
import type { WorkerGateway } from './balancer.ts'
import { CLIENT, Cluster, GATEWAYS } from './cluster.ts'
import { CommandWorker, LEASE_MS } from './command-worker.ts'
import { AGENT, type JobData, STEPS, Worker } from './worker.ts'

const EPISODES = 3
const JOBS = 4
/** The longer outage outlasts the lease of a node, but not that of an HTTP worker. */
const OUTAGES_MS = [300, 7_000]
const GATEWAY_FAULTS = ['deploy', 'crash', 'crash', 'pause', 'isolate'] as const
const WORKER_FAULTS = ['cut', 'stall', 'stop', 'kill', 'strand'] as const
const KINDS = ['channel', 'channel', 'channel', 'channel', 'commands', 'plain'] as const
const LARGE = 'x'.repeat(MAX_ITEM_BYTES + 1)
/** An agent's last instance stays for the longest lease, and its pool a little longer. */
const SETTLE_MS = 45_000
const PATIENT = { timeout: 100_000 }

type Fault = (typeof GATEWAY_FAULTS | typeof WORKER_FAULTS)[number]

interface Job {
  readonly id: string
  readonly data: JobData
  readonly delivery: 'at-least-once' | 'exactly-once'
}

class Nemesis extends VoterNemesis {
  readonly ids: string[] = []
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #workers: Worker[] = []
  /** The workers that have been stopped or killed in this episode. */
  #victims: CommandWorker[] = []

  constructor(sim: SimulationRun, cluster: Cluster) {
    super(cluster, [])
    this.voters = cluster.voters
    this.#sim = sim
    this.#cluster = cluster
  }

  async run(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const isPlain = chance.happens(0.25)
    for (const host of [...this.voters, CLIENT, ...GATEWAYS]) await cluster.start(host)
    await this.recovered()
    for (const _ of GATEWAYS) this.#startWorker(isPlain ? 'plain' : chance.pick(KINDS))
    for (; this.faults < EPISODES && this.#sim.violation === undefined; this.faults++)
      await this.#play(chance.pick(chance.pick(isPlain ? [GATEWAY_FAULTS] : [GATEWAY_FAULTS, WORKER_FAULTS])))
    for (const worker of this.#workers) worker.stop()
    await this.#settle('gateways keep nothing of workers that have stopped', (total) =>
      Object.values(total).every((count) => count === 0)
    )
  }

  #startWorker(kind: (typeof KINDS)[number]): void {
    const name = `worker-${this.#workers.length}`
    const cluster = this.#cluster
    cluster.note(`start ${name}: ${kind}`)
    this.#workers.push(kind === 'plain' ? new Worker(cluster) : new CommandWorker(cluster, name, kind === 'channel'))
    void this.#workers.at(-1)!.run()
  }

  async #play(fault: Fault): Promise<void> {
    const cluster = this.#cluster
    const { chance, client } = cluster
    const delivery = chance.pick(['at-least-once', 'exactly-once'] as const)
    const jobs = Array.from({ length: JOBS }, (_, index) => {
      const data = { parts: chance.pick([1, 1, 1, 30]), padding: chance.happens(0.1) ? LARGE : '' }
      return { id: `job-${this.faults}-${index}`, data, delivery }
    })
    this.ids.push(...jobs.map(({ id }) => id))
    this.#victims = []
    // Some jobs arrive during the fault.
    const submitted = Promise.all(
      jobs.map(async ({ id, data }, index) => {
        if (index > 1) await cluster.balancer.sleep(chance.between(0, 1_500))
        await client.front.send(AGENT, data, { ...PATIENT, id, delivery, durable: 'replicated' })
      })
    )
    const requested = ['cut', 'stall', 'stop'].includes(fault) ? jobs.slice(2).map((job) => this.#request(job)) : []
    await this.progress()
    await this.#inject(fault)
    await cluster.run(Promise.all([submitted, ...requested]))
    await this.recovered()
    for (const job of jobs) await this.#check(job, fault)
    const live = this.#workers.filter((worker) => !worker.isStopped)
    const channels = live.filter((worker) => worker instanceof CommandWorker && worker.usesChannel).length
    const sharedPools = GATEWAYS.length * Math.min(2, live.length - channels)
    await this.#settle(
      'no instance stays announced without a worker',
      ({ instances }) => instances >= channels && instances <= channels + sharedPools
    )
  }

  /** A request cannot move, so a worker that has connected to another gateway finishes it on the routes. */
  async #request({ id: job, data }: Job): Promise<void> {
    const cluster = this.#cluster
    const id = job.replace('job', 'request')
    do await cluster.balancer.sleep(cluster.chance.between(0, 2_000))
    while (cluster.client.node.agents(AGENT).length === 0)
    const [reply] = await Promise.allSettled([cluster.client.front.request(AGENT, data, { ...PATIENT, id })])
    const work = this.#workOf(id)
    const holds = reply.status === 'fulfilled' && work.length === 1 + STEPS.length
    cluster.must(holds, 'a request outlasts its connection, and runs once', { id, reply, work })
  }

  #workOf(id: string): string[] {
    return this.#workers.flatMap(({ work }) => work.filter((done) => done.split('/')[0] === id))
  }

  async #inject(fault: Fault): Promise<void> {
    const cluster = this.#cluster
    const { chance, balancer } = cluster
    // A stranded gateway serves its workers, but reaches no node for longer than their lease.
    const hosts = chance.shuffled(GATEWAYS).slice(fault === 'strand' ? -1 : chance.below(GATEWAYS.length))
    const before = new Map(balancer.reachable)
    cluster.note(`${fault} at gateways ${hosts}`)
    if (fault === 'stop' || fault === 'kill') await this.#replaceWorker(fault)
    for (const host of hosts) {
      if (fault === 'deploy') await cluster.deploy(host, chance.pick([1, 500, 3_000]))
      else if (fault === 'crash') await cluster.crash(host)
      else if (fault === 'isolate')
        await this.isolate(host, chance.pick([GATEWAYS, this.voters, [...GATEWAYS, ...this.voters]]))
      else if (fault === 'strand') await this.isolate(host, [...GATEWAYS, ...this.voters, CLIENT])
      else if (fault === 'cut' || fault === 'stall') for (const one of before.get(host)!.connections) one[fault]()
      else if (fault === 'pause' && balancer.reachable.delete(host)) cluster.pause(host)
    }
    if (chance.happens(0.4)) await this.restart(await this.leader())
    // Takeovers are interrupted too.
    for (let cuts = chance.pick([0, 0, 3]); cuts > 0; cuts--) {
      await cluster.wait(chance.between(0, 200))
      chance.pick(this.#commandWorkers)?.channel?.connection.cut()
    }
    await this.disturb(fault === 'strand' ? LEASE_MS + 5_000 : chance.pick(OUTAGES_MS))
    await cluster.heal()
    for (const host of hosts) {
      if (fault === 'crash') await cluster.start(host)
      else if (fault === 'pause') balancer.reachable.set(host, before.get(host)!)
    }
  }

  get #commandWorkers(): CommandWorker[] {
    return this.#workers.filter((worker) => worker instanceof CommandWorker)
  }

  async #replaceWorker(how: 'stop' | 'kill'): Promise<void> {
    const { chance } = this.#cluster
    const worker = chance.pick(this.#commandWorkers.filter(({ isStopped }) => !isStopped))
    if (worker === undefined) return
    worker.note(`gets a ${how}`)
    if (how === 'kill') worker.kill()
    worker.stop()
    this.#victims.push(worker)
    this.#startWorker('channel')
  }

  async #settle(invariant: string, holds: (total: ReturnType<WorkerGateway['inventory']>) => boolean): Promise<void> {
    const cluster = this.#cluster
    const end = cluster.world.time.now + SETTLE_MS
    for (;;) {
      const all = Array.from(cluster.balancer.reachable.values(), (gateway) => gateway.inventory(AGENT))
      const sum = (key: keyof (typeof all)[0]): number => all.reduce((total, one) => total + one[key], 0)
      if (holds({ assignments: sum('assignments'), timers: sum('timers'), instances: sum('instances') })) return
      this.#sim.must(cluster.world.time.now < end, invariant, { all })
      await cluster.wait(200)
    }
  }

  async #check({ id, data, delivery }: Job, fault: Fault): Promise<void> {
    const cluster = this.#cluster
    const { jobs } = cluster.client.node
    const updates = await cluster.run(Array.fromAsync(jobs.watch(AGENT, id)))
    const { state, result, error, history } = (await cluster.run(jobs.get(AGENT, id)))!
    const work = this.#workOf(id)
    const starts = work.filter((done) => done === id).length
    const parts = updates.flatMap((update) => (update.kind === 'progress' ? [update] : []))
    const progress = parts.filter(({ attempt }) => attempt === parts.at(-1)!.attempt).map((part) => part.progress)
    const details = { id, fault, delivery, state, error: error?.code, history, work, progress: progress.join() }
    const hasMoved = this.#victims.some((worker) => worker.work.includes(id))
    const wasKilled = fault === 'kill' && this.#victims.some((worker) => worker.jobs.includes(id))
    // An exactly-once job stays with a gateway that has failed before the worker had the job.
    const mayBeLost = starts === 0 && ['crash', 'pause', 'isolate', 'strand'].includes(fault)
    if (delivery === 'exactly-once' && mayBeLost && error?.code === 'ERR_WORKER_LOST') return
    const repeats = work.length - 1 - STEPS.length
    this.#sim.must(result === id, 'a job of a healthy worker succeeds', details)
    this.#sim.must(
      new Set(work).size === 1 + STEPS.length && starts <= 1 + Number(hasMoved) && repeats < starts + Number(wasKilled),
      'a job and its steps run once',
      details
    )
    const expected = Array.from({ length: STEPS.length * data.parts }, (_, index) => index)
    this.#sim.must(progress.join() === expected.join(), 'accepted progress is kept once', details)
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
