/** Three voters, a client, and gateways without disks behind a round-robin balancer. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import type { Platform } from '../../../../src/node/platform.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import { Balancer, WorkerGateway } from './balancer.ts'

export const CLIENT = 4
export const GATEWAYS = [5, 6, 7] as const

export class Cluster extends SimulatedHosts<object> {
  client!: { readonly node: Node; readonly front: Agent }
  readonly balancer = new Balancer(this.world.time.clock(), GATEWAYS)
  #starting: WorkerGateway | undefined

  constructor(sim: SimulationRun) {
    super(sim, { group: JOBS_GROUP, hasDisk: (host) => host in MEMBERS })
  }

  protected override platformOf(host: number): Partial<Platform> {
    return host > CLIENT ? { gateways: [(this.#starting = new WorkerGateway())] } : {}
  }

  protected async launch(host: number, { node }: RunningHost<object>): Promise<void> {
    if (host === CLIENT) this.client = { node, front: await node.agent('front') }
    else this.balancer.reachable.set(host, this.#starting!)
  }

  /** `timeout` bounds the drain. */
  async deploy(host: number, timeout: number): Promise<void> {
    await this.run(this.running.get(host)!.node.stop({ timeout }))
    await this.crash(host)
    await this.start(host)
  }

  override crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) this.balancer.reachable.delete(host)
    return super.crash(...hosts)
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}
