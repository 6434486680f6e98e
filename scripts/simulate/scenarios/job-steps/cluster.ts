/** Three voters, a client and a pool of workers. Only the voters have disks. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import { Ledger, type Process } from './ledger.ts'
import { Operator } from './operator.ts'
import { startWorker } from './worker.ts'

/** The client also hosts the broken worker. */
export const CLIENT = 4
export const WORKERS = [5, 6] as const

export class Cluster extends SimulatedHosts<{ process: Process }> {
  readonly ledger = new Ledger(() => this.world.time.now)
  operator!: Operator
  readonly #hasBrokenWorker = this.chance.happens(0.3)
  readonly #concurrency = this.chance.pick([1, 1, 3])

  constructor(sim: SimulationRun) {
    super(sim, { group: JOBS_GROUP, hasDisk: (host) => host in MEMBERS })
  }

  protected async launch(host: number, running: RunningHost<{ process: Process }>): Promise<void> {
    const { node, name, slot } = running
    const environment = {
      ledger: this.ledger,
      chance: this.chance,
      process: (running.process = { name, isFaulty: false }),
      isBroken: host === CLIENT,
      concurrency: this.#concurrency,
      note: (text: string) => this.note(`${name} ${text}`),
      sleep: (ms: number) => new Promise<void>((resolve) => slot.clock.after(ms, resolve))
    }
    if (host !== CLIENT || this.#hasBrokenWorker) await startWorker(node, environment)
    if (host === CLIENT) this.operator = new Operator(await node.agent('front'), node.jobs, environment)
  }

  /** Call before a fault that may cost the worker its steps in flight. */
  markFaulty(worker: number): void {
    this.running.get(worker)!.process!.isFaulty = true
  }

  /** Stops the hosts gracefully, all at once, and starts their successors. */
  async deploy(...hosts: number[]): Promise<void> {
    this.note(`deploy ${hosts}`)
    await this.run(Promise.all(hosts.map((host) => this.running.get(host)!.node.stop())))
    await this.crash(...hosts)
    for (const host of hosts) await this.start(host)
  }

  /** Ends at the first violation. */
  override until(invariant: string, holds: () => Promise<boolean>): Promise<void> {
    return super.until(invariant, () => (this.ledger.violation ? Promise.reject(this.ledger.violation) : holds()))
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}
