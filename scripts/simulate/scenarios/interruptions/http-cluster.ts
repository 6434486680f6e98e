/** Two gateways behind a balancer, and two HTTP workers. */

import type { Platform } from '../../../../src/node/platform.ts'
import { Balancer, WorkerGateway } from '../http-workers/balancer.ts'
import { CLIENT, Cluster, WORKERS } from './cluster.ts'
import { HttpWorker } from './http-worker.ts'

export class HttpCluster extends Cluster {
  readonly dialect = 'http'
  readonly #balancer = new Balancer(this.world.time.clock(), WORKERS)
  readonly #workers = new Map<string, HttpWorker>()
  #starting: WorkerGateway | undefined

  protected override platformOf(host: number): Partial<Platform> {
    return host > CLIENT ? { gateways: [(this.#starting = new WorkerGateway())] } : {}
  }

  protected async launchWorker(host: number): Promise<void> {
    this.#balancer.reachable.set(host, this.#starting!)
    if (this.#workers.size < WORKERS.length) this.#startWorker()
  }

  #startWorker(): void {
    const worker = new HttpWorker(`worker-${this.#workers.size}`, this.#balancer, this.ledger)
    this.#workers.set(worker.name, worker)
    void worker.run()
  }

  /** The worker continues at another gateway. It has no other way to hand a job over. */
  handOver(): Promise<void> {
    return this.deploy(this.chance.pick(WORKERS), 1)
  }

  async kill(process: string): Promise<void> {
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
