/** The voters, a client, and the workers that call the provider. No sender or handler has a retry option. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Context, Message, Node } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import type { Plan } from './plan.ts'
import { Provider } from './provider.ts'

const AGENT = 'worker'
const TYPE = 'work'
const CLIENT = 4
const BROKEN = 5
/** The time in which the leader learns of a new worker. */
const ANNOUNCE_MS = 1_000

export class Cluster extends SimulatedHosts<object> {
  readonly provider: Provider
  readonly voters: number[]
  readonly #plan: Plan
  /** The healthy workers, oldest first. */
  readonly #workers: number[] = []
  #lastHost = BROKEN
  #client!: { readonly node: Node; readonly front: Agent }

  constructor(sim: SimulationRun, plan: Plan) {
    super(sim, { group: JOBS_GROUP, voters: plan.voters, hasDisk: (host) => host in MEMBERS })
    this.#plan = plan
    this.voters = MEMBERS.slice(0, plan.voters)
    this.provider = new Provider(plan, { chance: this.chance, now: () => this.now, note: (text) => this.note(text) })
  }

  get now(): number {
    return this.world.time.now
  }

  async startAll(): Promise<void> {
    for (const host of [...this.voters, CLIENT]) await this.start(host)
    for (let count = 0; count < this.#plan.workers; count++) await this.#addWorker()
    if (this.#plan.broken !== undefined) await this.start(BROKEN)
    await this.wait(ANNOUNCE_MS)
  }

  /** Resolves when the job has succeeded, and rejects when it has failed. */
  async runJob(id: string, key?: string): Promise<void> {
    const { front, node } = this.#client
    await front.send(AGENT, null, { type: TYPE, id, key, durable: 'replicated' })
    await node.jobs.result(AGENT, id)
  }

  /** Replaces the oldest healthy worker. Its successor starts first, so that the pool always has a healthy one. */
  async deploy(): Promise<void> {
    await this.#addWorker()
    await this.wait(ANNOUNCE_MS)
    await this.shutDown(this.#workers.shift()!)
  }

  async shutDown(host: number): Promise<void> {
    const { node, name } = this.running.get(host)!
    this.note(`stop ${name}`)
    await this.run(node.stop())
    await this.crash(host)
  }

  async #addWorker(): Promise<void> {
    this.#workers.push(++this.#lastHost)
    await this.start(this.#lastHost)
  }

  protected async launch(host: number, { node, name, slot }: RunningHost<object>): Promise<void> {
    if (host === CLIENT) {
      this.#client = { node, front: await node.agent('front') }
      return
    }
    const { steps, concurrency } = this.#plan
    const sleep = (ms: number) => new Promise<void>((resolve) => slot.clock.after(ms, resolve))
    const handler = async ({ id: job }: Message, ctx: Context): Promise<void> => {
      const call = (step?: number) => this.provider.call({ job, step, worker: name, isBroken: host === BROKEN }, sleep)
      if (steps === 0) await call()
      for (let step = 0; step < steps; step++) await ctx.step(`call-${step}`, () => call(step))
    }
    await node.agent(AGENT, { receive: { [TYPE]: [handler, { concurrency }] } })
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}
