/**
 * Parks jobs while leaders and workers fail. Each job can finish only if the leader wakes it, returns it to its kept
 * handler or interrupts its retry delay. The steps of one key must never overlap, although they ignore their signal.
 */

import { JOBS_GROUP } from '../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Receiver } from '../../../src/index.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { Violation } from '../violation.ts'
import { MEMBERS } from './paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from './paged-groups/simulated-hosts.ts'
import { VoterNemesis } from './paged-groups/voter-nemesis.ts'
import type { Scenario } from './types.ts'

const CLIENT = 4
/** The voters host the agent too. */
const WORKERS = [5, 6]
const EPISODES = 2
const TYPES = ['timer', 'permit', 'permit', 'permit', 'deadline', 'write', 'write'] as const
const PATIENT = { timeout: 100_000 }
const RATE_LIMITED = { status: 429, headers: { 'retry-after': '3000' } }

class Cluster extends SimulatedHosts<object> {
  overlap: Violation | undefined
  readonly #writes = new Set<{ id: string; host: number; isAlive(): boolean }>()

  constructor(sim: SimulationRun) {
    super(sim, { group: JOBS_GROUP, hasDisk: (host) => host in MEMBERS })
  }

  protected async launch(host: number, running: RunningHost<object>): Promise<void> {
    if (host === CLIENT) return
    const sleep = (ms: number) => new Promise<void>((resolve) => running.slot.clock.after(ms, resolve))
    const write = async (id: string, ms: number): Promise<void> => {
      const own = { id, host, isAlive: () => this.running.get(host) === running }
      const other = this.#writes.values().find((one) => one.id !== id && one.isAlive())
      if (other) this.overlap ??= new Violation("a key's steps never overlap", { began: id, during: other.id })
      this.note(`${running.name} writes ${id} for ${ms} ms`)
      this.#writes.add(own)
      await sleep(ms)
      this.#writes.delete(own)
    }
    const ask = () => sleep(300).then(() => Promise.reject(Object.assign(new Error('Slow down.'), RATE_LIMITED)))
    let permit: Promise<unknown> = Promise.resolve()
    const receive: Record<(typeof TYPES)[number], Receiver> = {
      timer: ({ data }, ctx) => Promise.race([ctx.waitFor('never'), sleep(data)]),
      permit: ({ data }, ctx) => (permit = permit.catch(() => {}).then(() => ctx.sleep('nap', data))),
      deadline: ({ data }, ctx) => Promise.race([ctx.step('ask', ask), ctx.sleep('deadline', data)]),
      write: ({ id, data }, ctx) => Promise.race([ctx.step('write', () => write(id, data)), ctx.sleep('limit', 500)])
    }
    await running.node.agent('worker', { receive })
  }

  hostWriting(id: string): number | undefined {
    return this.#writes.values().find((one) => one.id === id)?.host
  }

  get client(): RunningHost<object> {
    return this.running.get(CLIENT)!
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}

class Nemesis extends VoterNemesis {
  jobs = 0
  readonly #cluster: Cluster

  constructor(cluster: Cluster) {
    super(cluster, [])
    this.#cluster = cluster
  }

  async run(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    for (const host of [...this.voters, ...WORKERS, CLIENT]) await cluster.start(host)
    await this.recovered()
    const { node } = cluster.client
    const front = await cluster.run(node.agent('front'))
    for (; this.faults < EPISODES; this.faults++) {
      for (const type of TYPES) {
        const options = { ...PATIENT, type, id: `${type}-${this.jobs++}`, ...(type === 'write' && { key: 'document' }) }
        await cluster.run(front.send('worker', 2_500 + chance.below(4_000), { ...options, durable: 'replicated' }))
      }
      await this.progress()
      if (chance.happens(0.5)) await this.restart(chance.pick(WORKERS))
      if (chance.happens(0.3)) await this.cutPower()
      else if (chance.happens(0.7)) await this.restart(await this.leader())
      await cluster.heal()
      await this.recovered()
    }
    await this.#finish()
    await this.#electDuringStep(front)
    await this.#finish()
    if (cluster.overlap !== undefined) throw cluster.overlap
  }

  /** The key's next job reaches a new leader before the report of the worker with the aborted step. */
  async #electDuringStep(front: Agent): Promise<void> {
    const cluster = this.#cluster
    const options = { ...PATIENT, type: 'write', key: 'document', durable: 'replicated' } as const
    await cluster.run(front.send('worker', 20_000, { ...options, id: 'aborted' }))
    await this.#finish()
    const host = cluster.hostWriting('aborted')
    const leader = await this.leader()
    if (host !== undefined) cluster.pause(host)
    await this.restart(leader)
    const sent = front.send('worker', 100, { ...options, id: 'next' })
    await cluster.wait(cluster.chance.between(500, 3_500))
    await cluster.heal()
    await cluster.run(sent)
    this.jobs += 2
    this.faults++
  }

  async #finish(): Promise<void> {
    const cluster = this.#cluster
    const { node } = cluster.client
    await cluster.until('every job succeeds when the faults end', async () => {
      await cluster.wait(1_000)
      const records = await cluster.run(Array.fromAsync(node.jobs.list(PATIENT)))
      const open = records.filter(({ state }) => state !== 'succeeded')
      cluster.note(`open: ${open.map(({ id, state }) => `${id} ${state}`)}`)
      return open.length === 0
    })
  }

  protected disturb(ms: number): Promise<void> {
    return this.#cluster.wait(ms)
  }

  protected progress(): Promise<void> {
    return this.#cluster.wait(this.#cluster.chance.between(50, 5_000))
  }

  protected async readAll(): Promise<void> {}
}

export const parkedJobs: Scenario = {
  name: 'parked-jobs',
  async play(sim) {
    const cluster = new Cluster(sim)
    const nemesis = new Nemesis(cluster)
    try {
      await nemesis.run()
      await cluster.stop()
    } catch (error) {
      if (error instanceof Violation) sim.violation = error
      throw error
    } finally {
      const { time, trace } = cluster.world
      sim.include({ messages: nemesis.jobs, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
    }
  }
}
