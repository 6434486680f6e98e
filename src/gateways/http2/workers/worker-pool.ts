/** Assigns an agent's jobs to the HTTP workers that poll for them. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Message } from '../../../../protocols/envelope/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import type { Agent } from '../../../agent/agent.ts'
import { CallContext, type ReceiveContext } from '../../../agent/context.ts'
import type { ExternalSlots } from '../../../agent/handler-queue.ts'
import type { Context } from '../../../agent/types.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { validating } from '../../../contracts/validate.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../exchange.ts'
import { refuse } from '../refuse.ts'
import { LeasedJob, type LeasedJobHost } from './leased-job.ts'
import { type KnownContracts, PoolContract } from './pool-contract.ts'

/** The most jobs of each kind that one pool runs at once. */
const MAX_RUNNING = 4_096
/** The least time for which a pool outlives its last worker. It covers the delay before a retry. */
const MIN_IDLE_MS = 5_000

export interface WorkerPoolOptions {
  name: string
  maxDuration: number | undefined
  contracts: KnownContracts
  /** Called when a job is leased, and when it ends. */
  leased(job: LeasedJob): void
  ended(job: LeasedJob): void
  closed(): void
}

interface Pull {
  readonly exchange: HttpExchange
  readonly leaseMs: number
  readonly timer: Timer
}

/**
 * The HTTP workers of one agent, as a single instance whose free slots are the waiting pulls. Jobs therefore wait in
 * the ordinary handler queues or at their senders, and never behind a busy worker.
 */
export class WorkerPool implements ExternalSlots, LeasedJobHost {
  readonly clock: Clock
  readonly #options: WorkerPoolOptions
  readonly #agent: Promise<Agent>
  readonly #contract: PoolContract
  /** Oldest first. */
  readonly #pulls = new Set<Pull>()
  /** Started jobs without a worker. A pull can end while the start of a message is being reported to its sender. */
  readonly #unassigned = new Set<LeasedJob>()
  readonly #leased = new Set<LeasedJob>()
  readonly #queues: (() => void)[] = []
  /** Started jobs whose validator has not finished. Each holds a slot. */
  readonly #validating = new Set<Context>()
  #idleMs = MIN_IDLE_MS
  #idleTimer: Timer | undefined
  #closed: { reason: unknown } | undefined

  constructor(components: GatewayComponents, options: WorkerPoolOptions) {
    this.clock = components.clock
    this.#options = options
    this.#contract = new PoolContract(components, options.name, options.contracts, () => this.#advance())
    const handler = [this.#handle, { concurrency: MAX_RUNNING, maxDuration: options.maxDuration }] as const
    this.#agent = components.register(options.name, { receive: handler, handle: { '*': handler } }, this)
    this.#agent.catch((error: unknown) => this.close(error))
  }

  get free(): number {
    if (!this.#contract.isReady()) return 0
    return Math.max(0, this.#pulls.size - this.#unassigned.size - this.#validating.size)
  }

  onFree(listener: () => void): void {
    this.#queues.push(listener)
  }

  /** Answers with a job, or with 204 after `waitMs`. */
  pull(exchange: HttpExchange, leaseMs: number, waitMs: number): void {
    const end = (): void => {
      this.#remove(pull)
      exchange.answer(204, {}, '')
    }
    const pull: Pull = { exchange, leaseMs, timer: this.clock.after(waitMs, end) }
    exchange.onGone = end
    this.#pulls.add(pull)
    this.#idleMs = Math.max(MIN_IDLE_MS, leaseMs)
    this.#watchIdle()
    this.#assign()
    this.#advance()
  }

  ended(job: LeasedJob): void {
    this.#unassigned.delete(job)
    if (!this.#leased.delete(job)) return
    this.#options.ended(job)
    this.#watchIdle()
  }

  close(reason: unknown): void {
    if (this.#closed) return
    this.#closed = { reason }
    this.#contract.close()
    this.#idleTimer?.cancel()
    this.#options.closed()
    for (const pull of this.#pulls) {
      this.#remove(pull)
      refuse(pull.exchange, problemOf(reason))
    }
    for (const job of [...this.#unassigned, ...this.#leased]) {
      if (job.takeInterruption() === undefined) job.abandon(reason)
    }
    this.#agent.then((agent) => agent.close({ drain: false })).catch(() => {})
  }

  readonly #handle = (message: Message, context: Context): unknown => {
    if (context instanceof CallContext && context.call.streamed) {
      throw new MeshError('ERR_UNSUPPORTED', 'An HTTP worker cannot take a request whose data is a stream.')
    }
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
    const job = new LeasedJob(message, context as ReceiveContext | CallContext, this)
    this.#unassigned.add(job)
    this.#assign()
    return job.result
  }

  #advance(): void {
    // Messages and requests take turns, so that neither starves the other.
    for (const advance of this.#queues.reverse()) advance()
  }

  #assign(): void {
    for (const job of this.#unassigned) {
      const pull = this.#pulls.values().find(({ exchange }) => !exchange.over)
      if (pull === undefined) return
      try {
        pull.exchange.answer(200, { 'content-type': Media.json }, job.lease(pull.leaseMs))
      } catch (error) {
        job.abandon(error)
        continue
      }
      this.#unassigned.delete(job)
      this.#leased.add(job)
      this.#options.leased(job)
      this.#remove(pull)
    }
  }

  #remove(pull: Pull): void {
    pull.timer.cancel()
    if (this.#pulls.delete(pull)) this.#watchIdle()
  }

  #watchIdle(): void {
    this.#idleTimer?.cancel()
    if (this.#closed || this.#pulls.size + this.#leased.size > 0) return
    this.#idleTimer = this.clock.after(this.#idleMs, () =>
      this.close(new MeshError('ERR_NO_RESPONDERS', `Agent "${this.#options.name}" has no HTTP workers left.`))
    )
  }
}
