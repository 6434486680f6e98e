/** One or three voters, a client, and two hosts that run the programs. Only the voters have disks. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import { type Dialect, generate } from './generator.ts'
import { Ledger } from './ledger.ts'
import type { Program } from './program.ts'

export const CLIENT = 4
export const WORKERS = [5, 6] as const
/** A call outlasts every fault, so its outcome is known. */
export const PATIENT = { timeout: 100_000 }
/** Virtual time for the jobs to end. Each attempt repeats its plain delays. */
const LIMIT_MS = 600_000

export abstract class Cluster<Applications = object> extends SimulatedHosts<Applications> {
  abstract readonly dialect: Dialect
  abstract readonly isLocal: boolean
  readonly ledger = new Ledger(
    (text) => this.note(text),
    () => this.world.time.now
  )
  /** The ids of the jobs for which a worker has raised these events. */
  readonly warned = {
    'job-replay-changed': new Set<string>(),
    'job-replay-slow': new Set<string>(),
    'job-replay-stalled': new Set<string>(),
    'job-result-dropped': new Set<string>()
  }
  readonly voters: number[]
  client!: { readonly node: Node; readonly front: Agent }

  /** Most seeds have one voter, because the heartbeats of three would take most of their time. */
  constructor(sim: SimulationRun) {
    const voters = sim.chance.happens(0.1) ? 3 : 1
    super(sim, { group: JOBS_GROUP, voters, hasDisk: (host) => host in MEMBERS })
    this.voters = MEMBERS.slice(0, voters)
  }

  /** An interruption that loses no call. `process` is the name that the ledger has for a worker. */
  abstract handOver(process: string): Promise<void>
  abstract kill(process: string): Promise<void>
  protected abstract launchWorker(host: number, running: RunningHost<Applications>): Promise<void>

  generate(): Program {
    return generate(this.chance, this.dialect)
  }

  protected async launch(host: number, running: RunningHost<Applications>): Promise<void> {
    if (host === CLIENT) this.client = { node: running.node, front: await running.node.agent('front') }
    else {
      void this.#watch(running.node)
      await this.launchWorker(host, running)
    }
  }

  async #watch(node: Node): Promise<void> {
    for await (const event of node.events()) {
      if (
        event.kind !== 'job-replay-slow' &&
        event.kind !== 'job-replay-stalled' &&
        event.kind !== 'job-replay-changed' &&
        event.kind !== 'job-result-dropped'
      )
        continue
      this.note(`${event.kind} for ${event.id}`)
      this.warned[event.kind].add(event.id)
    }
  }

  /** Stops the host gracefully, and starts its successor. `timeout` bounds the drain. */
  async deploy(host: number, timeout?: number): Promise<void> {
    this.note(`deploy ${host}`)
    await this.run(this.running.get(host)!.node.stop(timeout === undefined ? {} : { timeout }))
    await this.crash(host)
    await this.start(host)
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, LIMIT_MS)
  }
}
