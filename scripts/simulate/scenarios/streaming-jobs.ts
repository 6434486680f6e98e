/**
 * Many jobs stream at once while leaders and workers fail. Each has two followers, which share their calls with those of
 * other jobs. Both must see the same parts without a gap, and the whole text in the last attempt.
 */

import { isDeepStrictEqual } from 'node:util'
import { FOLLOWED_BYTES, JOBS_GROUP } from '../../../protocols/replicated-jobs/constants.ts'
import type { JobUpdate, Receiver } from '../../../src/index.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { Violation } from '../violation.ts'
import { MEMBERS } from './paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from './paged-groups/simulated-hosts.ts'
import { VoterNemesis } from './paged-groups/voter-nemesis.ts'
import type { Scenario } from './types.ts'

const CLIENT = 4
const WORKERS = [5, 6]
const EPISODES = 2
const JOBS = 10
const TOKENS = 20
const STEPS = ['outer/left', 'outer/right']
const PATIENT = { timeout: 100_000 }

type Part = Extract<JobUpdate, { kind: 'progress' }>

/** Some tokens are too large for a shared call. */
function tokenOf(id: string, i: number): string {
  return `${id} ${i}`.padEnd(i === 7 && id.endsWith('3') ? FOLLOWED_BYTES + 1 : 0)
}

class Cluster extends SimulatedHosts<object> {
  constructor(sim: SimulationRun) {
    super(sim, { group: JOBS_GROUP, hasDisk: (host) => host in MEMBERS })
  }

  protected async launch(host: number, running: RunningHost<object>): Promise<void> {
    if (!WORKERS.includes(host)) return
    const sleep = (ms: number) => new Promise<void>((resolve) => running.slot.clock.after(ms, resolve))
    const write: Receiver = ({ id, data: gap }, ctx) => {
      const stream = async (): Promise<void> => {
        for (let i = 0; i < TOKENS; i++) {
          // A job that falls silent must leave the calls that it shares.
          await sleep(this.chance.happens(0.002) ? 6_000 : gap)
          ctx.progress(tokenOf(id, i))
        }
      }
      return ctx.step('outer', () => Promise.all([ctx.step('left', stream), ctx.step('right', stream)]))
    }
    await running.node.agent('worker', { receive: { write: [write, { concurrency: JOBS }] } })
  }

  get client(): RunningHost<object> {
    return this.running.get(CLIENT)!
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }

  async follow(id: string, isSlow: boolean): Promise<Part[]> {
    const { node, slot } = this.client
    const parts: Part[] = []
    for await (const update of node.jobs.watch('worker', id, { timeout: 600_000 })) {
      if (update.kind === 'progress') parts.push(update)
      if (isSlow) await new Promise<void>((resolve) => slot.clock.after(this.chance.below(40), resolve))
    }
    return parts
  }
}

function check(id: string, parts: readonly Part[], others: readonly Part[]): void {
  if (!isDeepStrictEqual(parts, others)) throw new Violation('all followers see the same parts', { id })
  if (parts.some(({ sequence }, i) => sequence !== i + 1)) throw new Violation('progress has no gaps', { id })
  const last = parts.filter(({ attempt }) => attempt === parts.at(-1)!.attempt)
  for (const name of STEPS) {
    const tokens = last.filter(({ step }) => step === name).map(({ progress }) => progress)
    if (
      !isDeepStrictEqual(
        tokens,
        Array.from({ length: TOKENS }, (_, i) => tokenOf(id, i))
      )
    )
      throw new Violation('the last attempt has each token once and in order', { id, name, count: tokens.length })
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
    const front = await cluster.run(cluster.client.node.agent('front'))
    for (; this.faults < EPISODES; this.faults++) {
      const ids = Array.from({ length: JOBS }, () => `job-${this.jobs++}`)
      const options = { ...PATIENT, type: 'write', durable: 'replicated' } as const
      await cluster.run(
        Promise.all(ids.map((id) => front.send('worker', chance.pick([5, 20, 20, 60]), { ...options, id })))
      )
      const followers = Promise.all(ids.map((id) => Promise.all([cluster.follow(id, false), cluster.follow(id, true)])))
      followers.catch(() => {})
      await this.progress()
      if (chance.happens(0.5)) await this.restart(chance.pick(WORKERS))
      if (chance.happens(0.3)) await this.cutPower()
      else if (chance.happens(0.7)) await this.restart(await this.leader())
      await cluster.heal()
      await this.recovered()
      for (const [i, seen] of (await cluster.run(followers)).entries()) check(ids[i]!, ...seen)
    }
  }

  protected disturb(ms: number): Promise<void> {
    return this.#cluster.wait(ms)
  }

  protected progress(): Promise<void> {
    return this.#cluster.wait(this.#cluster.chance.between(50, 600))
  }

  protected async readAll(): Promise<void> {}
}

export const streamingJobs: Scenario = {
  name: 'streaming-jobs',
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
