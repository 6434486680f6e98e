/** Three voters, a client, and gateways without disks behind a round-robin balancer. */

import { type JobAction, routeOf } from '../../../../protocols/http2/resources.ts'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import { CallsInFlight } from '../../../../src/gateways/calls-in-flight.ts'
import type { Gateway, GatewayComponents } from '../../../../src/gateways/gateway.ts'
import type { HttpExchange } from '../../../../src/gateways/http2/listener/exchange.ts'
import { WorkerRoutes } from '../../../../src/gateways/http2/workers/worker-routes.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import type { Platform } from '../../../../src/node/platform.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { MEMBERS } from '../paged-groups/hosts.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'

export const CLIENT = 4
export const GATEWAYS = [5, 6, 7] as const
const CALLER = 'anonymous'
const BAD_GATEWAY: Response = { status: 502, body: '' }
/** The balancer's timeout. The workers ask a gateway to hold a request for 1 s. */
const TIMEOUT_MS = 6_000

export interface Response {
  readonly status: number
  readonly body: string
}

/** The production routes of workers, without the HTTP server. */
class WorkerGateway implements Gateway {
  readonly #calls = new CallsInFlight()
  #routes: WorkerRoutes | undefined

  async start(components: GatewayComponents): Promise<void> {
    this.#routes = new WorkerRoutes(components, this.#calls, { [CALLER]: ['*'] })
  }

  async serve(exchange: HttpExchange, body: Uint8Array): Promise<void> {
    const route = routeOf(exchange.path) as { agent?: string; id: string; action: JobAction }
    if (route.agent === undefined) await this.#routes!.update(exchange, CALLER, route.id, route.action, body)
    else this.#routes!.pull(exchange, CALLER, route.agent)
  }

  drain(): Promise<void> {
    this.#routes!.drain()
    return this.#calls.drain()
  }

  async stop(): Promise<void> {
    this.#routes?.stop()
  }
}

export class Cluster extends SimulatedHosts<object> {
  client!: { readonly node: Node; readonly front: Agent }
  /** The gateways that answer. The balancer sends requests to the others too. */
  readonly reachable = new Map<number, WorkerGateway>()
  readonly #clock = this.world.time.clock()
  #starting: WorkerGateway | undefined
  #turn = 0

  constructor(sim: SimulationRun) {
    super(sim, { group: JOBS_GROUP, hasDisk: (host) => host in MEMBERS })
  }

  protected override platformOf(host: number): Partial<Platform> {
    return host > CLIENT ? { gateways: [(this.#starting = new WorkerGateway())] } : {}
  }

  protected async launch(host: number, { node }: RunningHost<object>): Promise<void> {
    if (host === CLIENT) this.client = { node, front: await node.agent('front') }
    else this.reachable.set(host, this.#starting!)
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#clock.after(ms, resolve))
  }

  /** The response is lost if its gateway has become unreachable meanwhile. */
  post(path: string, data: unknown, wait: number): Promise<Response> {
    const host = GATEWAYS[this.#turn++ % GATEWAYS.length]!
    const gateway = this.reachable.get(host)
    if (gateway === undefined) return Promise.resolve(BAD_GATEWAY)
    const { promise, resolve } = Promise.withResolvers<Response>()
    const timer = this.#clock.after(TIMEOUT_MS, () => exchange.answer(504, {}, ''))
    const exchange = {
      path,
      headers: { 'content-type': 'application/json', prefer: `wait=${wait}` },
      over: false,
      answer: (status: number, _headers: object, body: string): void => {
        timer.cancel()
        exchange.over = true
        resolve(this.reachable.get(host) === gateway ? { status, body } : BAD_GATEWAY)
      }
    }
    const body = Buffer.from(JSON.stringify(data) ?? '')
    gateway.serve(exchange as unknown as HttpExchange, body).catch(() => exchange.answer(503, {}, ''))
    return promise
  }

  /** `timeout` bounds the drain. */
  async deploy(host: number, timeout: number): Promise<void> {
    await this.run(this.running.get(host)!.node.stop({ timeout }))
    await this.crash(host)
    await this.start(host)
  }

  override crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) this.reachable.delete(host)
    return super.crash(...hosts)
  }

  override run<T>(promise: Promise<T>): Promise<T> {
    return super.run(promise)
  }
}
