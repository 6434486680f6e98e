/** An operator restarts voters and replaces their disks under load, steered only by readiness and `safeToStop()`. */

import type { Agent, NodeOptions } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { SMALL_LOGS } from '../paged-groups/simulated-hosts.ts'
import type { Scenario } from '../types.ts'
import { Cluster, type ClusterNode } from './cluster.ts'

const LIMIT_MS = 120_000

export const rollingUpdate: Scenario = {
  name: 'rolling-update',
  async play(sim) {
    const operator = new Operator(sim)
    const { world } = operator.cluster
    try {
      await operator.coldStart()
      for (const label of sim.chance.shuffled(operator.voters)) await operator.replace(label)
      await operator.loseMajority()
      await operator.audit()
    } finally {
      await operator.cluster[Symbol.asyncDispose]()
      sim.include({ messages: 0, faults: 0, elapsed: world.time.now, trace: world.trace.lines })
    }
  }
}

class Operator {
  readonly cluster: Cluster
  readonly voters = ['a', 'b', 'c']
  readonly #sim: SimulationRun
  readonly #accepted: string[] = []
  #controlPlane: NonNullable<NodeOptions['controlPlane']> = { expect: 3, replaceAfter: 12_000 }
  #front: Agent | undefined

  constructor(sim: SimulationRun) {
    const { chance, seed } = sim
    this.#sim = sim
    const disks = { syncLatency: [0.2, chance.pick([2, 10, 60])] as const }
    this.cluster = new Cluster({ ...sim.network(0.01), latency: [0.2, chance.pick([2, 10, 30])], seed, disks })
  }

  /** Each voter may have to be ready before the next one starts, as in a StatefulSet with `OrderedReady`. */
  async coldStart(): Promise<void> {
    const { cluster } = this
    const { chance } = this.#sim
    if (chance.happens(0.5))
      this.#controlPlane = { voters: await Promise.all(this.voters.map((one) => cluster.peerOf(one))) }
    const isOrdered = chance.happens(0.5)
    for (const label of this.voters) {
      await this.#start(label)
      if (isOrdered) await this.#until('a cold start becomes ready', () => this.#isReady(label))
    }
    this.#front = await cluster.run((await cluster.start('client', { disk: false })).node.agent('front'))
    await this.#submit(10)
    for (const label of this.voters) await this.#until('a cold start becomes ready', () => this.#isReady(label))
  }

  /** A voter that loses its identity with its disk returns as a standby, under a new label. */
  async replace(old: string): Promise<void> {
    const { cluster } = this
    const sim = this.#sim
    const { chance } = sim
    const [witness, third] = chance.shuffled(this.voters.filter((other) => other !== old)) as [string, string]
    const wipes = chance.happens(0.7)
    const label = wipes && this.#controlPlane.expect !== undefined && chance.happens(0.5) ? `${old}2` : old
    this.voters[this.voters.indexOf(old)] = label
    sim.faults++
    if (wipes) cluster.wipe(old)
    else cluster.crash(old)
    sim.must(!(await this.#isSafe(witness)), 'no voter may stop while another is down')
    if (!wipes || chance.happens(0.5)) await this.#submit(chance.pick([1, 12]))
    const committed = [witness, third].map((other) => appliedOf(cluster.nodes.get(other)!))
    const losesThird = wipes && chance.happens(0.4)
    if (losesThird) cluster.crash(third)
    const isSeed = label === old && !losesThird && chance.happens(0.2)
    const voter = await this.#start(label, chance.happens(0.5), isSeed ? { bootstrap: [] } : {})
    if (isSeed) {
      sim.must(!(await this.#isReady(label)), 'a voter without bootstrap addresses waits to be dialled')
      await this.#until('the peers dial a voter again', async () => voter.node.peers().length >= 3)
    }
    if (losesThird) {
      await this.#until('crashed voters leave the mesh', async () => voter.node.peers().length === 2)
      await this.#stays(label, false, 'a voter without its data is not ready while the majority is lost')
      await this.#start(third)
    }
    const completeAt = cluster.world.time.now + chance.pick([0, 3_000, 7_000])
    const steersByStop = chance.happens(0.3)
    await this.#until('a replaced voter catches up', async () => {
      voter.complete ||= cluster.world.time.now >= completeAt
      if (chance.happens(0.1)) void this.#send()
      return steersByStop ? this.#isSafe(witness) : this.#isReady(label)
    })
    const applied = appliedOf(voter)
    const isBehind = committed.some((other) => [...other].some(([group, index]) => (applied.get(group) ?? -1) < index))
    sim.must(!isBehind, 'a voter counts only when it has applied what was committed before its start', { applied })
    sim.must(voter.complete, 'a voter counts only when it has all payloads')
    const idle = statusesOf(voter).filter(([, { recovery, voters }]) => recovery || !voters.includes(voter.peer))
    sim.must(idle.length === 0, 'a voter counts only when it votes', { idle })
    for (const other of this.voters) await this.#until('every voter becomes ready', () => this.#isReady(other))
  }

  async loseMajority(): Promise<void> {
    const { cluster } = this
    const [survivor, ...lost] = this.#sim.chance.shuffled(this.voters) as [string, ...string[]]
    this.#sim.faults++
    for (const label of lost) cluster.crash(label)
    await this.#stays(survivor, true, 'a survivor stays ready without a majority')
    for (const label of lost) await this.#start(label)
  }

  async audit(): Promise<void> {
    const { jobs } = this.cluster.nodes.get('client')!.node
    await this.#submit(1)
    const ids = [...this.#accepted]
    const read = Promise.all(
      ids.map((id) => jobs.get('worker', id, { data: true, timeout: 60_000 }).catch(() => undefined))
    )
    const found = await this.cluster.run(read)
    const lost = ids.filter((id, i) => found[i]?.data !== dataOf(id))
    this.#sim.must(lost.length === 0, 'every accepted job keeps its payload', { lost })
  }

  #start(label: string, complete = true, options: NodeOptions = {}): Promise<ClusterNode> {
    return this.cluster.start(label, {
      ...options,
      controlPlane: this.#controlPlane,
      complete,
      replicaOptions: SMALL_LOGS
    })
  }

  async #isReady(label: string): Promise<boolean> {
    return (await this.cluster.readiness(label)) === 'ready'
  }

  async #isSafe(label: string): Promise<boolean> {
    return (await this.cluster.run(this.cluster.nodes.get(label)!.node.safeToStop())).safe
  }

  async #stays(label: string, isReady: boolean, invariant: string): Promise<void> {
    for (const end = this.cluster.world.time.now + 7_000; this.cluster.world.time.now < end; ) {
      this.#sim.must((await this.#isReady(label)) === isReady, invariant)
      await this.cluster.advance(400)
    }
  }

  async #send(): Promise<void> {
    const id = `job-${this.#sim.messages++}`
    await this.#front!.send('worker', dataOf(id), { id, durable: 'replicated', timeout: 20_000 }).then(
      () => this.#accepted.push(id),
      () => {}
    )
  }

  async #submit(count: number): Promise<void> {
    const enough = this.#accepted.length + count
    await this.#until('jobs are accepted', async () => {
      await this.cluster.run(this.#send())
      return this.#accepted.length >= enough
    })
  }

  async #until(invariant: string, holds: () => Promise<boolean>): Promise<void> {
    const { cluster } = this
    for (const end = cluster.world.time.now + LIMIT_MS; !(await holds()); await cluster.advance(20))
      if (cluster.world.time.now > end)
        this.#sim.must(false, invariant, { nodes: [...cluster.nodes.values()].map(statusesOf) })
  }
}

function dataOf(id: string): string {
  return id.padEnd(800, '.')
}

function statusesOf({ services }: ClusterNode): ReturnType<ClusterNode['services']['consensus']['statuses']> {
  return services.consensus.statuses()
}

function appliedOf(voter: ClusterNode): Map<string, number> {
  return new Map(statusesOf(voter).map(([group, { applied }]) => [group, applied]))
}
