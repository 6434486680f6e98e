/** The HTTP routes that workers use to fetch and complete assignments. */

import { MeshError } from '../../../../protocols/errors.ts'
import { type Hello, MAX_MESSAGE_BYTES } from '../../../../protocols/http2/channel.ts'
import type { PoolSpec } from '../../../../protocols/http2/jobs.ts'
import { PARAMETERS, parseQuery } from '../../../../protocols/http2/query.ts'
import { checkLevelOfPull } from '../../../../protocols/http2/worker-level.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { sleep } from '../../../base/deadline.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { CallsInFlight } from '../../calls-in-flight.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { UpgradeExchange } from '../listener/upgrade.ts'
import { pollTimeOf, preferencesOf } from '../options.ts'
import { refuse, usageProblem } from '../refuse.ts'
import { type Assignment, leaseKeyOf } from './assignment.ts'
import { GONE, isWait, type JobAction } from './assignment-actions.ts'
import { AssignmentRouter, type AssignmentRouterHost } from './assignment-router.ts'
import type { KnownContracts } from './pool-contract.ts'
import { WorkerJudge } from './worker-judge.ts'
import { WorkerPool } from './worker-pool.ts'
import { type MessageSocket, WorkerSocket } from './worker-socket.ts'

const DEFAULT_LEASE_MS = 30_000
/** Even a pull that does not want to wait needs time to fetch work that waits at its sender. */
const MIN_WAIT_MS = 100
/** The most agents whose contracts are remembered while they have no workers. */
const MAX_KNOWN_CONTRACTS = 1_024
/** The types are part of each assignment's id, which must fit in a URL. */
const MAX_TYPES_BYTES = 2_048
/** The least time between two notices that a worker's request or its answer is still travelling. */
const NOTICE_MS = 250
/** How long a drain waits for the workers of its channels to appear at other gateways. */
const HAND_OVER_MS = 1_000
const HAND_OVER_POLL_MS = 20
const NO_UPGRADE =
  'This route needs a WebSocket over HTTP/1.1. Let the proxy pass the headers Upgrade and Connection to the gateway.'
const NOTHING = new Uint8Array(0)

/** Serves the routes by which a program hosts an agent: pull an assignment, extend its lease, reply or fail. */
export class WorkerRoutes implements AssignmentRouterHost {
  readonly assignments: Map<string, Assignment> = new Map()
  readonly #components: GatewayComponents
  readonly #calls: CallsInFlight
  readonly #allowed: ReadonlyMap<string, readonly string[]>
  readonly #router: AssignmentRouter
  readonly #pools = new Map<string, WorkerPool>()
  /** Also has the retired pools that still hold assignments. */
  readonly #openPools = new Set<WorkerPool>()
  readonly #sockets = new Set<WorkerSocket>()
  readonly #judges = new Map<string, WorkerJudge>()
  #isHandingOver = false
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
    return this.#stopped || this.#isHandingOver || this.#calls.isDraining
  }

  pull(exchange: HttpExchange, caller: string, agent: string): void {
    this.checkHost(caller, agent)
    checkLevelOfPull(exchange.path)
    const query = parseQuery(exchange.path, PARAMETERS.jobs)
    const { lease = DEFAULT_LEASE_MS, maxDuration, idempotent, type = [], stream = [] } = query
    const commands = query.commands || undefined
    // A draining gateway gets no new assignments, so it must not keep a worker from the others.
    const wait = Math.max(this.isLeaving ? 0 : pollTimeOf(exchange.headers), MIN_WAIT_MS)
    const pool = this.#poolOf(caller, { agent, ...typesOf(type, stream), idempotent, maxDuration, commands })
    pool.pull(exchange, lease, wait, commands ?? query.confirm ?? false)
  }

  async openChannel(exchange: HttpExchange, caller: string, agent: string): Promise<void> {
    this.checkHost(caller, agent)
    if (!(exchange instanceof UpgradeExchange)) return refuse(exchange, usageProblem(426, NO_UPGRADE))
    this.assertStaying()
    await exchange.accept(MAX_MESSAGE_BYTES, (opened) => {
      const socket = this.serveChannel(opened, caller, agent)
      const expiry = exchange.scheduleExpiry?.(() => socket.close())
      exchange.onClosed = () => expiry?.cancel()
    })
  }

  serveChannel(opened: MessageSocket, caller: string, agent: string): WorkerSocket {
    const socket: WorkerSocket = new WorkerSocket(opened, {
      clock: this.#components.clock,
      limit: this.#components.decoding,
      checkHost: () => this.checkHost(caller, agent),
      poolOf: (hello) => this.#poolOfChannel(caller, agent, hello, socket),
      knownPoolOf: (hello) => this.#pools.get(keyOf(caller, specOfChannel(agent, hello), hello)),
      silenceOfLeader: () => this.#router.silenceOfLeader(agent),
      locate: (id, instance) => this.#locate(caller, id, instance),
      closed: () => this.#sockets.delete(socket)
    })
    this.#sockets.add(socket)
    if (this.isLeaving) socket.close()
    return socket
  }

  assertStaying(): void {
    if (this.isLeaving) throw new MeshError('ERR_OVERLOADED', 'The node is draining. Connect to another gateway.')
  }

  #poolOfChannel(caller: string, agent: string, hello: Hello, socket: WorkerSocket): WorkerPool {
    this.assertStaying()
    const pool = this.#poolOf(caller, specOfChannel(agent, hello), hello)
    pool.connect(socket)
    return pool
  }

  async #locate(
    caller: string,
    id: string,
    instance: (() => Promise<string>) | undefined
  ): Promise<Assignment | 'elsewhere' | 'over'> {
    const path = `/jobs/${encodeURIComponent(id)}/extend`
    const request = {
      op: 'update',
      action: 'extend',
      caller,
      path,
      body: NOTHING,
      limit: this.#components.decoding
    } as const
    const answer = await this.#router
      .route(id, { ...request, follows: instance && true }, instance)
      .catch(() => undefined)
    if (answer?.status === GONE) return 'over'
    const held = this.assignments.get(leaseKeyOf(id, caller))
    return held === undefined || held.isInterrupted ? 'elsewhere' : held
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
    this.#pools.get(keyOf(caller, spec))?.watchIdle()
  }

  instanceOf(caller: string, spec: PoolSpec): Promise<string> {
    return this.#poolOf(caller, spec).instance()
  }

  /** Closes the channels. Resolves once each of their agents has an instance elsewhere, or has had time to get one. */
  handOver(): Promise<void> | undefined {
    if (this.#sockets.size === 0) return undefined
    const { clock, agents } = this.#components
    const names = [...this.#judges.keys()]
    const deadline = clock.monotonic() + HAND_OVER_MS
    const hasMoved = (name: string): boolean => Iterator.from(agents(name)).some(({ local }) => !local)
    this.#isHandingOver = true
    for (const socket of this.#sockets) socket.close()
    return (async () => {
      while (!this.#stopped && clock.monotonic() < deadline && !names.every(hasMoved))
        await sleep(clock, HAND_OVER_POLL_MS)
    })()
  }

  /** Resolves once the requests and plain messages have ended. The node no longer sees those of a retired pool. */
  async drain(): Promise<void> {
    for (const pool of this.#pools.values()) pool.dismiss()
    while (!this.#stopped && this.#openPools.values().some((pool) => pool.hasUnmovableWork))
      await sleep(this.#components.clock, HAND_OVER_POLL_MS)
  }

  stop(): void {
    this.#stopped = true
    for (const socket of this.#sockets) socket.close()
    for (const pool of this.#openPools) pool.close(stoppedError())
  }

  #poolOf(caller: string, given: PoolSpec, hello?: Hello): WorkerPool {
    if (this.#stopped) throw stoppedError()
    const spec = specOf(given)
    const key = keyOf(caller, spec, hello)
    const known = this.#pools.get(key)
    if (known !== undefined) return known
    // A draining node keeps its pools for the assignments that cannot move, but announces no new agent.
    this.#calls.assertAccepting()
    const judge = hello && (this.#judges.get(spec.agent) ?? new WorkerJudge(this.#components, spec.agent))
    const pool: WorkerPool = new WorkerPool(this.#components, {
      caller,
      spec,
      hello,
      judge,
      contracts: this.#contracts,
      assignments: this.assignments,
      retired: () => {
        this.#pools.delete(key)
        judge?.forget(pool)
        if (judge?.workers.size === 0) this.#judges.delete(spec.agent)
      },
      closed: () => this.#openPools.delete(pool)
    })
    if (judge !== undefined) this.#judges.set(spec.agent, judge)
    judge?.workers.add(pool)
    this.#openPools.add(pool)
    this.#pools.set(key, pool)
    return pool
  }
}

/** Throws `ERR_USAGE`. */
function typesOf(type: readonly string[], stream: readonly string[]): Pick<PoolSpec, 'types' | 'streams'> {
  const [types, streams] = [[...type, ...stream], stream].map((list) =>
    list.length === 0 || type.includes('*') ? undefined : [...new Set(list)].sort()
  )
  if (Buffer.byteLength(String([types, streams])) > MAX_TYPES_BYTES)
    throw new MeshError('ERR_USAGE', `The types of a pull exceed ${MAX_TYPES_BYTES} bytes. Pull all types instead.`)
  return { types, streams }
}

/** Throws `ERR_USAGE`. */
function specOfChannel(agent: string, { operations, idempotent, maxDuration }: Hello): PoolSpec {
  const [type, stream] = [operations, operations.filter((one) => one.stream)].map((list) => list.map((one) => one.type))
  const types = operations.length === 0 ? { types: [] } : typesOf(type!, stream!)
  return { agent, ...types, idempotent, maxDuration, commands: true }
}

function keyOf(caller: string, spec: PoolSpec, hello?: Hello): string {
  return JSON.stringify([caller, specOf(spec), hello])
}

/** Has its members in a fixed order, and no others. */
function specOf({ agent, types, streams, idempotent, maxDuration, commands }: PoolSpec): PoolSpec {
  return { agent, types, streams, idempotent, maxDuration, commands }
}

type Content = Record<'contentType' | 'dataForm', string | undefined>
