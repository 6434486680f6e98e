/** Crashes, drains, pauses and isolates the workers and the leader while a workload runs. */

import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import { VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import { CLIENT, type Cluster, LEASE_MS, WORKER, WORKERS } from './cluster.ts'

const FAULTS = 2
/** The outages of a leader. The longer one outlasts a lease and an election. */
const OUTAGES_MS = [300, LEASE_MS + 600]
/** A silent worker's jobs may be sent to it once more, so another worker gets them only after two leases. */
const LONG_CUT_MS = 2 * LEASE_MS + 600

/** The jobs that the faults disturb. */
export interface Workload {
  readonly sent: number
  declareLimits(): Promise<void>
  sendBatch(name: string): void
  /** Sends jobs whose steps take about `ms`. */
  sendLongJobs(name: string, ms: number): void
  /** Called after the last repair. */
  finish(): Promise<void>
}

class Nemesis extends VoterNemesis {
  readonly #cluster: Cluster

  constructor(cluster: Cluster) {
    super(cluster, [])
    this.#cluster = cluster
    this.voters = cluster.voters
  }

  async run(client: Workload): Promise<void> {
    const cluster = this.#cluster
    for (const host of this.voters) await cluster.start(host)
    await this.recovered()
    for (const host of WORKERS) await cluster.start(host)
    await cluster.run(client.declareLimits())
    for (; this.faults < FAULTS; this.faults++) {
      if (this.faults === 0 || cluster.chance.happens(0.3)) client.sendBatch(`job-${this.faults}`)
      await this.progress()
      await (cluster.chance.happens(0.5) ? this.#hitWorker(client) : this.#hitVoters())
    }
    await client.finish()
  }

  async #hitWorker(client: Workload): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const how = chance.pick(['crash', 'drain', 'pause', 'isolate', 'isolate'])
    const worker = how === 'crash' || how === 'pause' ? WORKER : chance.pick([CLIENT, WORKER])
    const isCutOff = how === 'pause' || how === 'isolate'
    const outage = chance.pick([...OUTAGES_MS, LONG_CUT_MS])
    if (isCutOff && outage > LEASE_MS) {
      client.sendLongJobs(`long-${this.faults}`, outage + chance.between(-500, 500))
      await cluster.wait(200)
    }
    await this.#inject(`${how} worker ${worker}`, isCutOff ? [worker] : [], async () => {
      if (how === 'crash') return this.restart(worker)
      if (how === 'drain') return cluster.drain(worker)
      if (how === 'pause') cluster.pause(worker)
      else await this.isolate(worker, this.voters)
      if (chance.happens(0.2)) await this.restart(await this.leader())
      await this.disturb(outage)
    })
  }

  /** An outage of the only voter cuts every worker off. */
  async #hitVoters(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const leader = await this.leader()
    const isAlone = this.voters.length === 1
    const how = chance.pick(
      isAlone ? ['crash', 'crash', 'drain', 'pause'] : ['crash', 'drain', 'pause', 'isolate', 'cut power']
    )
    await this.#inject(`${how} leader ${leader}`, isAlone && how === 'pause' ? WORKERS : [], async () => {
      if (how === 'crash') return this.restart(leader)
      if (how === 'drain') return cluster.drain(leader)
      if (how === 'cut power') {
        await cluster.crash(...this.voters)
        for (const host of this.voters) await cluster.start(host)
        return
      }
      if (how === 'pause') cluster.pause(leader)
      else await this.isolate(leader, chance.pick([this.voters, [...this.voters, ...WORKERS]]))
      await this.disturb(chance.pick(OUTAGES_MS))
    })
  }

  async #inject(what: string, cutOff: readonly number[], act: () => Promise<void>): Promise<void> {
    const cluster = this.#cluster
    const fault = {
      from: cluster.now,
      to: Number.POSITIVE_INFINITY,
      cutOff: cutOff.map((host) => cluster.nameOf(host))
    }
    cluster.history.faults.push(fault)
    cluster.note(what)
    await act()
    await cluster.heal()
    await this.recovered()
    fault.to = cluster.now
    cluster.note('repaired')
  }

  protected disturb(ms: number): Promise<void> {
    return this.#cluster.wait(ms)
  }

  protected progress(): Promise<void> {
    return this.#cluster.wait(this.#cluster.chance.between(30, 700))
  }

  protected async readAll(): Promise<void> {}
}

export async function playUnderFaults(sim: SimulationRun, cluster: Cluster, client: Workload): Promise<void> {
  const nemesis = new Nemesis(cluster)
  try {
    await nemesis.run(client)
    await cluster.stop()
  } catch (error) {
    if (error instanceof Violation) sim.violation ??= error
    throw error
  } finally {
    const { time, trace } = cluster.world
    sim.include({ messages: client.sent, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
  }
}
