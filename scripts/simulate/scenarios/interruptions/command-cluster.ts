/** Two gateways behind a balancer, and two workers that use the route `commands`. */

import type { Platform } from '../../../../src/node/platform.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Balancer, type Response, WorkerGateway } from '../http-workers/balancer.ts'
import { CLIENT, Cluster, WORKERS } from './cluster.ts'
import { CommandWorker } from './command-worker.ts'
import type { Dialect } from './generator.ts'

const RETRY_MS = 20

export class CommandCluster extends Cluster {
  readonly dialect: Dialect
  readonly #clock = this.world.time.clock()
  readonly #balancer = new Balancer(this.#clock, WORKERS)
  readonly #workers = new Map<string, CommandWorker>()
  /** With a latency, requests overtake each other and calls cross outcomes. */
  readonly #maxLatencyMs = this.chance.pick([0, 3, 3, 80])
  #starting: WorkerGateway | undefined

  constructor(sim: SimulationRun) {
    super(sim)
    this.dialect = this.chance.pick(['node', 'waits'])
  }

  protected override platformOf(host: number): Partial<Platform> {
    return host > CLIENT ? { gateways: [(this.#starting = new WorkerGateway())] } : {}
  }

  protected async launchWorker(host: number): Promise<void> {
    this.#balancer.reachable.set(host, this.#starting!)
    if (this.#workers.size < WORKERS.length) this.#startWorker()
  }

  #startWorker(): void {
    const worker = new CommandWorker(`worker-${this.#workers.size}`, {
      ledger: this.ledger,
      post: (path, data, wait) => this.#post(path, data, wait),
      sleep: (ms) => this.#balancer.sleep(ms),
      quiet: () => new Promise((resolve) => this.#clock.endOfIteration(resolve))
    })
    this.#workers.set(worker.name, worker)
    void worker.run()
  }

  async #post(path: string, data: unknown, wait: number): Promise<Response> {
    const travel = async (): Promise<unknown> =>
      this.#maxLatencyMs > 0 && this.#balancer.sleep(this.chance.between(0, this.#maxLatencyMs))
    for (;;) {
      await travel()
      const response = await this.#balancer.post(path, data, wait)
      await travel()
      if (response.status < 500) return response
      await this.#balancer.sleep(RETRY_MS)
    }
  }

  /** A deployment replaces the worker, a gateway or both at once. */
  async handOver(process: string): Promise<void> {
    const part = this.chance.pick(['worker', 'gateway', 'both'])
    if (part !== 'gateway') {
      this.note(`drain ${process}`)
      this.#workers.get(process)!.leave()
      this.#startWorker()
    }
    if (part !== 'worker') await this.deploy(this.chance.pick(WORKERS))
  }

  async kill(process: string): Promise<void> {
    // An undo cannot move, and neither can a step whose outer step has ended. A gateway's crash would repeat them.
    const hasOrphans = this.#workers.values().some((worker) => worker.hasOrphans)
    const mayUndo = this.ledger.jobs.values().some(({ data }) => data.program.undoes)
    if (!mayUndo && !hasOrphans && this.chance.happens(0.5)) {
      const host = this.chance.pick(WORKERS)
      this.note(`kill the gateway ${host}`)
      await this.crash(host)
      return this.start(host)
    }
    this.note(`kill ${process}`)
    this.ledger.crashed(process)
    this.#workers.get(process)!.kill()
    this.#startWorker()
  }

  override crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) this.#balancer.reachable.delete(host)
    return super.crash(...hosts)
  }

  override stop(): Promise<void> {
    for (const worker of this.#workers.values()) worker.kill()
    return super.stop()
  }
}
