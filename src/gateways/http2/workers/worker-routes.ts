/** The HTTP routes that workers use to fetch and complete jobs. */

import { MeshError } from '../../../../protocols/errors.ts'
import { parseFailure } from '../../../../protocols/http2/jobs.ts'
import { fromPlain } from '../../../../protocols/http2/plain.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import { PARAMETERS, parseQuery } from '../../../../protocols/http2/query.ts'
import type { JobAction } from '../../../../protocols/http2/resources.ts'
import { BoundedMap } from '../../../base/core/bounded-map.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { CallsInFlight } from '../../calls-in-flight.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../exchange.ts'
import { pollTimeOf, preferencesOf } from '../options.ts'
import { refuse } from '../refuse.ts'
import type { LeasedJob } from './leased-job.ts'
import type { KnownContracts } from './pool-contract.ts'
import { WorkerPool } from './worker-pool.ts'

const DEFAULT_LEASE_MS = 30_000
/** Even a pull that does not want to wait needs time to fetch a job that waits at its sender. */
const MIN_WAIT_MS = 100
/** The most agents whose contracts are remembered while they have no workers. */
const MAX_KNOWN_CONTRACTS = 1_024

/** Serves the routes by which a program hosts an agent: pull a job, extend its lease, reply or fail. */
export class WorkerRoutes {
  readonly #components: GatewayComponents
  readonly #calls: CallsInFlight
  readonly #allowed: ReadonlyMap<string, readonly string[]>
  readonly #pools = new Map<string, WorkerPool>()
  /** By id and caller, so that no caller can answer another's job. */
  readonly #jobs = new Map<string, LeasedJob>()
  readonly #contracts: KnownContracts = new BoundedMap(MAX_KNOWN_CONTRACTS)
  #stopped = false

  /** `allowed` lists the agent names that each caller may host. */
  constructor(
    components: GatewayComponents,
    calls: CallsInFlight,
    allowed: Readonly<Record<string, readonly string[]>>
  ) {
    this.#components = components
    this.#calls = calls
    this.#allowed = new Map(Object.entries(allowed))
  }

  pull(exchange: HttpExchange, caller: string, name: string): void {
    if (this.#stopped) throw stoppedError()
    if (!this.#allowed.get(caller)?.some((allowed) => allowed === name || allowed === '*')) {
      throw new MeshError(
        'ERR_FORBIDDEN',
        `"${caller}" may not host agent "${name}". List it in transports.http2.workers.`
      )
    }
    const refusal = this.#components.hostRefusal(caller, name)
    if (refusal !== undefined) throw refusal
    const { lease = DEFAULT_LEASE_MS, maxDuration } = parseQuery(exchange.path, PARAMETERS.jobs)
    this.#poolOf(caller, name, maxDuration).pull(exchange, lease, Math.max(pollTimeOf(exchange.headers), MIN_WAIT_MS))
  }

  /** Answers 204, or 410 if the worker must stop working on the job. */
  async update(exchange: HttpExchange, caller: string, id: string, action: JobAction, body: Uint8Array): Promise<void> {
    const job = this.#jobs.get(`${id}/${caller}`)
    const interruption =
      job === undefined
        ? 'The job has ended, its lease has expired, or it was pulled from another node.'
        : (job.takeInterruption() ?? (await this.#apply(exchange, job, action, body)))
    if (interruption === undefined) exchange.answer(204, {}, '')
    else refuse(exchange, { ...problemOf(new MeshError('ERR_SETTLED', interruption)), status: 410 })
  }

  stop(): void {
    this.#stopped = true
    for (const pool of this.#pools.values()) pool.close(stoppedError())
  }

  /** Returns the reason if the job was interrupted meanwhile. */
  async #apply(
    exchange: HttpExchange,
    job: LeasedJob,
    action: JobAction,
    body: Uint8Array
  ): Promise<string | undefined> {
    if (action === 'reply') return void job.reply(fromPlain(exchange.headers, body, exchange.limit))
    if (action === 'fail') return void job.fail(parseFailure(body, exchange.limit))
    if (action === 'parts') await job.part(fromPlain(exchange.headers, body, exchange.limit))
    else if (action === 'progress') await job.progress(fromPlain(exchange.headers, body, exchange.limit))
    else await this.#extend(exchange, job)
    return exchange.over ? undefined : job.takeInterruption()
  }

  /** With `prefer: wait`, the answer is held back so that a cancellation reaches the worker at once. */
  async #extend(exchange: HttpExchange, job: LeasedJob): Promise<void> {
    job.extend()
    const { wait } = preferencesOf(exchange.headers)
    if (wait === undefined) return
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#components.clock.after(Math.min(wait, job.leaseMs / 3), resolve)
    job.onInterrupt = resolve
    exchange.onGone = resolve
    await promise
    timer.cancel()
  }

  #poolOf(caller: string, name: string, maxDuration: number | undefined): WorkerPool {
    const key = JSON.stringify([caller, name, maxDuration])
    const known = this.#pools.get(key)
    if (known !== undefined) return known
    // A draining node keeps its pools for the jobs that cannot move, but announces no new agent.
    this.#calls.assertAccepting()
    const pool = new WorkerPool(this.#components, {
      name,
      maxDuration,
      contracts: this.#contracts,
      leased: (job) => this.#jobs.set(`${job.id}/${caller}`, job),
      ended: (job) => this.#jobs.delete(`${job.id}/${caller}`),
      closed: () => this.#pools.delete(key)
    })
    this.#pools.set(key, pool)
    return pool
  }
}
