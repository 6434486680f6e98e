/** The `ctx` objects passed to message and request handlers. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { IntrusiveSetMember } from '../../base/core/collections/intrusive-set.ts'
import type { Coordinator } from '../../base/ports.ts'
import { adviceFor } from '../../delivery/transient-error.ts'
import type { JobControl, ServedCall } from '../../messaging/calls/served-call.ts'
import { checkDelay } from '../../messaging/options/options.ts'
import type { Inbound, JobOutput } from '../../messaging/point-to-point/inbound.ts'
import { agentOf, authorOf } from '../../messaging/source.ts'
import { checkArguments, markAndRethrow } from '../../messaging/wrong-argument.ts'
import type { AgentStats } from '../../telemetry/agent-metrics.ts'
import type { SendingRun } from '../cycles/send-tracker.ts'
import { DEFAULT_ATTEMPT_MS, ifUndelivered } from '../state/delivery-lock.ts'
import { jobDeliveryNames } from '../state/delivery-names.ts'
import type { CommitGuard, Transaction } from '../state/transaction.ts'
import type { AgentState, CommitOptions, Context, StateChange } from '../types.ts'
import { INTERRUPTED, RETURNED, type RunOwner, type WorkItem } from '../work-item.ts'
import { HandlerCalls } from './handler-calls.ts'
import { type RerunContext, type RerunHost, StateUse } from './reruns.ts'
import { type StepHost, Steps } from './steps.ts'

export interface ContextHost extends StepHost, RerunHost {
  readonly work: AgentStats
}

export interface ReceiveHost extends ContextHost {
  /** Aborts the run unless its sender, whose link has closed, returns within a lease. */
  watchOrphan(context: ReceiveContext): void
  /** Reports the loss of an at-most-once message that failed in its handler or did not fit the mailbox. */
  dropped(inbound: Inbound, error: unknown): void
}

/** The context of a `receive` handler. The message is settled once, either explicitly or when the handler ends. */
export class ReceiveContext extends HandlerCalls implements Context, RerunContext, IntrusiveSetMember, SendingRun {
  readonly inbound: Inbound
  readonly attempt: number
  readonly #host: ReceiveHost
  stateUse: StateUse | undefined
  #steps: Steps | undefined
  #abort: AbortController | undefined
  #reason: MeshError | undefined
  /** A later copy of the message that shares the outcome of this run. */
  #adopter: Inbound | undefined
  /** An exactly-once job has a commit that is stored or in flight. */
  #hasCommitted = false
  settled = false
  /** The message was acknowledged or committed, and no aborted signal can have cut the handler short. */
  handled = false
  /** The message was refused because its handler failed. */
  failed = false
  /** The error with which the message was refused or postponed. */
  refusal: unknown
  /** The handler's deadline in monotonic ms. `slot` is its index in the deadline heap. */
  at = Number.POSITIVE_INFINITY
  slot = -1
  setIndex = -1
  /** The handler, and its start in monotonic ms. The start is set once the run continues asynchronously. */
  owner: RunOwner | undefined
  startedAt: number | undefined
  /** `renew` is called by `working()`, and `late` when the deadline passes. */
  renew: (() => void) | undefined
  late: (() => void) | undefined
  /** Called when the signal is aborted while the handler runs. */
  aborted: ((reason: MeshError) => void) | undefined
  /** Called once the handler's commit is visible to later handlers. */
  committed: (() => void) | undefined
  watched: SendingRun['watched']
  unwatched: SendingRun['unwatched']

  constructor(inbound: Inbound, host: ReceiveHost) {
    super()
    this.inbound = inbound
    this.attempt = inbound.job?.shownAttempt ?? inbound.attempt
    this.#host = host
  }

  get message(): Message {
    return this.inbound.message
  }

  /** The copy of the message whose sender is waiting for this run. */
  get current(): Inbound {
    return this.#adopter ?? this.inbound
  }

  get hasSignal(): boolean {
    return this.#abort !== undefined
  }

  /** Lets a later copy of the message share this run. Returns false if the run can no longer answer it. */
  adopt(inbound: Inbound): boolean {
    if (this.settled || this.#reason !== undefined) return false
    this.#adopter?.refuse(RETURNED)
    this.#adopter = inbound
    inbound.detach()
    inbound.release()
    void inbound.lease?.start()
    return true
  }

  #succeeded(): void {
    this.handled = this.#abort?.signal.aborted !== true
    this.#adopter?.done()
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.#reason !== undefined) this.#abort.abort(this.#reason)
      // The sender may have disconnected before the handler asked.
      else if (this.current.orphaned) this.#host.watchOrphan(this)
    }
    return this.#abort.signal
  }

  get sender(): { peer: string; agent: string } {
    return senderOf(this.inbound)
  }

  get tenant(): string | undefined {
    return this.job?.tenant
  }

  get deadline(): number | undefined {
    const ttl = this.message.qos?.deadline
    if (this.at === Number.POSITIVE_INFINITY || this.inbound.timeout === undefined) return ttl
    const { clock } = this.#host
    const handler = clock.now() + (this.at - clock.monotonic())
    return ttl === undefined ? handler : Math.min(ttl, handler)
  }

  ack(): void {
    this.inbound.job?.handlerActed()
    if (this.settled || this.inbound.job?.awaitsReturn === true) return
    this.settled = true
    this.inbound.done()
    this.#succeeded()
  }

  /** Acknowledges the message as a duplicate that another node has handled. */
  again(): void {
    if (this.settled) return
    this.settled = true
    if (this.inbound.position === undefined) this.inbound.done()
    else this.inbound.again()
    this.#succeeded()
  }

  nak(delay?: number): void {
    checkArguments(() => checkDelay(delay))
    if (mayEnd(this.job)) this.fail(redelivery(), delay, false)
  }

  postpone(ms: number): void {
    const error = postponed(ms)
    if (this.inbound.timeout === undefined) {
      const message = 'An at-most-once message cannot be postponed. Send it with delivery: "at-least-once".'
      throw new MeshError('ERR_UNSUPPORTED', message)
    }
    if (mayEnd(this.job)) this.#reject(error, ms, false)
  }

  /** Reports a failure of the handler. After a stop has aborted its signal, the stop is to blame. */
  fail(error: unknown, delay: number | undefined, thrown: boolean): void {
    if (this.#reason?.code === 'ERR_STOPPED') this.interrupt(error)
    else {
      this.failed ||= !this.settled
      this.refuse(error, delay, thrown)
    }
  }

  /** The node is stopping. An at-most-once message is lost with `cause`, and any other runs again elsewhere. */
  interrupt(cause: unknown): void {
    if (this.inbound.timeout === undefined) this.refuse(cause)
    else this.#reject(INTERRUPTED, undefined, false)
  }

  term(reason?: string): void {
    if (mayEnd(this.job)) this.refuse(terminated(reason))
  }

  working(): void {
    this.renew?.()
  }

  progress(value: unknown): void {
    this.inbound.job?.progress(value)
  }

  get job(): Inbound['job'] {
    return this.inbound.job
  }

  protected get steps(): Steps {
    return (this.#steps ??= this.newSteps())
  }

  /** Each call of the handler numbers its steps from 1. */
  newSteps(): Steps {
    return new Steps(this.inbound, this, this.#host)
  }

  get state(): AgentState {
    this.beforeRead()
    return this.#use.transaction
  }

  /** Call it when the handler takes `ctx.state`. */
  beforeRead(): void {
    if (this.job !== undefined) this.job.stakes++
    this.#checkState()
  }

  #checkState(): void {
    const refusal = stateRefusalOf(this.#host, this.job)
    if (refusal === undefined) return
    this.refuse(refusal)
    throw refusal
  }

  async commit(changes: readonly StateChange[] = [], options?: CommitOptions): Promise<void> {
    const use = this.#use
    const admitted = this.settled ? undefined : use.locks.admit(changes)
    if (admitted !== undefined) await this.#keepOpen(admitted)
    await use.follow(this.complete(use.transaction, changes, options))
  }

  /** A handler may return without awaiting its commit. That must not acknowledge the message while the commit waits. */
  async #keepOpen(admitted: Promise<unknown>): Promise<void> {
    if (this.job !== undefined) return void (await admitted)
    this.settled = true
    await admitted.catch(() => {})
    this.settled = false
    if (this.#reason !== undefined) this.fail(this.#reason, undefined, false)
  }

  get #use(): StateUse {
    return (this.stateUse ??= new StateUse(this.#host, this, true))
  }

  restart(): boolean {
    if (this.settled || this.#reason !== undefined) return false
    this.#steps = undefined
    return true
  }

  /** Settles the message with a commit, unless it is a replicated job. A conflict leaves it unsettled. */
  async complete(transaction: Transaction, changes: readonly StateChange[], options?: CommitOptions): Promise<void> {
    this.inbound.job?.handlerActed()
    if (this.settled || this.#hasCommitted) throw settledAlready()
    if (changes?.length > 0) this.#checkState()
    if (this.inbound.job !== undefined) return this.#commitJob(this.inbound.job, transaction, changes, options?.result)
    // From here on, neither the handler nor its timeout may settle the message.
    this.settled = true
    try {
      const stored = transaction.commit(changes, this.inbound)
      if (transaction.ordered) this.committed?.()
      await stored
      this.#succeeded()
    } catch (error) {
      this.#commitFailed(transaction, error as MeshError)
      throw error
    }
  }

  async #commitJob(
    job: JobOutput,
    transaction: Transaction,
    changes: readonly StateChange[],
    result: unknown
  ): Promise<void> {
    this.#hasCommitted = job.commitsOnce
    if (job.isParked) await job.whenResumed()
    try {
      const stored = transaction.commitJob(job, changes, result)
      if (transaction.ordered) this.committed?.()
      await stored
    } catch (error) {
      this.#hasCommitted = false
      if (!RECOVERABLE_CODES.has((error as MeshError).code)) this.refuse(this.#reason ?? error)
      markAndRethrow(error)
    }
  }

  /** Handles a failed commit. After a recoverable error the handler may try again, unless it was aborted meanwhile. */
  #commitFailed(transaction: Transaction, error: MeshError): void {
    transaction.reset()
    if (RECOVERABLE_CODES.has(error.code) && this.#reason === undefined) this.settled = false
    else {
      this.#host.work.messages.failed++
      this.inbound.refuse(this.#reason ?? error)
      this.#adopter?.refuse(error)
    }
  }

  refuse(error: unknown, delay?: number, thrown = false): void {
    if (this.settled) return
    this.#host.work.messages.failed++
    // An at-most-once sender gets no answer, so the loss must be reported here.
    if (this.inbound.timeout === undefined) this.#host.dropped(this.inbound, error)
    this.#reject(error, delay, thrown)
  }

  #reject(error: unknown, delay: number | undefined, thrown: boolean): void {
    if (this.settled) return
    this.settled = true
    this.refusal = error
    const retries = this.failed ? this.owner?.retries : undefined
    const advice = thrown ? adviceFor(error, retries, this.#host.clock.now()) : retries
    this.inbound.refuse(error, delay, thrown, advice)
    this.#adopter?.refuse(error, delay, thrown, advice)
  }

  /** Aborts `signal` because the result is no longer wanted. */
  abort(reason: MeshError): void {
    if (this.#reason === undefined) this.aborted?.(reason)
    this.#reason ??= reason
    this.#abort?.abort(reason)
  }
}

const NOT_RECORDED = Promise.resolve(false)

/** The context of a `handle` handler, which runs a request or a replicated job. */
export class CallContext extends HandlerCalls implements Context, RerunContext {
  readonly call: ServedCall
  readonly #host: ContextHost
  stateUse: StateUse | undefined
  #steps: Steps | undefined
  /** Whether this run has recorded its job in the group's delivery log, once its commits so far have ended. */
  #isRecorded = NOT_RECORDED

  constructor(call: ServedCall, host: ContextHost) {
    super()
    this.call = call
    this.#host = host
  }

  get signal(): AbortSignal {
    return this.call.signal
  }

  get attempt(): number {
    const declared = this.call.job?.shownAttempt ?? this.call.message.extensions?.['attempt']
    return typeof declared === 'number' && declared >= 1 ? declared : 1
  }

  get sender(): { peer: string; agent: string } {
    return senderOf(this.call)
  }

  get tenant(): string | undefined {
    return this.call.job?.tenant
  }

  get deadline(): number | undefined {
    const { deadline } = this.call
    const { clock } = this.#host
    return deadline === undefined ? undefined : clock.now() + (deadline - clock.monotonic())
  }

  /** The holder of a lock may be slow, or may be waiting for this request, which must not time out because of it. */
  get maxLockWait(): number | undefined {
    const { deadline } = this.call
    return deadline === undefined ? undefined : Math.max(0, deadline - this.#host.clock.monotonic()) / 2
  }

  ack(): void {
    this.call.job?.handlerActed()
    this.#control.ack()
  }
  nak(delay?: number): void {
    checkArguments(() => checkDelay(delay))
    this.#refuse(redelivery(), delay)
  }
  postpone(ms: number): void {
    this.#refuse(postponed(ms), ms)
  }
  term(reason?: string): void {
    this.#refuse(terminated(reason), undefined)
  }
  working(): void {
    this.#control.working()
  }

  #refuse(error: MeshError, delay: number | undefined): void {
    const control = this.#control
    if (mayEnd(this.call.job)) control.refuse(error, delay)
  }

  get #control(): JobControl {
    if (this.call.control === undefined) throw notForRequests()
    return this.call.control
  }

  progress(value: unknown): void {
    this.call.job?.progress(value)
  }

  protected get steps(): Steps {
    return (this.#steps ??= new Steps(this.call, this, this.#host))
  }

  get state(): AgentState {
    if (this.call.job !== undefined) this.call.job.stakes++
    this.#checkState()
    return this.#use.transaction
  }

  async commit(changes: readonly StateChange[] = [], options?: CommitOptions): Promise<void> {
    const use = this.#use
    const admitted = use.locks.admit(changes)
    if (admitted !== undefined) await admitted
    const { job } = this.call
    await use.follow(
      job === undefined ? this.#commit(changes) : this.#commitJob(job, changes, options?.result).catch(markAndRethrow)
    )
  }

  async #commit(changes: readonly StateChange[]): Promise<void> {
    if (changes?.length > 0) this.#checkState()
    const { transaction, locks } = this.#use
    try {
      const stored = transaction.commit(changes, undefined)
      // A local commit is visible before it is on disk.
      if (transaction.ordered) void locks.release()
      await stored
    } finally {
      transaction.reset()
    }
  }

  #checkState(): void {
    const refusal = stateRefusalOf(this.#host, this.call.job)
    if (refusal === undefined) return
    this.call.fail(refusal)
    throw refusal
  }

  restart(): boolean {
    if (this.call.finished || this.call.streamed) return false
    this.#steps = undefined
    return true
  }

  async #commitJob(job: JobOutput, changes: readonly StateChange[], result: unknown): Promise<void> {
    if (job.isParked) await job.whenResumed()
    if (changes?.length > 0) this.#checkState()
    if (!job.commitsOnce) return this.#use.transaction.commitJob(job, changes, result)
    if (this.call.finished) throw settledAlready()
    const { coordinator } = this.#host.state.stateBackend
    const guard: CommitGuard | undefined = coordinator && ((store) => this.#storeOnce(job, coordinator, store))
    try {
      await this.#use.transaction.commitJob(job, changes, result, guard)
    } catch (error) {
      // The write may have taken effect, so the leader must not take this for the handler's own failure.
      if (!RECOVERABLE_CODES.has((error as MeshError).code)) this.call.fail(error)
      throw error
    }
  }

  /** The first commit of the run records the job in the group's delivery log. Later ones only change the state. */
  async #storeOnce(job: JobOutput, coordinator: Coordinator, store: Parameters<CommitGuard>[0]): Promise<void> {
    const { message, signal } = this.call
    const names = jobDeliveryNames(this.#host.name, message, this.attempt)
    const stored = this.#isRecorded.then((isRecorded) =>
      isRecorded
        ? store().then(() => true)
        : ifUndelivered(coordinator.during(this), names, { timeout: DEFAULT_ATTEMPT_MS, signal }, store)
    )
    const before = this.#isRecorded
    this.#isRecorded = stored.catch(() => before)
    if (await stored) return
    await job.committedBefore(coordinator)
    throw settledAlready()
  }

  get #use(): StateUse {
    return (this.stateUse ??= new StateUse(this.#host, this, false))
  }
}

/**
 * The error for a handler that would read or change one of several copies of the state. It also fails the item, so that a handler
 * that catches it cannot report success. The replay of an undo writes nothing.
 */
function stateRefusalOf({ state }: ContextHost, job: JobOutput | undefined): MeshError | undefined {
  return job?.isOnlyReplayed ? undefined : (state.splitError?.() ?? state.otherCopyError?.())
}

/** Call when the handler asks to end its attempt. That wakes a parked job, and does not count in the replay of an undo. */
function mayEnd(job: JobOutput | undefined): boolean {
  job?.handlerActed()
  return !job?.isOnlyReplayed
}

/** A replicated job comes from the leader, and names its submitter. */
function senderOf({ peer, message: { source }, job }: WorkItem): { peer: string; agent: string } {
  return job === undefined ? { peer, agent: agentOf(source) } : authorOf(source)
}

/** Commit errors that a handler can fix: a stale read, an invalid change, or a change for which the group has no room. */
const RECOVERABLE_CODES = new Set([
  'ERR_CONFLICT',
  'ERR_CONFIG',
  'ERR_UNREPRESENTABLE',
  'ERR_LIMIT',
  'ERR_MESSAGE_TOO_LARGE'
])

function redelivery(): MeshError {
  return new MeshError('ERR_HANDLER', 'the handler asked for redelivery')
}

function postponed(ms: number): MeshError {
  checkArguments(() => checkDelay(ms ?? Number.NaN, 'ctx.postpone(ms)'))
  return new MeshError('ERR_POSTPONED', `The handler postponed the message by ${ms} ms.`)
}

function terminated(reason = 'the handler terminated the message'): MeshError {
  return new MeshError('ERR_TERMINATED', String(reason))
}

function settledAlready(): MeshError {
  return new MeshError(
    'ERR_SETTLED',
    'Cannot commit: the message was already committed, acknowledged or rejected, or it timed out.'
  )
}

function notForRequests(): MeshError {
  return new MeshError(
    'ERR_UNSUPPORTED',
    '`ack()`, `nak()`, `postpone()`, `term()` and `working()` are only for messages and replicated jobs. Answer a request or a task by returning or throwing.'
  )
}
