/** The base class of handler queues: concurrency slots, prefetch, stuck handlers and the return of surplus items. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { RetryOptions } from '../../../protocols/errors.ts'
import { isQuestion, MeshError } from '../../../protocols/errors.ts'
import type { HandlerReport } from '../../../protocols/jobs/messages.ts'
import { urgencyOf } from '../../../protocols/point-to-point/messages.ts'
import { scopeOf } from '../../base/async-scope.ts'
import type { AsyncScope, Clock, Timer } from '../../base/ports.ts'
import type { OperationDescription } from '../../contracts/types.ts'
import { Prefetch } from '../../delivery/core/prefetch.ts'
import { retryOptionsOf } from '../../messaging/options/options.ts'
import type { JobOutput } from '../../messaging/point-to-point/inbound.ts'
import type { ErrorClass } from '../../messaging/step.ts'
import type { ProtectionGate } from '../../security/protection-gate.ts'
import type { HandlerOptions } from '../types.ts'
import {
  ATTEMPT_OVER,
  INTERRUPTED,
  isAddressed,
  isCall,
  isCausal,
  isKeyed,
  isMovable,
  isReturnable,
  needsConfirmation,
  refuse,
  type WorkItem
} from '../work-item.ts'
import type { ActiveHandlers } from './active-handlers.ts'
import { errorClassesOf } from './handler-options.ts'
import { streamOf } from './reply-stream.ts'
import { ReturningRuns, Slot, type SlotQueue, type SlotRun } from './slot.ts'
import { flowOf, MAX_OFFER_MS, type OfferingQueue, type OpenReservation, type SlotOffers } from './slot-offers.ts'

/** The default of the handler option `maxDuration`. */
export const DEFAULT_MAX_DURATION_MS = 30 * 60_000
/** How long a drain waits for running handlers by default. It fits within the 30 s that Kubernetes allows. */
export const DRAIN_TIMEOUT_MS = 25_000

/** After a run this long the queue yields to the event loop, so that acks leave and cancellations arrive. */
const LONG_RUN_MS = 50
/** A handler call that takes this long to return blocks the event loop. */
const BLOCKING_MS = 100
/** Calls of a handler that does not block are timed this rarely, because reading the clock is not free. */
const TIMING_INTERVAL = 32
/** The pause after an aborted run. Queued items are often cancelled by the same signal or deadline. */
const ABORT_PAUSE_MS = 10
/** How long a handler may run after its signal was aborted before it is reported. */
const STUCK_MS = 1_000
/** How long items wait for a handler whose slots are all stuck before they are refused. */
const HUNG_MS = 60_000
/** A queue is trimmed only above this multiple of its prefetch limit, so that short bursts stay. */
const TRIM_FACTOR = 4

/** Slots that workers outside this process provide. All handlers of an agent share them. */
export interface ExternalSlots {
  /** A handler call must reduce this before it returns. */
  readonly free: number
  /** What the workers have declared about the requests of a type. */
  describe(type: string): Partial<OperationDescription>
  /** A message that is suspected of crashing workers is running. These workers run one at a time. */
  runsSuspect: boolean
  /** Whether these workers fail this type far more often than the agent's others on this node. */
  isEjected(type: string): boolean
  /** Registers a listener for when `free` has grown. */
  onFree(listener: () => void): void
}

export interface HandlerQueueHost {
  /** The agent's name. */
  readonly name: string
  /** This node's peer id. */
  readonly self: string
  readonly clock: Clock
  readonly offers: SlotOffers
  readonly slots?: ExternalSlots | undefined
  readonly handling: ActiveHandlers
  readonly protection: Pick<ProtectionGate, 'revocation'>
  /** The attributes of this agent's replies to requests of a type. */
  attributes(type: string): AttributeSet
  handlerFailed(message: Message, attempt: number, error: unknown): void
  handlerStuck(message: Message, runningMs: number, reason: string): void
}

/**
 * The slots and the pool behaviour of one handler. Subclasses store and run messages or requests.
 *
 * Invariant: a run holds its slot until the handler returns, even if it was cancelled or has timed out. Only a
 * replicated job that only waits gives it up meanwhile.
 */
export abstract class HandlerQueue<J extends WorkItem> implements OfferingQueue, SlotQueue {
  readonly prefetch: Prefetch
  readonly reservations: OpenReservation[] = []
  offered = 0
  /** Slots in use. */
  running = 0
  /** Slots in use by runs whose signal was aborted. */
  abandoned = 0
  /** The jobs that have left their slots with a commit. They go on until their handlers return. */
  committedJobs = 0
  readonly returning: ReturningRuns
  protected readonly concurrency: number
  protected readonly scope: AsyncScope
  /** No item starts while this is above zero. */
  protected pauses = 0
  /** A handler that is not `async` may still return a promise. This many of its calls are run in `withinRun`. */
  protected trialCalls = 100
  /** False if an overflow strategy decides what happens to queued items. */
  protected returnsItems = true
  /** When the latest asynchronous run of a message started, in monotonic ms. */
  protected lastStartAt: number | undefined
  readonly #host: HandlerQueueHost
  #kept: WeakSet<WorkItem> | undefined
  #trimTimer: Timer | undefined
  #untimedCalls = 0
  /** How long the latest timed call took to return, in ms. */
  #callMs = 0
  #blocking = false
  #hungRuns = 0
  #leaving = false
  #registering = false

  /** Undefined if the handler sets none of them. */
  readonly retries: RetryOptions | undefined
  readonly errors: readonly ErrorClass[]
  /** The jobs whose handlers are kept while they wait at the voters. */
  readonly parked: Set<JobOutput> = new Set()

  constructor(concurrency: number, options: HandlerOptions, host: HandlerQueueHost) {
    this.retries = retryOptionsOf(options)
    this.errors = errorClassesOf(options)
    this.returning = new ReturningRuns(host.clock)
    this.concurrency = concurrency
    this.prefetch = new Prefetch(host.slots === undefined ? concurrency : 1)
    this.scope = scopeOf(host.clock)
    this.#host = host
    host.slots?.onFree(() => this.advance())
  }

  /** Items that have not started. */
  abstract readonly takesCalls: boolean
  abstract get length(): number
  abstract hasCaller(item: WorkItem): boolean
  /** Starts the item or queues it. */
  protected abstract accept(item: J): void
  /** Starts queued items while slots are free. */
  protected abstract startQueued(): void
  /** Removes and returns the queued items that match, visiting them by urgency and then in arrival order. */
  protected abstract extract(matches: (item: J) => boolean): J[]

  /** Like `extract`, but includes the items that wait for their key. */
  protected extractAll(matches: (item: J) => boolean): J[] {
    return this.extract(matches)
  }

  get agent(): string {
    return this.#host.name
  }

  get capacity(): number {
    return this.#freeSlots + this.prefetch.limit - (this.length - this.blocked) - this.offered
  }

  get saturated(): boolean {
    return this.running >= this.concurrency
  }

  get report(): HandlerReport {
    // While no slot is free, every run has lasted since the latest start. That shows a slowdown before any run ends.
    const now = this.#host.clock.monotonic()
    const stalledMs = this.unusedSlots > 0 ? 0 : now - (this.lastStartAt ?? now)
    const { meanRunMs } = this.prefetch
    const run = stalledMs < LONG_RUN_MS ? meanRunMs : Math.max(stalledMs, meanRunMs ?? 0)
    const slots = Math.min(Number.MAX_SAFE_INTEGER, Math.max(1, this.running + this.unusedSlots))
    return { held: this.running + this.length, slots, ...(run !== undefined && { run }), block: this.#callMs }
  }

  get takesReservations(): boolean {
    return !this.#leaving
  }

  /** The error for new items while every slot is held by a handler that has ignored its signal for a long time. */
  get hung(): MeshError | undefined {
    if (this.#hungRuns < this.concurrency) return undefined
    const message = `Every slot of agent "${this.#host.name}" is held by a handler that ignores ctx.signal.`
    return new MeshError('ERR_OVERLOADED', message)
  }

  /** Queued items that wait for their key. They cannot use a free slot, so they do not reduce the capacity. */
  protected get blocked(): number {
    return 0
  }

  /** True while the queue starts nothing for an unknown time. */
  protected get suspended(): boolean {
    return false
  }

  /** True if an arriving item is refused for lack of space. Its caller then fails at once instead of waiting. */
  protected get full(): boolean {
    return false
  }

  protected get unusedSlots(): number {
    const { slots } = this.#host
    const unused = this.concurrency - this.running
    return slots === undefined ? unused : Math.min(unused, slots.free)
  }

  get #freeSlots(): number {
    if (this.suspended || this.#registering) return 0
    return Math.min(this.#blocking ? 1 : this.concurrency, this.unusedSlots)
  }

  /** Starts no item and offers no slot until the returned function is called. */
  deferStart(): () => void {
    this.#registering = true
    this.pauses++
    return () => {
      this.#registering = false
      this.pauses--
      this.advance()
    }
  }

  push(item: J): void {
    if (this.#leaving && this.#goesElsewhere(item)) this.#sendElsewhere(item)
    else if (this.#hungRuns >= this.concurrency && isAwaited(item) && !this.#isSurplus(item)) refuse(item, this.hung!)
    else if (this.offered >= this.unusedSlots && this.#isSurplus(item)) this.#host.offers.giveBack(item)
    else if (this.unusedSlots <= 0 && this.#wouldBlockLink(item)) this.#host.offers.giveBack(item)
    else this.accept(item)
  }

  pushOffered(item: WorkItem, kept: boolean): void {
    if (kept) (this.#kept ??= new WeakSet()).add(item)
    this.accept(item as J)
  }

  replyAttributes(type: string): AttributeSet {
    return this.#host.attributes(type)
  }

  /** Another instance has joined. Returns the items that it could start sooner. */
  rebalance(): void {
    if (this.length === 0) return
    this.#trim(true)
    this.watchQueue()
  }

  /** The number of matching items that wait in memory. */
  count(matches: (item: J) => boolean): number {
    let count = 0
    this.extractAll((item) => {
      if (matches(item)) count++
      return false
    })
    return count
  }

  /** The node is draining. From now on the queue keeps only the items that would otherwise fail. */
  leave(): void {
    this.#leaving = true
    this.#handOver()
    for (const item of this.extractAll((item) => this.#goesElsewhere(item))) this.#sendElsewhere(item)
  }

  /** The instance is closed. Returns the queued items that another instance can take. */
  protected returnQueued(): void {
    this.#handOver()
    const { offers, name, handling } = this.#host
    if (handling.stopped) for (const item of this.extractAll(needsConfirmation)) refuse(item, INTERRUPTED)
    const { local, remote } = offers.instances(name)
    if (local + remote === 0) return
    for (const item of this.extractAll((item) => isReturnable(item) && !isAddressed(item))) offers.giveBack(item)
  }

  /** Call after an item was queued. In a pool, the queue is then checked until it is empty or has stalled. */
  protected watchQueue(): void {
    if (this.#trimTimer !== undefined || !this.returnsItems || !this.#host.offers.isPool(this.#host.name)) return
    this.#trimTimer = this.#host.clock.after(this.prefetch.horizonMs, () => {
      this.#trimTimer = undefined
      if (this.length === 0) return
      this.prefetch.tick()
      this.#trim(false)
      if (this.length > 0 && !this.prefetch.slow) this.watchQueue()
    })
  }

  /** The error for an item whose ttl has expired, or whose key was revoked, while it waited. */
  protected refusalAtStart(item: WorkItem): MeshError | undefined {
    const expires = item.message.qos?.deadline
    if (expires === undefined || this.#host.clock.now() <= expires) return this.#host.protection.revocation(item)
    return new MeshError('ERR_TTL', `The ${isCall(item) ? 'request' : 'message'}'s ttl expired before it was handled.`)
  }

  /** Call before the handler. Returns the argument for `afterCall`. */
  protected beforeCall(): number {
    return this.#untimedCalls-- > 0 ? -1 : this.#host.clock.monotonic()
  }

  /**
   * Call when the handler call has returned. `finished` is false if the run continues asynchronously. Returns the call's
   * duration in ms, or 0 if it was not timed.
   */
  protected afterCall(calledAt: number, finished: boolean, mayPause = true): number {
    if (calledAt < 0) return 0
    const ms = this.#host.clock.monotonic() - calledAt
    if (finished) this.prefetch.ran(ms)
    this.#callMs = ms
    this.#untimedCalls = ms < 1 ? TIMING_INTERVAL : 0
    if (!mayPause) return ms
    this.#blocking = ms >= BLOCKING_MS
    if (this.#blocking) this.#pause(0)
    return ms
  }

  /** Call when an asynchronous run has ended, before `advance`. */
  protected runEnded(startedAt: number, aborted: boolean): void {
    const ms = this.#host.clock.monotonic() - startedAt
    this.prefetch.ran(ms)
    if (this.length === 0) return
    for (const reservation of this.reservations) reservation.overtakes--
    if (aborted) this.#pause(ABORT_PAUSE_MS)
    else if (ms >= LONG_RUN_MS) this.#pause(0)
  }

  /** Fills free slots from the queue, then offers the remaining capacity. */
  advance(): void {
    // An outside worker keeps its place while it waits, so it needs no external slot.
    if (this.returning.slots.size > 0) this.returning.admit(this, this.concurrency)
    this.startQueued()
    if (this.reservations.length > 0) this.#host.offers.offer(this)
  }

  /** Reports what a handler threw, unless it only reacted to its aborted signal. */
  protected reportFailure(message: Message, attempt: number, error: unknown, signal: AbortSignal): void {
    const expected = error === ATTEMPT_OVER || (signal.aborted && (error === signal.reason || isAbortError(error)))
    if (!expected && !isQuestion(error)) this.#host.handlerFailed(message, attempt, error)
  }

  /** Watches a run whose signal was aborted. Returns the function to call when the handler returns. */
  protected abandon(message: Message, startedAt: number, reason: Error, onStuck?: () => void): () => void {
    const { clock, offers } = this.#host
    let hung = false
    this.abandoned++
    let timer = clock.after(STUCK_MS, () => {
      this.#host.handlerStuck(message, Math.round(clock.monotonic() - startedAt), reason.message)
      timer = clock.after(HUNG_MS, () => {
        hung = true
        this.#hungRuns++
        const error = this.hung
        if (error === undefined) return
        offers.refuseReservations(this, error)
        for (const item of this.extract(isAwaited)) refuse(item, error)
      })
      onStuck?.()
    })
    return () => {
      timer.cancel()
      this.abandoned--
      if (hung) this.#hungRuns--
    }
  }

  #pause(ms: number): void {
    if (this.pauses > 0) return
    this.pauses++
    const resume = (): void => {
      this.pauses--
      if (this.length > 0) this.#trim(false)
      this.advance()
    }
    if (ms === 0) this.#host.clock.endOfIteration(resume)
    else this.#host.clock.after(ms, resume)
  }

  /** Whether an arriving item would wait long here, or overtake items that wait at their senders. */
  #isSurplus(item: J): boolean {
    if (!this.prefetch.slow && this.offered + this.reservations.length === 0) return false
    if (!this.returnsItems || this.full || this.capacity > 0 || !this.#host.offers.isPool(this.#host.name)) return false
    return this.#isWorthMoving(item) && (this.length === 0 || urgencyOf(item.message) === undefined)
  }

  /** An item stays if sending it again would take longer than its wait here, or could outlast an offer. */
  #isWorthMoving(item: J): boolean {
    const wait = ((this.prefetch.meanRunMs || Number.POSITIVE_INFINITY) * (this.length + 1)) / this.concurrency
    return isMovable(item) && !((item.arrivalTime ?? 0) > Math.min(wait, MAX_OFFER_MS / 2))
  }

  /** Whether a request would wait long here and keep its client's requests for other handlers from arriving. */
  #wouldBlockLink(item: J): boolean {
    if (!isCall(item) || item.blocksLink !== true) return false
    return this.length >= TRIM_FACTOR * this.prefetch.limit && !this.full && this.#isWorthMoving(item)
  }

  /** Returns the movable items beyond the prefetch limit. */
  #trim(joined: boolean): void {
    const { offers, name } = this.#host
    const { limit } = this.prefetch
    if (!this.returnsItems || this.length <= this.#freeSlots + TRIM_FACTOR * limit || !offers.isPool(name)) return
    // A sender tracks causal order per node, so one local instance must not return what another has overtaken.
    const returnsCausal = offers.instances(name).local <= (joined ? 2 : 1)
    const returnedFlows = new Set<string>()
    let keep = this.#freeSlots + limit
    const surplus = this.extract((item) => {
      if (keep-- > 0) return false
      const movable = this.#isWorthMoving(item) && !this.#kept?.has(item)
      // A new instance takes over some keys. Only the sender knows which, so all keyed items go back.
      if (!isCausal(item)) return movable || (joined && isKeyed(item))
      if (movable && returnsCausal) returnedFlows.add(flowOf(item))
      return returnedFlows.size > 0 && isReturnable(item) && returnedFlows.has(flowOf(item))
    })
    for (const item of surplus) offers.giveBack(item)
  }

  /** Gives a replicated job its slot. */
  protected lend(job: JobOutput, run: SlotRun): Slot {
    if (this.#leaving) job.leave()
    return (job.slot = new Slot(this.#host.clock, this, job, run))
  }

  /** An external slot is taken by the call of the handler, so that call cannot wait. */
  protected loadSteps(job: JobOutput | undefined): Promise<void> | undefined {
    return job === undefined || this.#host.slots !== undefined ? undefined : job.loadSteps()
  }

  /** The end of a handler that is replayed for an undo does not count. The run keeps its slot until it is stranded. */
  protected outcomeOf(job: JobOutput, result: Promise<unknown>): Promise<unknown> {
    if (!job.isUndo) return result
    const ended = (error?: unknown): void => job.steps!.replayEnded(error)
    result.then((value) => Array.fromAsync(streamOf(value) ?? [], () => {})).then(() => ended(), ended)
    return new Promise(() => {})
  }

  get runsJob(): boolean {
    return Iterator.from(this.#host.handling.all()).some((run) => run.owner === this && run.job !== undefined)
  }

  /** Refuses the reservations, and lets the running replicated jobs move before their next step. */
  #handOver(): void {
    for (const run of this.#host.handling.all()) if (run.owner === this) run.job?.leave()
    for (const job of this.parked) job.leave()
    if (this.reservations.length + this.offered === 0) return
    const error = new MeshError('ERR_STOPPED', `Agent "${this.#host.name}" is closing on this node.`)
    this.#host.offers.refuseReservations(this, error)
  }

  /** Whether a draining node can refuse the item without making it fail. */
  #goesElsewhere(item: J): boolean {
    const { offers, name, self } = this.#host
    const { guarantee } = item.message
    if (item.peer !== self && guarantee?.durable === true && isReturnable(item)) return true
    if (offers.instances(name).remote === 0 || isAddressed(item)) return false
    // This node still counts its own instance when it routes a key.
    if (item.peer === self) return isMovable(item)
    if (isReturnable(item)) return true
    if (isCall(item)) return item.streamed !== true
    return isAwaited(item) && guarantee?.mode === 'at-least-once' && item.attempt <= (guarantee.maxRetries ?? 0)
  }

  #sendElsewhere(item: J): void {
    if (needsConfirmation(item) && item.message.guarantee?.durable === true) refuse(item, INTERRUPTED)
    else if (isReturnable(item)) this.#host.offers.giveBack(item)
    else refuse(item, new MeshError('ERR_NO_RESPONDERS', `Agent "${this.#host.name}" is draining on this node.`))
  }
}

/** Whether the sender waits for the outcome. */
function isAwaited(item: WorkItem): boolean {
  return isCall(item) || item.timeout !== undefined
}

function isAbortError(error: unknown): boolean {
  try {
    return (error as Error | undefined)?.name === 'AbortError'
  } catch {
    return false
  }
}

export function exceededMaxDuration(agent: string, ms: number): MeshError {
  const message = `A handler of agent "${agent}" ran longer than ${ms} ms. Raise the handler option "maxDuration".`
  return new MeshError('ERR_TIMEOUT', message)
}
