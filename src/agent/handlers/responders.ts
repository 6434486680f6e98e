/** Queues and runs the requests of one `handle` handler, and writes their replies. */

import { isGeneratorFunction } from 'node:util/types'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Message, Priority } from '../../../protocols/envelope/message/message.ts'
import { asOutput } from '../../../protocols/envelope/values/plain-form.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { urgencyOf } from '../../../protocols/point-to-point/messages.ts'
import { UrgencyQueue } from '../../base/core/collections/urgency-queue.ts'
import { afterTimeLeft } from '../../base/deadline.ts'
import type { MailboxLimits } from '../../base/limits.ts'
import type { Timer } from '../../base/ports.ts'
import { openSource } from '../../base/source.ts'
import { isRejection, validating } from '../../contracts/validate.ts'
import { adviceFor } from '../../delivery/transient-error.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import { enter, isAsynchronous, isThenable, leave, within, withinRun } from '../../messaging/trace-context.ts'
import type { OperationStats } from '../../telemetry/core/operation-stats.ts'
import { type Caller, CallerQueue } from '../mailbox/caller-queue.ts'
import type { HandlerOptions, RequestHandler } from '../types.ts'
import { INTERRUPTED, type WorkItem } from '../work-item.ts'
import { AbsentCallers } from './absent-callers.ts'
import type { ActiveCall } from './active-handlers.ts'
import { borrow } from './borrow.ts'
import { CallContext, type ContextHost } from './context.ts'
import { borrows, concurrencyOf, maxDurationOf } from './handler-options.ts'
import { DEFAULT_MAX_DURATION_MS, exceededMaxDuration, HandlerQueue, type HandlerQueueHost } from './handler-queue.ts'
import { QueueDelays } from './queue-delays.ts'
import type { HandlerRecorder } from './recorder.ts'
import { streamOf } from './reply-stream.ts'
import { rerunning } from './reruns.ts'
import type { Slot } from './slot.ts'

export interface ResponderHost extends ContextHost, HandlerQueueHost {
  readonly limits: MailboxLimits
  /** Reports a request shed because the queue is overloaded. Returns the error for its caller. */
  shed(peer: string, priority: Priority | undefined): MeshError
  /** Reports a request rejected because the queue is full. */
  refused(peer: string): void
  readonly recorder: HandlerRecorder
}

const DEFAULT_CONCURRENCY = 256

/** How long an unread reply may hold a slot while other requests wait. Far longer than a round trip. */
const UNREAD_TIMEOUT_MS = 1_000

/**
 * A few large requests would fill the queue of an agent that is not overloaded. Those that use up the credit of their
 * link already slow their callers, so they may hold this multiple of `limits.mailbox.bytes`.
 */
const BACKPRESSURE_FACTOR = 16

/** One call that holds a slot. */
interface Run extends ActiveCall {
  readonly call: ServedCall
  /** Ends the handler's stream. Resolves when its clean-up is done. */
  stopStream: (() => Promise<unknown>) | undefined
}

/** A call that waits for a slot, or for its caller to read the reply. */
interface Waiting {
  readonly call: ServedCall
  /** Monotonic ms. */
  readonly since: number
}

interface Queued extends Waiting, Pick<ServedCall, 'peer' | 'message' | 'job'> {
  /** Undefined for an urgent request. It skips the queue, so its delay does not measure it. */
  caller: Caller | undefined
}

/** A bounded fair queue of requests, of which at most `concurrency` run at once. */
export class ResponderQueue extends HandlerQueue<ServedCall> {
  readonly takesCalls = true
  /** What discovery reports if no contract declares the handler. */
  readonly kind: 'request' | 'stream'
  readonly maxDuration: number | undefined
  readonly #handler: (message: Message, context: CallContext) => unknown
  readonly #defaultConcurrency: boolean
  readonly #borrows: boolean
  readonly #host: ResponderHost
  readonly #stats: OperationStats
  readonly #queue: UrgencyQueue<Queued, CallerQueue<Queued>>
  /** The replies that are blocked because their callers are not reading, oldest first. */
  readonly #unread = new Set<Waiting & { readonly value: unknown }>()
  /** The latest request that found a slot held by another node's unread reply. */
  #contender: WeakRef<ServedCall> | undefined
  /** Created with the first stream. */
  #absent: AbsentCallers | undefined
  #delays: QueueDelays | undefined
  #asynchronous: boolean
  /** Lasts until the next call, because a placed agent may return to this node. */
  #isClosed = false
  /** Queued calls that were cancelled and are not removed yet. */
  #cancelled = 0

  constructor(handler: RequestHandler, options: HandlerOptions, host: ResponderHost, input?: StandardSchemaV1) {
    super(concurrencyOf(options, DEFAULT_CONCURRENCY), options, host)
    this.kind = isGeneratorFunction(handler) ? 'stream' : 'request'
    this.#handler = host.recorder.wrap(validating(rerunning<CallContext>(handler, host), input))
    this.#asynchronous = isAsynchronous(handler)
    this.maxDuration = maxDurationOf(options)
    this.#borrows = borrows(options)
    this.#defaultConcurrency = options.concurrency === undefined
    this.#host = host
    this.#stats = host.work.requests
    const { messages, bytes, highWatermark, lowWatermark } = host.limits
    const limits = { highWatermark, lowWatermark, maxQueue: { messages, bytes } }
    const queue = () => new CallerQueue<Queued>(limits)
    this.#queue = new UrgencyQueue(queue(), queue)
  }

  get length(): number {
    return this.#queue.length
  }

  protected override get full(): boolean {
    return this.length >= this.#host.limits.messages
  }

  get #hasSlot(): boolean {
    return this.unusedSlots > 0 && this.pauses === 0
  }

  hasCaller(item: WorkItem): boolean {
    return this.#queue.usual.hasCaller(item)
  }

  protected extract(matches: (call: ServedCall) => boolean): ServedCall[] {
    const waiting = [...this.#queue.all()].flatMap((queue) => queue.extract(({ call }) => matches(call)))
    return waiting.map(({ call }) => call)
  }

  /** Removes cancelled calls from the queue, all of one batch together. */
  readonly #onQueuedCancel = (): void => {
    if (this.#cancelled++ > 0) return
    this.#host.clock.endOfIteration(() => {
      this.#cancelled = 0
      this.extract((call) => call.finished)
      this.advance()
    })
  }

  /** A run that was taken over has its outside worker already, so it needs no free slot. */
  override push(call: ServedCall): void {
    if (call.job?.portable === undefined) super.push(call)
    else this.#run(call)
  }

  protected accept(call: ServedCall): void {
    this.#isClosed = false
    if (this.#hasSlot) this.#run(call)
    else this.#enqueue(call)
  }

  #enqueue(call: ServedCall): void {
    const now = this.#host.clock.monotonic()
    this.#evictUnread(call, now)
    if (this.#hasSlot) {
      this.#run(call)
      return
    }
    if (this.#delays?.sheds(call, now) && call.job === undefined && !this.#isHeldUp()) {
      call.fail(this.#host.shed(call.peer, call.message.routing?.priority))
      return
    }
    const slowsCaller = call.job === undefined && call.blocksLink === true
    const bytes = slowsCaller ? Math.ceil(call.bytes / BACKPRESSURE_FACTOR) : call.bytes
    const queued: Queued = {
      call,
      since: now,
      peer: call.peer,
      message: call.message,
      job: call.job,
      caller: undefined
    }
    const queue = this.#queue.for(urgencyOf(call.message))
    if (queue.push(queued, bytes)) {
      if (queue === this.#queue.usual) queued.caller = queue.callerOf(queued)
      call.onCancel = this.#onQueuedCancel
      call.isHeldUp = this.#isHeldUp
      if (this.#absent !== undefined) this.#absent.latestQueued = call
      this.#host.recorder.queued(call.message)
      this.watchQueue()
      // The leader bounds its jobs itself, and needs the credit for those of other handlers.
      if (call.job !== undefined) call.release()
    } else if (call.job !== undefined) this.#host.offers.giveBack(call)
    else {
      this.#host.refused(call.peer)
      const message = `The queue of agent "${call.target}" is full with ${this.#queue.length} requests.`
      call.fail(new MeshError('ERR_QUEUE_FULL', message))
    }
  }

  close(reason: MeshError): void {
    this.#isClosed = true
    this.returnQueued()
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) next.call.fail(reason)
  }

  #run(call: ServedCall): void {
    call.release()
    if (call.finished) return
    const refusal = this.refusalAtStart(call)
    if (refusal !== undefined) {
      call.fail(refusal)
      return
    }
    call.onCancel = undefined
    if (call.control !== undefined) call.control.retries = this.retries
    call.start?.()
    this.scope.runInAsyncScope(this.#enter, this, call)
  }

  /** Generators and continuations run in here too, so that what they send continues the request's trace. */
  #enter(call: ServedCall): void {
    const run: Run = {
      call,
      message: call.message,
      job: call.job,
      phase: 'handler',
      stopStream: undefined,
      owner: this,
      startedAt: undefined,
      setIndex: -1,
      watched: undefined,
      unwatched: undefined
    }
    const before = enter(run)
    if (this.#asynchronous) within(run, () => this.#answer(run))
    else if (this.trialCalls > 0 && this.trialCalls-- > 0) withinRun(run, () => this.#answer(run))
    else this.#answer(run)
    leave(before)
  }

  #answer(run: Run): void {
    const { call } = run
    const began = this.#stats.begin()
    const calledAt = this.beforeCall()
    const free = this.#borrows ? borrow(call) : undefined
    let work: PromiseLike<void> | undefined
    try {
      const context = new CallContext(call, this.#host)
      const loading = this.loadSteps(call.job)
      const result =
        loading === undefined
          ? this.#handler(call.message, context)
          : this.outcomeOf(
              call.job!,
              loading.then(() => within(run, () => this.#handler(call.message, context)))
            )
      if (isThenable(result)) {
        this.#asynchronous = true
        work = Promise.resolve(result).then((value) => this.#respond(run, value))
      } else {
        if (streamOf(result) !== undefined) this.#asynchronous = true
        work = this.#respond(run, result)
      }
      // The reply may contain the borrowed bytes, and the report of a failure does.
      if (free !== undefined) work = work === undefined ? void free() : work.then(free)
    } catch (error) {
      this.#fail(call, error)
    }
    this.afterCall(calledAt, work === undefined)
    if (work === undefined) this.#stats.end(began)
    else this.#occupy(work, run, began, calledAt < 0 ? this.#host.clock.monotonic() : calledAt)
  }

  /** Holds a slot until the handler has returned and its reply was written or dropped. */
  #occupy(work: PromiseLike<void>, run: Run, began: number, startedAt: number): void {
    const { call } = run
    let timer = this.#limit(run)
    let slot: Slot | undefined
    if (call.job !== undefined) {
      const renew = (): void => {
        timer?.cancel()
        if (!slot?.isParked) timer = this.#limit(run)
      }
      if (call.control !== undefined) call.control.renew = renew
      const interrupt = (reason: MeshError): void => call.interrupt!(INTERRUPTED, reason)
      const released = (): void => timer?.cancel()
      const park = (): void => {
        released()
        this.#stats.end(began)
        this.#host.handling.calls.delete(run)
        this.runEnded(startedAt, false)
      }
      const unpark = (): boolean => {
        began = this.#stats.begin()
        run.startedAt = startedAt = this.#host.clock.monotonic()
        this.#host.handling.calls.add(run)
        return true
      }
      const { maxDuration } = this
      const acted = (): void => call.job!.handlerActed()
      slot = this.lend(call.job, { maxDuration, renew, interrupt, released, park, unpark, finish: () => finish() })
      work.then(acted, acted)
    }
    if (call.job === undefined && (call.stream || call.streamed))
      call.onOverdue = (this.#absent ??= this.#absentCallers()).overdue
    let finished = false
    let returned: (() => void) | undefined
    this.running++
    run.startedAt = startedAt
    this.#host.handling.calls.add(run)
    const finish = (): void => {
      if (finished) return
      finished = true
      slot?.close()
      if (slot?.isParked) return
      this.#absent?.ended(call)
      timer?.cancel()
      returned?.()
      this.#stats.end(began)
      this.#host.handling.calls.delete(run)
      this.running--
      this.runEnded(startedAt, returned !== undefined)
      this.advance()
    }
    work.then(finish, (error: unknown) => {
      // Without a running handler, the error is that of a link that closed.
      if (run.phase === 'reply') call.fail(error)
      else this.#fail(call, error)
      finish()
    })
    call.onCancel = () => {
      if (run.phase === 'reply' || slot?.isParked) finish()
      if (finished) return
      // A generator that awaits a quiet source cannot be ended. Such streams must not use up the default limit.
      const release = run.phase === 'stream' && this.#defaultConcurrency ? finish : undefined
      returned = this.abandon(call.message, startedAt, call.signal.reason, release)
      // An iterator may finish without settling the `next()` that is pending.
      void run.stopStream?.().then(finish)
    }
  }

  #absentCallers(): AbsentCallers {
    const isQueued = (call: ServedCall): boolean => !call.finished && call.onCancel === this.#onQueuedCancel
    return new AbsentCallers({ concurrency: this.concurrency, isQueued, isClosed: () => this.#isClosed })
  }

  /**
   * The default of `maxDuration` applies only to calls without a deadline, and not to a stream, which may be endless.
   */
  #limit(run: Run): Timer | undefined {
    const { call } = run
    const limit = this.maxDuration ?? (call.deadline === undefined ? DEFAULT_MAX_DURATION_MS : Infinity)
    if (limit === Infinity) return undefined
    const streams = (): boolean => call.job === undefined && (run.phase === 'stream' || call.streamed === true)
    const isExempt = (): boolean => this.maxDuration === undefined && streams()
    if (isExempt()) return undefined
    // An outage stops a handler that streams in either direction.
    const timeLeft = (): number => (streams() && call.timeLeftAfterOutage?.(limit)) || 0
    return afterTimeLeft(this.#host.clock, limit, timeLeft, () => {
      if (call.finished || isExempt() || (run.phase === 'reply' && call.awaitsNetwork)) return
      this.#stats.failed++
      call.abort(exceededMaxDuration(this.#host.name, limit), this.retries)
    })
  }

  #fail(call: ServedCall, error: unknown): void {
    const { stopReason } = this.#host.handling
    if (stopReason !== undefined) call.interrupt?.(INTERRUPTED, stopReason)
    this.#stats.failed++
    const thrown = !isRejection(error, call.message)
    if (thrown) this.reportFailure(call.message, new CallContext(call, this.#host).attempt, error, call.signal)
    call.fail(error, thrown, thrown ? adviceFor(error, this.retries, this.#host.clock.now()) : undefined)
  }

  protected startQueued(): void {
    while (this.#hasSlot) {
      const next = this.#queue.shift()
      if (next === undefined) return
      if (next.caller !== undefined) {
        const now = this.#host.clock.monotonic()
        this.#delays ??= new QueueDelays(this.#queue.usual, this.concurrency)
        this.#delays.observe(next.caller, now - next.since, now)
      }
      this.#run(next.call)
    }
  }

  #respond(run: Run, value: unknown): Promise<void> | undefined {
    const { call } = run
    const parts = streamOf(value)
    if (parts !== undefined) return this.#stream(run, parts)
    run.phase = 'reply'
    // Replies to a slow reader stay unwritten and keep their slots, which slows its requests.
    const wait = call.whenWritable()
    wait?.catch(() => {})
    if (wait !== undefined && !this.#givesWay(call)) return this.#replyLater(call, value, wait)
    this.#reply(call, value)
    return undefined
  }

  async #replyLater(call: ServedCall, value: unknown, whenWritable: Promise<void>): Promise<void> {
    const unread = { call, value, since: this.#host.clock.monotonic() }
    this.#unread.add(unread)
    try {
      for (let wait: Promise<void> | undefined = whenWritable; wait !== undefined; wait = call.whenWritable())
        await wait
    } finally {
      this.#unread.delete(unread)
    }
    this.#reply(call, value)
  }

  /**
   * Each request that finds no slot evicts the oldest unread reply. Otherwise a caller that never reads could hold
   * every slot. A reply that waits for a slow network gives way only to another node, and is set aside if it fits.
   */
  #evictUnread(arriving: ServedCall, now: number): void {
    const [oldest] = this.#unread
    if (oldest === undefined) return
    const { call, value, since } = oldest
    if (call.peer !== arriving.peer) this.#contender = new WeakRef(arriving)
    else if (call.awaitsNetwork) return
    if (this.#givesWay(call)) this.#reply(call, value)
    else if (now - since < UNREAD_TIMEOUT_MS) return
    else {
      const message = 'The reply was dropped because the caller did not read it and other requests were waiting.'
      // The handler has run, so the request must not be retried elsewhere.
      call.fail(new MeshError('ERR_QUEUE_FULL', message), true)
    }
    this.#unread.delete(oldest)
    call.onCancel?.()
  }

  #givesWay(call: ServedCall): boolean {
    const contender = this.#contender?.deref()
    return contender?.finished === false && contender.peer !== call.peer && call.setAside?.() === true
  }

  readonly #isHeldUp = (): boolean => this.#unread.values().some(({ call }) => call.awaitsNetwork)

  #reply(call: ServedCall, value: unknown): void {
    if (call.finished) return
    const attributes = this.#host.attributes(call.message.type)
    try {
      asOutput(() => (call.stream ? call.part(attributes, value) : call.reply(attributes, value)))
      if (call.stream) call.end()
    } catch (error) {
      // Sending the reply failed. This is not a handler error.
      call.fail(error)
    }
  }

  async #stream(run: Run, parts: AsyncIterable<unknown>): Promise<void> {
    const { call } = run
    const iterator = openSource(parts)
    const stop = iterator.return
    run.phase = 'stream'
    run.stopStream = stop
    if (!call.stream && call.job === undefined) {
      void stop()
      throw new MeshError(
        'ERR_UNSUPPORTED',
        `The handler for "${call.message.type}" answers with a stream. Use stream() or --stream.`
      )
    }
    const attributes = this.#host.attributes(call.message.type)
    while (!call.finished) {
      const { done, value } = await iterator.next()
      if (done === true) return call.job === undefined ? call.end() : call.reply(attributes, value)
      try {
        for (let wait = call.whenWritable(); wait !== undefined; wait = call.whenWritable()) await wait
        asOutput(() => call.part(attributes, value))
      } catch (error) {
        call.fail(error)
      }
    }
    await stop()
  }
}
