/** One or three voters and two workers. Leases and elections are short, because virtual time is what a seed costs. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Jobs, Node } from '../../../../src/index.ts'
import type { Platform } from '../../../../src/node/platform.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts, SMALL_LOGS } from '../paged-groups/simulated-hosts.ts'
import { History } from './history.ts'
import type { WorkerEnvironment } from './worker.ts'

/** The first worker also hosts the client, so it is never killed or paused. */
export const CLIENT = 4
export const WORKER = 5
export const WORKERS = [CLIENT, WORKER] as const
/** As with the defaults, a lease outlasts an election. */
export const LEASE_MS = 1_500
const ELECTION_TICKS = 5

type StartWorker = (node: Node, environment: WorkerEnvironment) => Promise<Agent>

export class Cluster extends SimulatedHosts<{ worker: Agent }> {
  readonly history: History = new History()
  readonly voters: number[]
  /** Resolves once the latest worker is announced. Until then, jobs may be sent to its dead predecessor. */
  announced: Promise<void> = Promise.resolve()
  client!: { readonly front: Agent; readonly jobs: Jobs }
  readonly #start: StartWorker

  constructor(sim: SimulationRun, startWorker: StartWorker) {
    // A seed with one voter costs less than half as much, and each restart of that voter is a change of leader.
    const voters = sim.chance.pick([1, 1, 1, 3])
    // Without loss, the delay between the leader's decision and the handler has a bound.
    const latency = [0.2, sim.chance.pick([2, 10])] as const
    super(sim, {
      group: JOBS_GROUP,
      voters,
      hasDisk: (host) => host in MEMBERS,
      limits: { deliveryTimeout: LEASE_MS, deliveryLease: true },
      conditions: { latency, loss: 0, fragmentation: 0, disks: { syncLatency: latency } }
    })
    this.voters = MEMBERS.slice(0, voters)
    this.#start = startWorker
  }

  get now(): number {
    return this.world.time.now
  }

  nameOf(host: number): string {
    return this.running.get(host)!.name
  }

  protected override platformOf(host: number): Partial<Platform> {
    const raft = { ...SMALL_LOGS.raft, electionTicks: ELECTION_TICKS }
    return host in MEMBERS ? { replicaOptions: { ...SMALL_LOGS, snapshotBytes: 12_000, raft } } : {}
  }

  protected async launch(host: number, running: RunningHost<{ worker: Agent }>): Promise<void> {
    const started = this.#startWorker(running)
    // After a crash, `agent()` waits for seconds until the former process is declared dead. The agent works meanwhile.
    if (this.history.faults.length === 0) await started
    else this.announced = started.catch(() => {})
    if (host === CLIENT) this.client = { front: await running.node.agent('front'), jobs: running.node.jobs }
  }

  async #startWorker(running: RunningHost<{ worker: Agent }>): Promise<void> {
    const { node, name, slot } = running
    running.worker = await this.#start(node, {
      history: this.history,
      name,
      now: () => this.now,
      note: (text) => this.note(`${name} ${text}`),
      sleep: (ms) => new Promise((resolve) => slot.clock.after(ms, resolve))
    })
  }

  override crash(...hosts: number[]): Promise<void> {
    const names = hosts.map((host) => this.nameOf(host))
    for (const work of this.history.work) if (names.includes(work.run.worker)) work.to = Math.min(work.to, this.now)
    return super.crash(...hosts)
  }

  /** Stops a host gracefully and starts it again. On the client's host, only the worker's agent is replaced. */
  async drain(host: number): Promise<void> {
    const running = this.running.get(host)!
    if (host === CLIENT) return this.run(running.worker!.close().then(() => this.#startWorker(running)))
    await this.run(running.node.stop())
    await this.crash(host)
    await this.start(host)
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}
