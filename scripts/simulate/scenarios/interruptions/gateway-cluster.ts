/** Two gateways behind a balancer, and two workers outside the mesh. */

import type { Platform } from '../../../../src/node/platform.ts'
import { Balancer, WorkerGateway } from '../http-workers/balancer.ts'
import { CLIENT, Cluster, WORKERS } from './cluster.ts'

interface OutsideWorker {
  run(): Promise<void>
  kill(): void
}

export abstract class GatewayCluster<Worker extends OutsideWorker> extends Cluster {
  readonly isLocal = false
  protected readonly balancer: Balancer = new Balancer(this.world.time.clock(), WORKERS)
  protected readonly workers: Map<string, Worker> = new Map()
  #starting: WorkerGateway | undefined

  protected abstract newWorker(name: string): Worker

  protected override platformOf(host: number): Partial<Platform> {
    return host > CLIENT ? { gateways: [(this.#starting = new WorkerGateway())] } : {}
  }

  protected async launchWorker(host: number): Promise<void> {
    this.balancer.reachable.set(host, this.#starting!)
    if (this.workers.size < WORKERS.length) this.startWorker()
  }

  protected startWorker(): void {
    const name = `worker-${this.workers.size}`
    const worker = this.newWorker(name)
    this.workers.set(name, worker)
    void worker.run()
  }

  async kill(process: string): Promise<void> {
    this.note(`kill ${process}`)
    this.ledger.crashed(process)
    this.workers.get(process)!.kill()
    this.startWorker()
  }

  override crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) this.balancer.reachable.delete(host)
    return super.crash(...hosts)
  }

  override stop(): Promise<void> {
    for (const worker of this.workers.values()) worker.kill()
    return super.stop()
  }
}
