/** Tracks a message or request that is leased to an HTTP worker. */

import { toContext } from '../../../../protocols/envelope/cloudevents.ts'
import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import type { Message, TraceContext } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { LateUndo } from '../../../../protocols/http2/commands.ts'
import type { JobFailure } from '../../../../protocols/http2/jobs.ts'
import type { Portable } from '../../../../protocols/replicated-jobs/messages.ts'
import { CallContext, type ReceiveContext } from '../../../agent/handlers/context.ts'
import { type StepHost, Steps } from '../../../agent/handlers/steps.ts'
import { INTERRUPTED, isCall, isReturnable, RETURNED, type WorkItem } from '../../../agent/work-item.ts'
import { creditedUntil } from '../../../base/core/flow/least-rate.ts'
import { afterStall, withDeadline } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { digestOf } from '../../../delivery/sender/ids/digest.ts'
import { transientOf } from '../../../delivery/transient-error.ts'
import { checkDelay } from '../../../messaging/options/options.ts'
import type { JobOutput, PortableRun } from '../../../messaging/point-to-point/inbound.ts'
import { currentTrace, following } from '../../../messaging/trace-context.ts'
import { CommandChannel } from './command-channel.ts'
import { LeasedSteps } from './leased-steps.ts'
import { dataMemberOf, withLowerCaseHeaders } from './worker-values.ts'

/** How long a request waits for the voters. */
export const STORE_MS = 10_000
const CONFIRM_MS = 5_000
/** TCP sends this much without waiting for an acknowledgement (RFC 6928). */
const FIRST_FLIGHT_BYTES = 14_600
export const PENDING: unique symbol = Symbol('pending')

export interface AssignmentHost extends StepHost {
  readonly clock: Clock
  readonly usesCommands: boolean
  randomId(): string
  /** A handler that uses commands has returned, or has thrown this error. */
  handled(message: Message, error: unknown): void
  ended(assignment: Assignment): void
}

/** When a worker has last shown that it is alive, in monotonic ms. The assignments on its channel share this. */
export interface Liveness {
  at: number
}

/** The channel that carries an assignment's requests. */
export interface Carrier {
  readonly liveness: Liveness
  /** The assignment has a new event, is interrupted, or has another carrier. */
  changed(): void
}

/** Identifies an assignment. It includes the caller, so that no caller can answer another's. */
export function leaseKeyOf(id: string, caller: string): string {
  return digestOf(`${id}/${caller}`).toString('base64url')
}

/** The message or request that the handler runs. */
export function deliveryOf(context: ReceiveContext | CallContext): WorkItem {
  return context instanceof CallContext ? context.call : context.inbound
}

/** An undo stays at its gateway, because its replay depends on which steps are undone already. */
export function portableJobOf(context: ReceiveContext | CallContext): JobOutput | undefined {
  const { job } = deliveryOf(context)
  return job?.isUndo ? undefined : job
}

/**
 * One handler run that an HTTP worker performs under a lease.
 *
 * Invariants: the run ends exactly once. It keeps its routing key until the worker has answered, has been told of a
 * cancellation, or has let the lease expire. With a `channel`, it also lasts for the steps that outlive the handler.
 */
export class Assignment {
  readonly key: string
  /** What the handler returns: a promise of the reply, or a stream of parts. */
  readonly result: unknown
  readonly context: ReceiveContext | CallContext
  readonly steps: LeasedSteps
  /** Set for a replicated job that can move. */
  readonly run: PortableRun | undefined
  readonly channel: CommandChannel | undefined
  leaseMs = 0
  carrier: Carrier | undefined
  /** The result of `describe`, while the worker still has to fetch it. */
  description: string | undefined
  #isUnconfirmed = false
  readonly #trace: TraceContext | undefined
  readonly #host: AssignmentHost
  readonly #outcome: Outcome
  readonly #kind: 'message' | 'request' | 'stream'
  /** Aborted when the assignment is cancelled or has ended. */
  readonly #interrupted = new AbortController()
  #timer: Timer | undefined
  /** When a transfer to or from the worker last advanced, in monotonic ms. */
  #movedAt = Number.NEGATIVE_INFINITY
  #over = false
  /** The requests that keep the lease from expiring. */
  #patientHolds = 0
  #nextPart: number

  constructor(context: ReceiveContext | CallContext, portable: Portable, host: AssignmentHost) {
    const item = deliveryOf(context)
    const isRequest = context instanceof CallContext && context.call.control === undefined
    this.key = portable[0]
    this.context = context
    this.#host = host
    this.#trace = currentTrace() ?? item.message.trace
    this.#kind = isRequest ? (context.call.stream ? 'stream' : 'request') : 'message'
    this.#outcome = this.#kind === 'stream' ? streamedOutcome() : singleOutcome()
    this.result = this.#outcome.result
    this.steps = new LeasedSteps(() => new Steps(item, context, host), item.job)
    this.run = portableJobOf(context)?.makePortable(portable)
    this.#nextPart = this.run?.nextPart() ?? 0
    this.channel = host.usesCommands ? this.#openChannel(item) : undefined
    context.signal.addEventListener('abort', () => {
      if (this.leaseMs === 0) this.withdraw(context.signal.reason)
      // The leader has moved on, so a replicated job need not keep its key.
      else if (this.run !== undefined) this.abandon(context.signal.reason)
      else this.#interrupted.abort()
      this.carrier?.changed()
    })
  }

  #openChannel(item: WorkItem): CommandChannel {
    const { context, run } = this
    const { job } = item
    const end = (): void => this.reply(undefined)
    const judge = (error?: unknown): void => {
      if (!this.isInterrupted) this.#host.handled(item.message, error)
    }
    const started = (result: Promise<unknown>): void => {
      if (!job?.isUndo) result.then(() => judge(), judge)
      if (job?.isUndo)
        result.then(
          () => job.steps!.replayEnded(),
          (error) => job.steps!.replayEnded(error)
        )
      else if (run !== undefined) result.then(this.#outcome.resolve, this.#outcome.reject)
      else
        result.then(
          (data) => this.reply(data),
          (error) => this.abandon(error)
        )
    }
    if (job?.isUndo) job.stranded.catch(end)
    else void run?.ended.then(end)
    const steps = new Steps(item, context, this.#host)
    return new CommandChannel({
      id: this.#host.randomId(),
      clock: this.#host.clock,
      context,
      job,
      run,
      steps,
      isRequest: this.#kind !== 'message',
      inTrace: (run) => this.inTrace(run),
      readable: () => this.carrier?.changed(),
      started
    })
  }

  /** The worker's requests arrive outside the handler's context, but what they send must continue its trace. */
  inTrace<T>(run: () => T): T {
    return this.#trace === undefined ? run() : following(this.#trace, run)
  }

  /** While it has a carrier, every sign of life of that worker restarts the lease. */
  carry(carrier: Carrier | undefined): void {
    this.#movedAt = this.#aliveAt()
    if (carrier !== undefined) this.carrier?.changed()
    this.carrier = carrier
  }

  /** A worker whose event loop is blocked keeps all leases of its channel with one request from another thread. */
  keepWorker(): void {
    if (this.carrier !== undefined) this.carrier.liveness.at = this.#host.clock.monotonic()
  }

  #aliveAt(): number {
    return Math.max(this.#movedAt, this.carrier?.liveness.at ?? this.#movedAt)
  }

  get isInterrupted(): boolean {
    return this.#over || this.context.signal.aborted
  }

  get isUnconfirmed(): boolean {
    return this.#isUnconfirmed && !this.#over
  }

  /** Whether the worker has asked for the `description`. */
  get isBeingFetched(): boolean {
    return this.description !== undefined && this.#movedAt > Number.NEGATIVE_INFINITY
  }

  /** Whether another gateway could continue the assignment without losing an outcome. */
  get mayMove(): boolean {
    return !this.#over && this.run !== undefined && !this.channel?.handler.hasOrphans
  }

  /** The assignment as JSON. Throws `ERR_UNREPRESENTABLE`. */
  describe(id: string, message: Message, lease: number, subscription?: number): string {
    const { attempt, deadline = null, sender, tenant } = this.context
    const event = { ...toContext(message), ...dataMemberOf(message.data) }
    return toPlainText({
      id,
      kind: this.#kind,
      attempt,
      lease,
      deadline,
      sender,
      tenant,
      subscription,
      event,
      // The manual tells workers to test this member.
      stepErrors: true
    })
  }

  /** Why the worker must stop, if it must. The caller tells the worker, so a cancelled run ends here. */
  takeInterruption(): string | undefined {
    const { signal } = this.context
    if (!signal.aborted) return this.#over ? 'The job has ended.' : undefined
    this.abandon(signal.reason)
    const { code, message } = signal.reason
    return code === 'ERR_POSTPONED' ? message : `The job was cancelled: ${message}`
  }

  extend(ms: number = this.leaseMs): void {
    this.leaseMs = ms
    this.#isUnconfirmed = false
    this.#afterSilence(
      ms,
      () => this.#aliveAt(),
      () => this.#expire()
    )
  }

  /** Like `extend`, for a request whose carrier keeps the lease. */
  confirm(): void {
    this.description = undefined
    if (this.#isUnconfirmed) this.extend()
  }

  /** Restarts the lease and a request's default timeout, but confirms nothing. Returns false if the run has ended. */
  transferAdvanced(): boolean {
    this.#movedAt = this.#host.clock.monotonic()
    if (this.context instanceof CallContext) this.context.call.renewTimeout?.(this.#movedAt)
    return !this.#over
  }

  /**
   * The worker calls before it starts the assignment, so its silence means that the answer to its pull was lost. The
   * end of a large answer waits unseen in socket buffers, so such an answer gets up to the whole lease.
   */
  awaitConfirmation(bytes: number): void {
    this.#isUnconfirmed = true
    if (this.run === undefined) return
    const ms = creditedUntil(CONFIRM_MS, Math.max(0, bytes - FIRST_FLIGHT_BYTES), this.leaseMs)
    this.#afterSilence(
      ms,
      () => this.#movedAt,
      () => this.withdraw(RETURNED)
    )
  }

  /** The worker will not start it. Work that its sender cannot take back stays, because the worker may yet run it. */
  withdrawIfUnconfirmed(): void {
    if (this.isUnconfirmed && this.isReturnable) this.withdraw(RETURNED)
  }

  /** Whether its sender takes it back without counting an attempt. */
  get isReturnable(): boolean {
    const item = deliveryOf(this.context)
    return this.run !== undefined || isReturnable(item) || (!isCall(item) && item.subscription !== undefined)
  }

  #afterSilence(ms: number, since: () => number, fn: () => void): void {
    this.#timer?.cancel()
    this.#timer = afterStall(this.#host.clock, ms, since, fn)
  }

  /** Waits for `work` until the assignment is cancelled or has ended, and for at most `ms`. */
  hold<T>(work: Promise<T>, ms: number): Promise<T | typeof PENDING> {
    return within(work, this.#host.clock, ms, this.#interrupted.signal)
  }

  /** Like `hold`, but `ms` may exceed the lease, which then restarts. It also ends when `signal` aborts. */
  async holdPatiently<T>(work: Promise<T>, ms: number, signal: AbortSignal): Promise<T | typeof PENDING> {
    this.#patientHolds++
    try {
      return await within(work, this.#host.clock, ms, AbortSignal.any([signal, this.#interrupted.signal]))
    } finally {
      this.#patientHolds--
      if (!this.#over) this.extend()
    }
  }

  /** Call after the end. Resolves with false if the voters have taken the job for anything but a success. */
  async ended(): Promise<boolean | typeof PENDING> {
    return this.run === undefined || within(this.run.ended, this.#host.clock, STORE_MS)
  }

  /** Resolves at the end of the event loop iteration, when a run that is over shows it. */
  settled(): Promise<void> {
    return new Promise((resolve) => this.#host.clock.endOfIteration(resolve))
  }

  /** Resolves like `progress`, and only when the caller's window has room for the part. */
  async part(data: unknown, index: number = this.#nextPart, step?: string): Promise<boolean> {
    if (this.run !== undefined && this.#kind !== 'stream') return this.progress(data, index, step)
    if (this.#outcome.part === undefined) {
      throw new MeshError('ERR_USAGE', `Only a stream has parts, and this job is a ${this.#kind}. Use reply.`)
    }
    if (index > this.#nextPart) throw new MeshError('ERR_USAGE', `The next part has the index ${this.#nextPart}.`)
    if (index === this.#nextPart) {
      const written = this.#outcome.part(data)
      this.#nextPart++
      await written
    }
    return this.stored()
  }

  /** Only a replicated job stores the value. Resolves with false if this gateway still keeps it for the voters. */
  progress(data: unknown, index: number = this.#nextPart, step?: string): Promise<boolean> {
    if (this.#kind === 'message' && index >= this.#nextPart) {
      this.steps.within(step, () => this.context.progress(data))
      this.#nextPart++
    }
    return this.stored()
  }

  /** Resolves with false if this gateway still keeps progress for the voters. */
  async stored(): Promise<boolean> {
    if (this.run === undefined) return true
    const stored = await this.hold(this.run.stored(), Math.min(STORE_MS, this.leaseMs / 3))
    await deliveryOf(this.context).job!.whenWritable()
    return stored !== PENDING
  }

  reply(data: unknown): void {
    if (this.#end()) this.#outcome.resolve(data)
  }

  /** Throws `ERR_CONFIG` for an invalid delay, and the assignment then continues. */
  fail(failure: JobFailure): void {
    const { message = 'The HTTP worker failed the job.', name = 'Error', code, retry, transient, delay, step } = failure
    const steps = deliveryOf(this.context).job?.steps
    const isMessage = this.#kind === 'message'
    // A worker that chooses its own delay and does not say `transient` pays a retry, as with `ctx.nak()`.
    const isNak = isMessage && retry !== false && delay !== undefined && !transient
    if (transient || isNak) checkDelay(delay)
    if (step !== undefined) steps?.blame(step)
    if (isMessage && retry === false) this.context.term(message)
    else if (isNak) this.context.nak(delay)
    const cause = step === undefined ? undefined : withLowerCaseHeaders(steps?.errorOf(step)?.error)
    const recognised = transientOf({ name, code, cause }, this.#host.clock.now())
    const retryable = transient ?? recognised !== undefined
    const facts = { retryable, ...(retryable && { retryAfter: delay ?? recognised?.retryAfter }) }
    this.abandon(Object.assign(new Error(message), { name, code, stack: `${name}: ${message}`, ...facts }))
  }

  /** Adds what a step's error says in headers of any letter case. The members are hidden, so they are not stored. */
  classified(error: object): object {
    const transient = transientOf(withLowerCaseHeaders(error), this.#host.clock.now())
    const facts = { retryable: transient !== undefined, retryAfter: transient?.retryAfter }
    for (const [key, value] of Object.entries(facts)) if (!(key in error)) Object.defineProperty(error, key, { value })
    return error
  }

  /** Throws like `ctx.postpone()`, and the assignment then continues. */
  postpone(delay: number): void {
    this.context.postpone(delay)
    this.reply(undefined)
  }

  /** No worker has seen the assignment, so a replicated job may run elsewhere even if it must not start twice. */
  withdraw(reason: unknown): void {
    if (this.run === undefined && (reason !== RETURNED || !this.isReturnable)) this.abandon(reason)
    else {
      this.#refuse(RETURNED)
      this.reply(undefined)
    }
  }

  /** The worker is stopping, and does not wait for its handler. A job or message runs again at no charge. */
  giveBack(): void {
    const reason = new MeshError('ERR_STOPPED', 'The HTTP worker has stopped before its handler had finished.')
    const { context } = this
    if (context instanceof CallContext) context.call.interrupt?.(INTERRUPTED, reason)
    else {
      context.interrupt(reason)
      context.abort(reason)
    }
    this.abandon(reason)
  }

  /** Call after the end. Resolves with the steps that the worker has to undo by itself. */
  async lateUndos(): Promise<readonly LateUndo[]> {
    const { steps } = deliveryOf(this.context).job ?? {}
    if (steps === undefined || !this.channel?.handler.hasUndo) return []
    await this.settled()
    await within(steps.whenUndone(), this.#host.clock, STORE_MS)
    return this.channel.handler.lateUndos
  }

  /** The gateway is stopping. */
  interrupt(reason: MeshError): void {
    if (this.run !== undefined && this.context instanceof CallContext) this.context.call.interrupt!(INTERRUPTED, reason)
    if (this.takeInterruption() === undefined) this.abandon(reason)
  }

  /** Ends the run as if its handler had thrown. */
  abandon(error: unknown): void {
    if (this.#end()) this.#outcome.reject(error)
  }

  #expire(): void {
    if (this.carrier !== undefined) this.withdrawIfUnconfirmed()
    if (this.takeInterruption() !== undefined || this.#patientHolds > 0) return
    const message = `The HTTP worker did not extend its lease within ${this.leaseMs} ms.`
    // Reported as a lost worker instead of a handler error, so that the sender counts a crash.
    const isRequest = this.#kind !== 'message' && this.run === undefined
    const error = new MeshError(isRequest ? 'ERR_LINK_CLOSED' : 'ERR_WORKER_LOST', message)
    this.#refuse(error)
    this.abandon(error)
  }

  #refuse(error: MeshError): void {
    const { context } = this
    if (context instanceof CallContext) context.call.fail(error)
    else context.refuse(error)
  }

  #end(): boolean {
    if (this.#over) return false
    this.#over = true
    this.#timer?.cancel()
    this.steps.close()
    this.channel?.close()
    this.#host.ended(this)
    this.#interrupted.abort(ENDED)
    this.carrier?.changed()
    return true
  }
}

/** Without a reason, `abort()` would create an exception for each assignment. */
const ENDED = new MeshError('ERR_SETTLED', 'The job has ended.')

async function within<T>(
  work: Promise<T>,
  clock: Clock,
  timeout: number,
  signal?: AbortSignal
): Promise<T | typeof PENDING> {
  const settled = await withDeadline(Promise.allSettled([work]), clock, { timeout, signal }).catch(() => undefined)
  return settled === undefined ? PENDING : work
}

interface Outcome {
  readonly result: unknown
  part?(data: unknown): Promise<void>
  resolve(data: unknown): void
  reject(error: unknown): void
}

function singleOutcome(): Outcome {
  const { promise, resolve, reject } = Promise.withResolvers<unknown>()
  return { result: promise, resolve, reject }
}

function streamedOutcome(): Outcome {
  let controller: TransformStreamDefaultController
  const { readable, writable } = new TransformStream({ start: (given) => void (controller = given) })
  const writer = writable.getWriter()
  // A write fails only after a cancellation or the end, which the worker learns from `takeInterruption`.
  const ignore = (): void => {}
  return {
    result: readable,
    part(data) {
      if (writer.desiredSize === 0)
        throw new MeshError('ERR_BACKPRESSURE', 'The previous part has not been accepted yet.')
      return writer.write(data).catch(ignore)
    },
    resolve(data) {
      if (data !== undefined) writer.write(data).catch(ignore)
      writer.close().catch(ignore)
    },
    reject: (error) => controller.error(error)
  }
}
