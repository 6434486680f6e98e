/** A round-robin balancer in front of gateways that serve HTTP workers. */

import type { Clock, Timer } from '../../../../src/base/ports.ts'
import { CallsInFlight } from '../../../../src/gateways/calls-in-flight.ts'
import type { Gateway, GatewayComponents } from '../../../../src/gateways/gateway.ts'
import type { HttpExchange } from '../../../../src/gateways/http2/listener/exchange.ts'
import type { JobAction } from '../../../../src/gateways/http2/workers/assignment-actions.ts'
import { WorkerRoutes } from '../../../../src/gateways/http2/workers/worker-routes.ts'
import { Connection } from './connection.ts'

const CALLER = 'anonymous'
const BAD_GATEWAY: Response = { status: 502, headers: {}, body: '' }
/** The balancer's timeout. The workers ask a gateway to hold a request for 1 s. */
const TIMEOUT_MS = 6_000

const MAX_BODY_BYTES = 2 ** 24

export interface Response {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

/** The production routes of workers, without the HTTP server. */
export class WorkerGateway implements Gateway {
  readonly #calls = new CallsInFlight()
  readonly connections: Connection[] = []
  readonly #timers = new Set<Timer>()
  #components: GatewayComponents | undefined
  #routes: WorkerRoutes | undefined

  async start(components: GatewayComponents): Promise<void> {
    const after: Clock['after'] = (ms, fn) => {
      const timer = components.clock.after(ms, () => this.#timers.delete(timer) && fn())
      this.#timers.add(timer)
      return { cancel: () => this.#timers.delete(timer) && timer.cancel() }
    }
    const clock = Object.assign(Object.create(components.clock), { after })
    this.#components = Object.create(components, { clock: { value: clock } })
    this.#routes = new WorkerRoutes(this.#components!, this.#calls, { [CALLER]: ['*'] })
  }

  /** An open pool or channel always has a timer, an assignment or an instance. */
  inventory(agent: string): Record<'assignments' | 'timers' | 'instances', number> {
    const instances = Array.from(this.#components!.agents(agent)).filter(({ local }) => local).length
    return { assignments: this.#routes!.assignments.size, timers: this.#timers.size, instances }
  }

  accept(agent: string, clock: Clock, latency: () => number): Connection {
    const connection = new Connection(clock, this.#components!.clock, latency)
    this.connections.push(connection)
    this.#routes!.serveChannel(connection.socket, CALLER, agent)
    return connection
  }

  async serve(exchange: HttpExchange): Promise<void> {
    const [, collection, name, action] = exchange.path.split(/[/?]/)
    if (collection === 'jobs') await this.#routes!.update(exchange, CALLER, name!, action as JobAction, MAX_BODY_BYTES)
    else this.#routes!.pull(exchange, CALLER, name!)
  }

  handOver(): Promise<void> | undefined {
    return this.#routes!.handOver()
  }

  drain(): Promise<void> {
    this.#routes!.drain()
    return this.#calls.drain()
  }

  async stop(): Promise<void> {
    this.#routes?.stop()
  }
}

export class Balancer {
  /** The gateways that answer, by host. The balancer sends requests to the others too. */
  readonly reachable = new Map<number, WorkerGateway>()
  readonly #clock: Clock
  readonly #hosts: readonly number[]
  #turn = 0

  constructor(clock: Clock, hosts: readonly number[]) {
    this.#clock = clock
    this.#hosts = hosts
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#clock.after(ms, resolve))
  }

  /** Returns undefined if the next gateway is unreachable. */
  connect(agent: string, latency: () => number): Connection | undefined {
    return this.reachable.get(this.#nextHost())?.accept(agent, this.#clock, latency)
  }

  #nextHost(): number {
    return this.#hosts[this.#turn++ % this.#hosts.length]!
  }

  /** The response is lost if its gateway has become unreachable meanwhile. */
  post(path: string, data: unknown, wait: number): Promise<Response> {
    const host = this.#nextHost()
    const gateway = this.reachable.get(host)
    if (gateway === undefined) return Promise.resolve(BAD_GATEWAY)
    const { promise, resolve } = Promise.withResolvers<Response>()
    const timer = this.#clock.after(TIMEOUT_MS, () => exchange.answer(504, {}, ''))
    const exchange = {
      path,
      headers: { 'content-type': 'application/json', prefer: `wait=${wait}` },
      over: false,
      body: async () => Buffer.from(JSON.stringify(data) ?? ''),
      answer: (status: number, headers: Response['headers'], body: string): void => {
        timer.cancel()
        exchange.over = true
        resolve(this.reachable.get(host) === gateway ? { status, headers, body } : BAD_GATEWAY)
      }
    }
    gateway.serve(exchange as unknown as HttpExchange).catch(() => exchange.answer(503, {}, ''))
    return promise
  }
}
