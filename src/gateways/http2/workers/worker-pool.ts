/** Assigns an agent's work to the HTTP workers that poll for them. */

import { randomUUID } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { encodeTicket, type PoolSpec } from '../../../../protocols/http2/jobs.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import type { Agent } from '../../../agent/agent.ts'
import { CallContext, type ReceiveContext } from '../../../agent/handlers/context.ts'
import type { ExternalSlots } from '../../../agent/handlers/handler-queue.ts'
import { pause } from '../../../agent/handlers/step-options.ts'
import { type StepHost, unstoredStepReporter } from '../../../agent/handlers/steps.ts'
import type { Context } from '../../../agent/types.ts'
import { RETURNED } from '../../../agent/work-item.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { OperationDescription } from '../../../contracts/types.ts'
import { validating } from '../../../contracts/validate.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { refuse } from '../refuse.ts'
import { Assignment, type AssignmentHost, deliveryOf, leaseKeyOf, PENDING, portableJobOf } from './assignment.ts'
import { type KnownContracts, PoolContract } from './pool-contract.ts'

/** The most assignments of each kind that one pool runs at once. */
const MAX_RUNNING = 4_096
/** The least time for which a pool outlives its last worker. It covers the delay before a retry. */
const MIN_IDLE_MS = 5_000
/** While other nodes host the agent too, the oldest pull ends this often, so that idle workers visit every gateway. */
const ROTATION_MS = 500
/** How long a replicated job holds a slot while the voters record its key. It then goes back. */
const RECORD_MS = 2_000

export interface WorkerPoolOptions {
  caller: string
  spec: PoolSpec
  contracts: KnownContracts
  /** The pool keeps its leased assignments in here, by key, until the voters have their outcomes. */
  assignments: Map<string, Assignment>
  closed(): void
}

interface Pull {
  readonly exchange: HttpExchange
  readonly leaseMs: number
  readonly confirms: boolean
  /** In monotonic ms. */
  readonly arrivedAt: number
  readonly timer: Timer
}

interface Offer {
  readonly id: string
  readonly message: Message
  isReady: boolean
}

/**
 * The HTTP workers of one agent, as a single instance whose free slots are the waiting pulls. Work therefore waits in
 * the ordinary handler queues or at its senders, and never behind a busy worker.
 */
export class WorkerPool implements ExternalSlots, AssignmentHost {
  readonly clock: Clock
  readonly stepNotStored: StepHost['stepNotStored']
  readonly #components: GatewayComponents
  readonly #options: WorkerPoolOptions
  readonly #agent: Promise<Agent>
  readonly #contract: PoolContract
  /** Oldest first. */
  readonly #pulls = new Set<Pull>()
  /** Assignments without a worker. A pull can end while the start of a message is being reported to its sender. */
  readonly #unassigned = new Map<Assignment, Offer>()
  readonly #leased = new Set<Assignment>()
  readonly #queues: (() => void)[] = []
  /** Started assignments whose validator has not finished. Each holds a slot. */
  readonly #validating = new Set<Context>()
  /** The lease of the latest pull. */
  #leaseMs = 0
  #rotation: Timer | undefined
  #sender: Agent | undefined
  #idleTimer: Timer | undefined
  readonly #closing = new AbortController()
  #closed: { reason: unknown } | undefined

  constructor(components: GatewayComponents, options: WorkerPoolOptions) {
    this.clock = components.clock
    setMaxListeners(0, this.#closing.signal)
    this.#components = components
    this.stepNotStored = unstoredStepReporter(options.spec.agent, components.emit)
    this.#options = options
    const { agent, types, maxDuration } = options.spec
    this.#contract = new PoolContract(components, agent, options.contracts, () => this.#advance())
    const handler = [this.#handle, { concurrency: MAX_RUNNING, maxDuration }] as const
    const handle = Object.fromEntries((types ?? ['*']).map((type) => [type, handler]))
    this.#agent = components.register(agent, { receive: types === undefined ? handler : handle, handle }, this)
    this.#agent.catch((error: unknown) => this.close(error))
  }

  get usesCommands(): boolean {
    return this.#options.spec.commands === true
  }

  get free(): number {
    if (!this.#contract.isReady()) return 0
    return Math.max(0, this.#pulls.size - this.#unassigned.size - this.#validating.size)
  }

  describe(type: string): Partial<OperationDescription> {
    const { streams, idempotent } = this.#options.spec
    return { ...(streams?.includes(type) && { kind: 'stream' }), ...(idempotent && { idempotent }) }
  }

  onFree(listener: () => void): void {
    this.#queues.push(listener)
  }

  /** Children have the rights of the worker, and not those of this node. */
  readonly send: StepHost['send'] = (agent, data, options) => {
    this.#sender ??= this.#components.proxyAgent(this.#options.caller, { source: '/http', hops: 1 })
    return this.#sender.send(agent, data, options)
  }

  readonly jobResult: StepHost['jobResult'] = (agent, id, options) =>
    this.#components.jobs(this.#options.caller).result(agent, id, options)

  /** Resolves with the id of the pool's instance, once that starts its assignments at once. */
  async instance(): Promise<string> {
    this.watchIdle()
    const { instance } = await this.#agent
    await new Promise<void>((resolve) => this.clock.endOfIteration(resolve))
    return instance
  }

  /** Answers with an assignment, or with 204 after `waitMs`. */
  pull(exchange: HttpExchange, leaseMs: number, waitMs: number, confirms: boolean): void {
    const end = (): void => this.#end(pull)
    const pull: Pull = {
      exchange,
      leaseMs,
      confirms,
      arrivedAt: this.clock.monotonic(),
      timer: this.clock.after(waitMs, end)
    }
    exchange.onGone = end
    this.#pulls.add(pull)
    this.#leaseMs = leaseMs
    this.#rotation ??= this.clock.after(ROTATION_MS, this.#rotate)
    this.watchIdle()
    this.#assign()
    this.#advance()
  }

  /** Answers the waiting pulls with 204. */
  dismiss(): void {
    for (const pull of this.#pulls.values().drop(this.#unassigned.size)) this.#end(pull)
  }

  ended(assignment: Assignment): void {
    this.#unassigned.delete(assignment)
    if (!this.#leased.delete(assignment)) return
    const { assignments } = this.#options
    const forget = (): boolean => assignments.get(assignment.key) === assignment && assignments.delete(assignment.key)
    // The worker may be between two requests, and still has to hear of the steps that it must undo.
    const forgetLater = (): unknown => pause(this.clock, MIN_IDLE_MS, this.#closing.signal).then(forget, forget)
    if (assignment.run === undefined) forget()
    else void assignment.run.ended.then(assignment.channel?.handler.hasUndo ? forgetLater : forget)
    this.watchIdle()
  }

  close(reason: unknown): void {
    if (this.#closed) return
    this.#closed = { reason }
    this.#closing.abort(reason)
    this.#contract.close()
    this.#idleTimer?.cancel()
    this.#rotation?.cancel()
    this.#options.closed()
    for (const pull of this.#pulls) {
      this.#remove(pull)
      refuse(pull.exchange, problemOf(reason))
    }
    for (const assignment of this.#unassigned.keys()) assignment.withdraw(reason)
    for (const assignment of this.#leased) assignment.interrupt(reason as MeshError)
    this.#agent.then((agent) => agent.close({ drain: false })).catch(() => {})
  }

  readonly #handle = (message: Message, context: Context): unknown => {
    const call = context instanceof CallContext ? context.call : undefined
    if (call?.streamed)
      throw new MeshError('ERR_UNSUPPORTED', 'An HTTP worker cannot take a request whose data is a stream.')
    if (call !== undefined && !call.stream && !call.job && this.describe(message.type).kind) {
      const advice = 'Use stream(), --stream or the route /streams.'
      throw new MeshError('ERR_UNSUPPORTED', `The handler for "${message.type}" answers with a stream. ${advice}`)
    }
    const { job } = deliveryOf(context as CallContext)
    if (job?.isUndo && !this.usesCommands) {
      const advice = 'It needs the Python package or the route commands for that.'
      throw new MeshError('ERR_UNSUPPORTED', `An HTTP worker cannot undo the steps of job "${message.id}". ${advice}`)
    }
    const resumed = job?.portable
    if (resumed !== undefined)
      return this.#lease(new Assignment(context as CallContext, resumed, this), resumed[1]).result
    const validator = this.#contract.validatorOf(message.type)
    return validator === undefined ? this.#start(message, context) : this.#validate(validator, message, context)
  }

  #validate(validator: StandardSchemaV1, message: Message, context: Context): unknown {
    let started = false
    const result = validating(() => {
      started = true
      this.#validating.delete(context)
      if (this.#closed) throw this.#closed.reason
      return this.#start(message, context)
    }, validator)(message, context)
    if (started) return result
    // The validator is asynchronous.
    const release = (): void => {
      if (this.#validating.delete(context)) this.#advance()
    }
    this.#validating.add(context)
    context.signal.addEventListener('abort', release)
    return (result as Promise<unknown>).finally(release)
  }

  #start(message: Message, context: Context): unknown {
    context.signal.throwIfAborted()
    const { spec, caller } = this.#options
    const own = context as ReceiveContext | CallContext
    const job = portableJobOf(own) && message.id
    const id = encodeTicket({ peer: this.#components.peer, nonce: randomUUID(), ...spec, job })
    const assignment = new Assignment(own, [leaseKeyOf(id, caller), this.#leaseMs], this)
    const offer = { id, message, isReady: assignment.run === undefined }
    this.#unassigned.set(assignment, offer)
    if (assignment.run === undefined) this.#assign()
    else void this.#record(assignment, assignment.run.stored(), offer)
    return assignment.result
  }

  /** Until the voters have the assignment's key, no other gateway could take it over. */
  async #record(assignment: Assignment, stored: Promise<void>, offer: Offer): Promise<void> {
    offer.isReady = (await assignment.hold(stored, RECORD_MS)) !== PENDING
    if (offer.isReady) this.#assign()
    else assignment.withdraw(RETURNED)
  }

  #advance(): void {
    // Messages and requests alternate, so that neither starves the other.
    for (const advance of this.#queues.reverse()) advance()
  }

  #assign(): void {
    for (const [assignment, { id, message, isReady }] of this.#unassigned) {
      if (!isReady) continue
      const pull = this.#pulls.values().find(({ exchange }) => !exchange.over)
      if (pull === undefined) return
      let body: string
      try {
        body = assignment.describe(id, message, pull.leaseMs)
        pull.exchange.answer(200, { 'content-type': Media.json }, body)
      } catch (error) {
        assignment.abandon(error)
        continue
      }
      this.#unassigned.delete(assignment)
      this.#lease(assignment, pull.leaseMs)
      pull.exchange.onProgress = () => assignment.transferAdvanced()
      if (pull.confirms) assignment.awaitConfirmation(body.length)
      this.#remove(pull)
    }
  }

  #lease(assignment: Assignment, ms: number): Assignment {
    assignment.extend(ms)
    assignment.run?.setLease(ms)
    this.#leased.add(assignment)
    this.#options.assignments.set(assignment.key, assignment)
    this.watchIdle()
    return assignment
  }

  /** Work with a key waits at the gateway that owns the key, even if all pulls are at another one. */
  readonly #rotate = (): void => {
    const { peer, agents } = this.#components
    const [oldest] = this.#pulls
    this.#rotation = oldest && this.clock.after(ROTATION_MS, this.#rotate)
    if (oldest === undefined || this.#unassigned.size > 0) return
    // Gateways that rotate in step would end each other's pulls before the work that was offered for them arrives.
    if (this.clock.monotonic() - oldest.arrivedAt < ROTATION_MS / 2) return
    if (Iterator.from(agents(this.#options.spec.agent)).some((other) => other.peer !== peer)) this.#end(oldest)
  }

  #end(pull: Pull): void {
    this.#remove(pull)
    pull.exchange.answer(204, {}, '')
  }

  #remove(pull: Pull): void {
    pull.timer.cancel()
    if (this.#pulls.delete(pull)) this.watchIdle()
  }

  /** Restarts the time after which a pool without workers closes. */
  watchIdle(): void {
    this.#idleTimer?.cancel()
    if (this.#closed || this.#pulls.size + this.#leased.size > 0) return
    this.#idleTimer = this.clock.after(Math.max(MIN_IDLE_MS, this.#leaseMs), () =>
      this.close(new MeshError('ERR_NO_RESPONDERS', `Agent "${this.#options.spec.agent}" has no HTTP workers left.`))
    )
  }
}
