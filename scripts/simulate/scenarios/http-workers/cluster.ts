/** One or three voters, a client, and gateways without disks behind a round-robin balancer. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import type { Platform } from '../../../../src/node/platform.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import { Balancer, WorkerGateway } from './balancer.ts'

export const CLIENT = 4
export const GATEWAYS = [5, 6, 7] as const

export class Cluster extends SimulatedHosts<object> {
  client!: { readonly node: Node; readonly front: Agent }
  readonly balancer = new Balancer(this.world.time.clock(), GATEWAYS)
  readonly voters: number[]
  readonly #sim: SimulationRun
  readonly #maxLatencyMs = this.chance.pick([0, 3, 80])
  #starting: WorkerGateway | undefined

  /** Most seeds have one voter, because the heartbeats of three would take most of their time. */
  constructor(sim: SimulationRun) {
    const voters = sim.chance.happens(0.2) ? 3 : 1
    super(sim, { group: JOBS_GROUP, voters, hasDisk: (host) => host in MEMBERS })
    this.voters = MEMBERS.slice(0, voters)
    this.#sim = sim
  }

  /** Draws the time in ms that a message takes between a worker that uses commands and a gateway. */
  latency(): number {
    return this.chance.between(0, this.#maxLatencyMs)
  }

  /** Fails the run without an exception, which would only end a worker's loop. */
  must(holds: boolean, invariant: string, details: Record<string, unknown> = {}): void {
    if (!holds) this.#sim.violation ??= new Violation(invariant, { at: this.world.time.now, ...details })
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
    for (const host of hosts) {
      const end = this.chance.pick(['cut', 'cut', 'stall'] as const)
      for (const connection of this.balancer.reachable.get(host)?.connections ?? []) connection[end]()
      this.balancer.reachable.delete(host)
    }
    return super.crash(...hosts)
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}
