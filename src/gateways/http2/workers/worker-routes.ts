/** The HTTP routes that workers use to fetch and complete assignments. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { PoolSpec } from '../../../../protocols/http2/jobs.ts'
import { PARAMETERS, parseQuery } from '../../../../protocols/http2/query.ts'
import type { JobAction } from '../../../../protocols/http2/resources.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { CallsInFlight } from '../../calls-in-flight.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { pollTimeOf, preferencesOf } from '../options.ts'
import type { Assignment } from './assignment.ts'
import { GONE, isWait } from './assignment-actions.ts'
import { AssignmentRouter, type AssignmentRouterHost } from './assignment-router.ts'
import type { KnownContracts } from './pool-contract.ts'
import { WorkerPool } from './worker-pool.ts'

const DEFAULT_LEASE_MS = 30_000
/** Even a pull that does not want to wait needs time to fetch work that waits at its sender. */
const MIN_WAIT_MS = 100
/** The most agents whose contracts are remembered while they have no workers. */
const MAX_KNOWN_CONTRACTS = 1_024
/** The types are part of each assignment's id, which must fit in a URL. */
const MAX_TYPES_BYTES = 2_048
/** The least time between two notices that a worker's request or its answer is still travelling. */
const NOTICE_MS = 250
const NOTHING = new Uint8Array(0)

/** Serves the routes by which a program hosts an agent: pull an assignment, extend its lease, reply or fail. */
export class WorkerRoutes implements AssignmentRouterHost {
  readonly assignments: Map<string, Assignment> = new Map()
  readonly #components: GatewayComponents
  readonly #calls: CallsInFlight
  readonly #allowed: ReadonlyMap<string, readonly string[]>
  readonly #router: AssignmentRouter
  readonly #pools = new Map<string, WorkerPool>()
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
    this.#router = new AssignmentRouter(components, this)
  }

  get isLeaving(): boolean {
    return this.#stopped || this.#calls.isDraining
  }

  pull(exchange: HttpExchange, caller: string, agent: string): void {
    this.checkHost(caller, agent)
    const query = parseQuery(exchange.path, PARAMETERS.jobs)
    const { lease = DEFAULT_LEASE_MS, maxDuration, idempotent, type = [], stream = [] } = query
    const commands = query.commands || undefined
    const [types, streams] = [[...type, ...stream], stream].map((list) =>
      list.length === 0 || type.includes('*') ? undefined : [...new Set(list)].sort()
    )
    if (Buffer.byteLength(String([types, streams])) > MAX_TYPES_BYTES)
      throw new MeshError('ERR_USAGE', `The types of a pull exceed ${MAX_TYPES_BYTES} bytes. Pull all types instead.`)
    // A draining gateway gets no new assignments, so it must not keep a worker from the others.
    const wait = Math.max(this.isLeaving ? 0 : pollTimeOf(exchange.headers), MIN_WAIT_MS)
    const pool = this.#poolOf(caller, { agent, types, streams, idempotent, maxDuration, commands })
    pool.pull(exchange, lease, wait, commands ?? query.confirm ?? false)
  }

  /** Keeps the lease while a request or its answer advances, whichever gateway holds the assignment. */
  #follow(exchange: HttpExchange, caller: string, id: string): void {
    const { clock } = this.#components
    let due: number | undefined
    exchange.onProgress = () => {
      due ??= clock.monotonic() + NOTICE_MS
      if (clock.monotonic() < due) return
      due = Number.POSITIVE_INFINITY
      const path = `/jobs/${encodeURIComponent(id)}/extend?transfer=true`
      const notice = { op: 'update', action: 'extend', caller, path, body: NOTHING, limit: exchange.limit } as const
      void this.#router
        .route(id, notice)
        .catch(() => undefined)
        .then((answer) => {
          if (answer?.status !== GONE) due = clock.monotonic() + NOTICE_MS
        })
    }
  }

  async update(exchange: HttpExchange, caller: string, id: string, action: JobAction, maxBytes: number): Promise<void> {
    this.#follow(exchange, caller, id)
    const body = await exchange.body(maxBytes)
    const { path, headers, limit } = exchange
    const wait = preferencesOf(headers).wait === undefined ? undefined : Math.ceil(pollTimeOf(headers))
    const content = { contentType: headers['content-type'], dataForm: headers['ce-phoenixdata'] } as Content
    const departure = isWait(action, path) ? new AbortController() : undefined
    if (departure !== undefined) exchange.onGone = () => departure.abort()
    const request = { caller, path, wait, action, body, limit, signal: departure?.signal, ...content }
    const answer = await this.#router.route(id, { op: 'update', ...request })
    const { status, contentType, idempotencyKey } = answer
    const described = {
      ...(contentType && { 'content-type': contentType }),
      ...(idempotencyKey && { 'idempotency-key': idempotencyKey })
    }
    this.#follow(exchange, caller, id)
    exchange.answer(status, described, answer.body ?? '')
  }

  checkHost(caller: string, agent: string): void {
    if (!this.#allowed.get(caller)?.some((allowed) => allowed === agent || allowed === '*')) {
      const message = `"${caller}" may not host agent "${agent}". List it in transports.http2.workers.`
      throw new MeshError('ERR_FORBIDDEN', message)
    }
    const refusal = this.#components.hostRefusal(caller, agent)
    if (refusal !== undefined) throw refusal
  }

  keepPool(caller: string, spec: PoolSpec): void {
    this.#pools.get(JSON.stringify([caller, specOf(spec)]))?.watchIdle()
  }

  instanceOf(caller: string, spec: PoolSpec): Promise<string> {
    return this.#poolOf(caller, spec).instance()
  }

  drain(): void {
    for (const pool of this.#pools.values()) pool.dismiss()
  }

  stop(): void {
    this.#stopped = true
    for (const pool of this.#pools.values()) pool.close(stoppedError())
  }

  #poolOf(caller: string, given: PoolSpec): WorkerPool {
    if (this.#stopped) throw stoppedError()
    const spec = specOf(given)
    const key = JSON.stringify([caller, spec])
    const known = this.#pools.get(key)
    if (known !== undefined) return known
    // A draining node keeps its pools for the assignments that cannot move, but announces no new agent.
    this.#calls.assertAccepting()
    const pool = new WorkerPool(this.#components, {
      caller,
      spec,
      contracts: this.#contracts,
      assignments: this.assignments,
      closed: () => this.#pools.delete(key)
    })
    this.#pools.set(key, pool)
    return pool
  }
}

/** Has its members in a fixed order, and no others. */
function specOf({ agent, types, streams, idempotent, maxDuration, commands }: PoolSpec): PoolSpec {
  return { agent, types, streams, idempotent, maxDuration, commands }
}

type Content = Record<'contentType' | 'dataForm', string | undefined>
