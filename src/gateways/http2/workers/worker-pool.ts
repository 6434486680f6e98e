/** Assigns an agent's work to the HTTP workers that poll for them. */

import { setMaxListeners } from 'node:events'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import type { Hello } from '../../../../protocols/http2/channel.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { encodeTicket, type PoolSpec } from '../../../../protocols/http2/jobs.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import type { Agent } from '../../../agent/agent.ts'
import { CallContext, type ReceiveContext } from '../../../agent/handlers/context.ts'
import type { ExternalSlots } from '../../../agent/handlers/handler-queue.ts'
import { pause } from '../../../agent/handlers/step-options.ts'
import { type StepHost, unstoredStepReporter } from '../../../agent/handlers/steps.ts'
import type { Context, HandlerSubscription } from '../../../agent/types.ts'
import { ATTEMPT_OVER, RETURNED } from '../../../agent/work-item.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { OperationDescription } from '../../../contracts/types.ts'
import { validating } from '../../../contracts/validate.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { refuse } from '../refuse.ts'
import { Assignment, type AssignmentHost, deliveryOf, leaseKeyOf, PENDING, portableJobOf } from './assignment.ts'
import { type KnownContracts, PoolContract } from './pool-contract.ts'
import type { JudgedWorker, WorkerJudge } from './worker-judge.ts'

/** The most assignments of each kind that one pool runs at once. */
export const MAX_RUNNING = 4_096
/** The least time for which a pool outlives its last worker. It covers the delay before a retry. */
const MIN_IDLE_MS = 5_000
/** How long a worker has to restore its channel before other instances get its keys. */
const RECONNECT_MS = 1_000
/** While other nodes host the agent too, the oldest pull ends this often, so that idle workers visit every gateway. */
const ROTATION_MS = 500
/** How long a replicated job holds a slot while the voters record its key. It then goes back. */
const RECORD_MS = 2_000
/** How long it then waits for a worker that has taken its pull back, as one does for each job that goes on after a wait. */
const BUSY_MS = 250

export interface WorkerPoolOptions {
  caller: string
  spec: PoolSpec
  /** Set if the pool has one worker, which uses a channel. */
  hello: Hello | undefined
  judge: WorkerJudge | undefined
  contracts: KnownContracts
  /** The pool keeps its leased assignments in here, by key, until the voters have their outcomes. */
  assignments: Map<string, Assignment>
  /** The pool takes no more work. */
  retired(): void
  closed(): void
}

/** A worker's request for one assignment. */
export interface Pull {
  readonly leaseMs: number
  /** Set for a held HTTP request. In monotonic ms. */
  readonly arrivedAt?: number
  isOver(): boolean
  /** The assignment is leased already. `description` is its JSON. */
  take(assignment: Assignment, id: string, description: string): void
  /** Answers a held HTTP request without an assignment. */
  end?(error?: unknown): void
}

interface Connection {
  close(error?: unknown): void
}

interface Offer {
  readonly id: string
  readonly message: Message
  /** The index of the worker's subscription, for a publication. */
  readonly subscription: number | undefined
  isReady: boolean
}

/**
 * An instance of an agent whose free slots are the waiting pulls of HTTP workers. Work therefore waits in the ordinary
 * handler queues or at its senders, and never behind a busy worker. A worker with a channel has a pool of its own.
 * Others are anonymous, and share one.
 */
export class WorkerPool implements ExternalSlots, AssignmentHost, JudgedWorker {
  runsSuspect = false
  readonly clock: Clock
  readonly randomId: () => string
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
  #retired: { reason: unknown } | undefined
  #connection: Connection | undefined
  /** False until the first pull, and while the worker's channel is lost. */
  #hasWorker = false
  readonly #subscriptions: HandlerSubscription[] = []
  readonly #subscribed: Promise<unknown>

  constructor(components: GatewayComponents, options: WorkerPoolOptions) {
    this.clock = components.clock
    this.randomId = components.randomId
    setMaxListeners(0, this.#closing.signal)
    this.#components = components
    this.stepNotStored = unstoredStepReporter(options.spec.agent, components.emit)
    this.#options = options
    const { agent, types, maxDuration } = options.spec
    this.#contract = new PoolContract(components, agent, options.contracts, () => this.#advance())
    const handler = [this.#handle, { concurrency: MAX_RUNNING, maxDuration }] as const
    const handle = Object.fromEntries((types ?? ['*']).map((type) => [type, handler]))
    this.#agent = components.register(agent, { receive: types === undefined ? handler : handle, handle }, this)
    this.#subscribed = this.#agent.then(() => this.#subscribe())
    this.#subscribed.catch((error: unknown) => this.close(error))
    this.#leaseMs = options.hello?.lease ?? 0
  }

  /** Joins the worker's queue groups, with its own rights. */
  async #subscribe(): Promise<void> {
    const { subscriptions = [], concurrency, maxDuration } = this.#options.hello ?? {}
    if (this.#retired) return
    for (const [index, { pattern, queue, durable }] of subscriptions.entries()) {
      const options = { queue, concurrency, maxDuration, ...(durable && { durable: 'replicated' as const }) }
      const handler = (message: Message, context: Context): unknown => this.#start(message, context, index)
      this.#subscriptions.push(this.#proxy.subscribe(pattern, handler, options))
    }
    await Promise.all(this.#subscriptions.map(({ ready }) => ready))
  }

  get #proxy(): Agent {
    return (this.#sender ??= this.#components.proxyAgent(this.#options.caller, { source: '/http', hops: 1 }))
  }

  get isRetired(): boolean {
    return this.#retired !== undefined
  }

  handles(type: string): boolean {
    return this.#options.spec.types?.includes(type) ?? true
  }

  isEjected(type: string): boolean {
    return this.#options.judge?.isEjected(this, type) === true
  }

  /** Invalid data is the sender's fault, and work with a key had no choice of worker. */
  handled({ type, routing }: Message, error: unknown): void {
    const { judge } = this.#options
    if (judge === undefined || routing?.key !== undefined || routing?.topic !== undefined) return
    if (error === undefined) judge.succeeded(this, type)
    else if (error !== ATTEMPT_OVER && propertyOf(error, 'code') !== 'ERR_VALIDATION') judge.failed(this, type)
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
    const { stream: _, ...declared } = this.#options.hello?.operations.find((one) => one.type === type) ?? {}
    const facts = { ...(streams?.includes(type) && { kind: 'stream' }), ...(idempotent && { idempotent }) }
    return { ...declared, ...facts } as Partial<OperationDescription>
  }

  onFree(listener: () => void): void {
    this.#queues.push(listener)
  }

  /** Children have the rights of the worker, and not those of this node. */
  readonly send: StepHost['send'] = (agent, data, options) => this.#proxy.send(agent, data, options)

  readonly jobResult: StepHost['jobResult'] = (agent, id, options) =>
    this.#components.jobs(this.#options.caller).result(agent, id, options)

  /** Resolves with the id of the pool's instance, once that starts its assignments at once. */
  async instance(): Promise<string> {
    this.watchIdle()
    const { instance } = await this.#agent
    await this.#subscribed
    await new Promise<void>((resolve) => this.clock.endOfIteration(resolve))
    return instance
  }

  /** Answers with an assignment, or with 204 after `waitMs`. */
  pull(exchange: HttpExchange, leaseMs: number, waitMs: number, confirms: boolean): void {
    const timer = this.clock.after(waitMs, () => this.#end(pull))
    const pull: Pull = {
      leaseMs,
      arrivedAt: this.clock.monotonic(),
      isOver: () => exchange.over,
      take: (assignment, _, description) => {
        timer.cancel()
        exchange.answer(200, { 'content-type': Media.json }, description)
        exchange.onProgress = () => assignment.transferAdvanced()
        if (confirms) assignment.awaitConfirmation(description.length)
      },
      end: (error) => {
        timer.cancel()
        if (error === undefined) exchange.answer(204, {}, '')
        else refuse(exchange, problemOf(error))
      }
    }
    exchange.onGone = () => this.#end(pull)
    this.#hasWorker = true
    this.#rotation ??= this.clock.after(ROTATION_MS, this.#rotate)
    this.add([pull])
  }

  add(pulls: readonly Pull[]): void {
    for (const pull of pulls) this.#pulls.add(pull)
    this.#leaseMs = pulls[0]!.leaseMs
    this.watchIdle()
    this.#assign()
    this.#advance()
  }

  remove(pull: Pull): void {
    if (this.#pulls.delete(pull)) this.watchIdle()
  }

  /** The worker's former connection may be broken without anyone having noticed. */
  connect(connection: Connection): void {
    const former = this.#connection
    this.#connection = connection
    this.#hasWorker = true
    former?.close()
    this.watchIdle()
  }

  disconnect(connection: Connection): void {
    if (this.#connection !== connection) return
    this.#connection = undefined
    this.#hasWorker = false
    this.watchIdle()
  }

  /** Whether a worker has an assignment that no other gateway can take over. */
  get hasUnmovableWork(): boolean {
    return this.#leased.values().some(({ run, isInterrupted }) => run === undefined && !isInterrupted)
  }

  /** Answers the waiting pulls with 204. */
  dismiss(): void {
    for (const pull of this.#pulls.values().drop(this.#unassigned.size)) if (pull.end !== undefined) this.#end(pull)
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

  /** Withdraws the instance from the mesh, and returns its unstarted work. The leased assignments go on. */
  retire(reason: unknown = RETURNED): void {
    if (this.#retired) return
    this.#retired = { reason }
    this.#contract.close()
    this.#rotation?.cancel()
    this.#options.retired()
    for (const pull of this.#pulls) this.#end(pull, reason === RETURNED ? undefined : reason)
    for (const subscription of this.#subscriptions) subscription.close().catch(() => {})
    this.#agent.then((agent) => agent.close({ drain: false })).catch(() => {})
    for (const assignment of this.#unassigned.keys()) this.#withdraw(assignment)
    this.watchIdle()
  }

  #withdraw(assignment: Assignment): void {
    const { reason } = this.#retired!
    const hasLeft = reason === RETURNED && !assignment.isReturnable
    assignment.withdraw(hasLeft ? this.#noWorkers() : reason)
  }

  #noWorkers(): MeshError {
    return new MeshError('ERR_NO_RESPONDERS', `Agent "${this.#options.spec.agent}" has no HTTP workers left.`)
  }

  close(reason: unknown): void {
    if (this.#closing.signal.aborted) return
    this.#closing.abort(reason)
    this.retire(reason)
    this.#idleTimer?.cancel()
    this.#options.closed()
    for (const assignment of this.#leased) assignment.interrupt(reason as MeshError)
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

  #start(message: Message, context: Context, subscription?: number): unknown {
    context.signal.throwIfAborted()
    const { spec, caller } = this.#options
    const own = context as ReceiveContext | CallContext
    const job = portableJobOf(own) && message.id
    const id = encodeTicket({ peer: this.#components.peer, nonce: this.randomId(), ...spec, job })
    const assignment = new Assignment(own, [leaseKeyOf(id, caller), this.#leaseMs], this)
    const offer = { id, message, subscription, isReady: assignment.run === undefined }
    this.#unassigned.set(assignment, offer)
    if (this.#retired) this.#withdraw(assignment)
    else if (assignment.run === undefined) this.#assign()
    else void this.#record(assignment, assignment.run.stored(), offer)
    return assignment.result
  }

  /** Until the voters have the assignment's key, no other gateway could take it over. */
  async #record(assignment: Assignment, stored: Promise<void>, offer: Offer): Promise<void> {
    offer.isReady = (await assignment.hold(stored, RECORD_MS)) !== PENDING
    if (offer.isReady) this.#assign()
    // A worker on a channel has taken its pull back if it is busy or silent, and no other worker will come here.
    const isStuck = (): boolean => this.#options.hello !== undefined && this.#unassigned.has(assignment)
    if (offer.isReady && isStuck()) await assignment.hold(new Promise(() => {}), BUSY_MS)
    if (!offer.isReady || isStuck()) assignment.withdraw(RETURNED)
  }

  #advance(): void {
    // Messages and requests alternate, so that neither starves the other.
    for (const advance of this.#queues.reverse()) advance()
  }

  #assign(): void {
    for (const [assignment, { id, message, isReady, subscription }] of this.#unassigned) {
      if (!isReady) continue
      const pull = this.#pulls.values().find((one) => !one.isOver())
      if (pull === undefined) return
      let description: string
      try {
        description = assignment.describe(id, message, pull.leaseMs, subscription)
      } catch (error) {
        assignment.abandon(error)
        continue
      }
      this.#unassigned.delete(assignment)
      this.#pulls.delete(pull)
      pull.take(this.#lease(assignment, pull.leaseMs), id, description)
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
    if (this.clock.monotonic() - oldest.arrivedAt! < ROTATION_MS / 2) return
    if (Iterator.from(agents(this.#options.spec.agent)).some((other) => other.peer !== peer)) this.#end(oldest)
  }

  #end(pull: Pull, error?: unknown): void {
    this.remove(pull)
    pull.end?.(error)
  }

  /** Restarts the time after which a pool without workers leaves the mesh. */
  watchIdle(): void {
    this.#idleTimer?.cancel()
    this.#idleTimer = undefined
    if (this.#closing.signal.aborted) return
    if (this.#retired) {
      // A worker may still have to hear of the steps that it must undo.
      if (this.#leased.size === 0) this.#idleTimer = this.clock.after(MIN_IDLE_MS, () => this.close(this.#noWorkers()))
      return
    }
    const isInUse = this.#pulls.size > 0 || (this.#hasWorker && this.#leased.size > 0)
    if (this.#connection !== undefined || isInUse) return
    this.#awaitWorker(this.clock.monotonic(), this.#options.hello === undefined ? MIN_IDLE_MS : RECONNECT_MS)
  }

  /** An instance without a worker owns keys that nobody serves, so it waits long only while it is the agent's last. */
  #awaitWorker(since: number, ms: number): void {
    const { agents } = this.#components
    this.#idleTimer = this.clock.after(ms, () => {
      const isOverdue =
        this.clock.monotonic() - since >= Math.max(MIN_IDLE_MS, this.#leaseMs) && this.#leased.size === 0
      const isReplaced = this.usesCommands && Array.from(agents(this.#options.spec.agent)).length > 1
      if (isReplaced) this.retire()
      else if (isOverdue) this.retire(this.#noWorkers())
      else this.#awaitWorker(since, ROTATION_MS)
    })
  }
}
