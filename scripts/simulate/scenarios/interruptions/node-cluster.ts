/** Two nodes whose handlers run the programs. */

import type { Agent } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { RunningHost } from '../paged-groups/simulated-hosts.ts'
import { Cluster, WORKERS } from './cluster.ts'
import type { Dialect } from './generator.ts'
import { startWorker } from './node-worker.ts'

interface Worker {
  agent: Agent
}

export class NodeCluster extends Cluster<Worker> {
  readonly dialect: Dialect
  readonly isLocal = true
  /** With 1, parents and children compete for a slot. */
  readonly #concurrency = this.chance.pick([1, 4, 4])

  constructor(sim: SimulationRun, dialect: Exclude<Dialect, 'http'>) {
    super(sim)
    this.dialect = dialect
  }

  protected async launchWorker(_host: number, running: RunningHost<Worker>): Promise<void> {
    const { node, name, slot } = running
    running.agent = await startWorker(node, {
      concurrency: this.#concurrency,
      observe: (id, data, signal) => this.ledger.started(id, data, name, signal),
      sleep: (ms) => new Promise((resolve) => slot.clock.after(ms, resolve))
    })
  }

  async handOver(process: string): Promise<void> {
    const host = this.#hostOf(process)
    if (this.chance.happens(0.4)) return this.deploy(host)
    const running = this.running.get(host)!
    this.note(`close the agent of ${process}`)
    await this.run(running.agent!.close())
    await this.run(this.launchWorker(host, running))
  }

  async kill(process: string): Promise<void> {
    const host = this.#hostOf(process)
    this.note(`kill ${this.running.get(host)!.name}`)
    this.ledger.crashed(this.running.get(host)!.name)
    await this.crash(host)
    await this.start(host)
  }

  #hostOf(process: string): number {
    return WORKERS.find((host) => this.running.get(host)!.name === process) ?? WORKERS[0]
  }
}
