/** Workers that use the route `commands`. */

import type { SimulationRun } from '../../simulation-run.ts'
import type { Response } from '../http-workers/balancer.ts'
import { WORKERS } from './cluster.ts'
import { CommandWorker } from './command-worker.ts'
import { GatewayCluster } from './gateway-cluster.ts'
import { type Dialect, silenced } from './generator.ts'
import type { Program } from './program.ts'

const RETRY_MS = 20
const SLOW_LATENCY_MS = 80

export class CommandCluster extends GatewayCluster<CommandWorker> {
  readonly dialect: Dialect
  readonly #clock = this.world.time.clock()
  /** With a latency, requests overtake each other and calls cross outcomes. */
  readonly #maxLatencyMs = this.chance.pick([0, 3, 3, SLOW_LATENCY_MS])

  constructor(sim: SimulationRun) {
    super(sim)
    this.ledger.hasRoundTrips = true
    this.dialect = this.chance.pick(['node', 'waits'])
  }

  override generate(): Program {
    const program = super.generate()
    // Any round trip can be slow, because a request may cross the mesh to another gateway.
    return JSON.parse(JSON.stringify(program), (_, part) =>
      part?.kind === 'outer' ? { ...part, body: silenced(part.body, false) } : part
    )
  }

  protected newWorker(name: string): CommandWorker {
    return new CommandWorker(name, {
      ledger: this.ledger,
      post: (path, data, wait) => this.#post(path, data, wait),
      sleep: (ms) => this.balancer.sleep(ms),
      quiet: () => new Promise((resolve) => this.#clock.endOfIteration(resolve))
    })
  }

  async #post(path: string, data: unknown, wait: number): Promise<Response> {
    const travel = async (): Promise<unknown> =>
      this.#maxLatencyMs > 0 && this.balancer.sleep(this.chance.between(0, this.#maxLatencyMs))
    for (;;) {
      await travel()
      const response = await this.balancer.post(path, data, wait)
      await travel()
      if (response.status < 500) return response
      await this.balancer.sleep(RETRY_MS)
    }
  }

  /** A deployment replaces the worker, a gateway or both at once. */
  async handOver(process: string): Promise<void> {
    const part = this.chance.pick(['worker', 'gateway', 'both'])
    if (part !== 'gateway') {
      this.note(`drain ${process}`)
      this.workers.get(process)!.leave()
      this.startWorker()
    }
    if (part !== 'worker') await this.deploy(this.chance.pick(WORKERS))
  }

  override async kill(process: string): Promise<void> {
    // An undo cannot move, and neither can a step whose outer step has ended. A gateway's crash would repeat them.
    const hasOrphans = this.workers.values().some((worker) => worker.hasOrphans)
    const mayUndo = this.ledger.jobs.values().some(({ data }) => data.program.undoes)
    if (!mayUndo && !hasOrphans && this.chance.happens(0.5)) {
      const host = this.chance.pick(WORKERS)
      this.note(`kill the gateway ${host}`)
      await this.crash(host)
      return this.start(host)
    }
    return super.kill(process)
  }
}
