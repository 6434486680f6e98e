/** Queues and runs the messages of one `receive` handler. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { BATCH_BYTES } from '../../../protocols/framing/constants.ts'
import { urgencyOf } from '../../../protocols/point-to-point/messages.ts'
import { UrgencyQueue } from '../../base/core/collections/urgency-queue.ts'
import { RETRY_MAX } from '../../base/core/retry.ts'
import { sleep } from '../../base/deadline.ts'
import type { MailboxLimits } from '../../base/limits.ts'
import type { TimerQueue } from '../../base/timer-queue.ts'
import { isRejection, validating } from '../../contracts/validate.ts'
import { KeyedSerialQueue } from '../../delivery/core/keyed-serial-queue.ts'
import { type Inbound, WITHDRAWN } from '../../messaging/point-to-point/inbound.ts'
import { enter, isAsynchronous, isThenable, leave, within, withinRun } from '../../messaging/trace-context.ts'
import type { OperationStats } from '../../telemetry/core/operation-stats.ts'
import { Mailbox, type MailboxHost } from '../mailbox/mailbox.ts'
import { type MailboxPlan, mailboxOf, withoutMailbox } from '../mailbox/mailbox-options.ts'
import type { HandlerOptions, Receiver } from '../types.ts'
import { isReturnable, reject, type WorkItem } from '../work-item.ts'
import { CANCELLED } from './active-handlers.ts'
import { borrow } from './borrow.ts'
import { ReceiveContext, type ReceiveHost } from './context.ts'
import { type ExactlyOnceHost, exactlyOnce } from './exactly-once.ts'
import { borrows, concurrencyOf, isExactlyOnce, maxDurationOf } from './handler-options.ts'
import { DEFAULT_MAX_DURATION_MS, exceededMaxDuration, HandlerQueue, type HandlerQueueHost } from './handler-queue.ts'
import type { HandlerRecorder } from './recorder.ts'
import { rerunning } from './reruns.ts'

export interface ReceiverHost extends ExactlyOnceHost, ReceiveHost, MailboxHost, HandlerQueueHost {
  readonly limits: MailboxLimits
  /** Times out handlers. */
  readonly timerQueue: TimerQueue<ReceiveContext>
  readonly recorder: HandlerRecorder
}

const ignore = (): void => {}

/** Starts urgent messages first, and senders in turn. At most `concurrency` run at once, and at most one per key. */
export class ReceiverQueue extends HandlerQueue<Inbound> {
  readonly takesCalls = false
  readonly #handler: (message: Message, context: ReceiveContext) => unknown
  readonly #maxDuration: number | undefined
  readonly #host: ReceiverHost
  readonly #mailboxes: UrgencyQueue<Inbound, Mailbox>
  /** Messages waiting for their key. They have left the mailboxes and no longer count towards those limits. */
  readonly #byKey = new KeyedSerialQueue<Inbound>()
  /** Messages that hold their key and wait for a slot. They start first. */
  readonly #next: Inbound[] = []
  readonly #exactlyOnce: boolean
  readonly #borrows: boolean
  readonly #stats: OperationStats
  #asynchronous: boolean
  /** Handlers that have committed and released their slot, but have not returned. */
  #committing = 0
  #draining = false
  #held = false
  /** The message that is about to start, or a suspect that is running. No other starts meanwhile. */
  #exclusive: Inbound | undefined
  #preparing = false

  /** `type` is undefined for the catch-all handler. */
  constructor(
    handler: Receiver,
    options: HandlerOptions,
    type: string | undefined,
    host: ReceiverHost,
    input?: StandardSchemaV1
  ) {
    super(concurrencyOf(withoutMailbox(options), 1), options, host)
    this.#exactlyOnce = isExactlyOnce(options)
    const run = this.#exactlyOnce ? exactlyOnce(handler, host) : rerunning<ReceiveContext>(handler, host)
    this.#handler = host.recorder.wrap(validating<ReceiveContext>(run, input))
    this.#asynchronous = isAsynchronous(this.#exactlyOnce ? run : handler)
    this.#maxDuration = maxDurationOf(options)
    this.#borrows = borrows(options)
    this.#host = host
    this.#stats = host.work.messages
    const plan = mailboxOf(options, host.limits)
    this.returnsItems = plan.overflow === 'reject'
    const mailbox = (plan: MailboxPlan) => new Mailbox(plan, type, host, () => this.advance())
    // Urgent messages are rare, and are never dropped, spilled or redirected.
    this.#mailboxes = new UrgencyQueue(mailbox(plan), () => mailbox({ ...plan, overflow: 'reject' }))
  }

  get length(): number {
    return this.#mailboxes.length + this.#byKey.waiting + this.#next.length + Number(this.#preparing)
  }

  protected override get blocked(): number {
    // At the high watermark the queue starts nothing else.
    return this.#byKey.waiting < this.#host.limits.highWatermark ? this.#byKey.waiting : 0
  }

  protected override get suspended(): boolean {
    return this.#held || this.#exclusive?.lease?.suspect === true
  }

  hasCaller(item: WorkItem): boolean {
    return this.#mailboxes.usual.hasCaller(item)
  }

  protected extract(matches: (inbound: Inbound) => boolean): Inbound[] {
    return [...this.#mailboxes.all()].flatMap((mailbox) => mailbox.extract(matches))
  }

  protected override extractAll(matches: (inbound: Inbound) => boolean): Inbound[] {
    return [...this.#byKey.extract(matches), ...this.extract(matches)]
  }

  protected accept(inbound: Inbound): void {
    if (this.#free) {
      this.#start(inbound)
      return
    }
    const urgency = urgencyOf(inbound.message)
    const mailbox = this.#mailboxes.for(urgency)
    // Beyond the limit it would keep its credit, and so hold up the large messages of every other handler.
    if (inbound.bytes > BATCH_BYTES && this.returnsItems && isReturnable(inbound) && !mailbox.fits(inbound)) {
      this.#host.offers.giveBack(inbound)
      return
    }
    this.#host.recorder.queued(inbound.message)
    mailbox.push(inbound)
    // A slot may be free while normal messages wait for the disk.
    if (urgency !== undefined) this.advance()
    this.watchQueue()
  }

  /** Whether a new message can start at once. Messages that wait for their key do not block it. */
  get #free(): boolean {
    const { usual, urgent } = this.#mailboxes
    return usual.isEmpty && urgent === 0 && this.#next.length === 0 && this.#mayTake && !this.#draining
  }

  get #hasSlot(): boolean {
    const open = this.pauses === 0 && !this.#held && !this.#host.handling.stopped
    return open && this.unusedSlots > 0 && this.#exclusive === undefined
  }

  get #mayTake(): boolean {
    return this.#hasSlot && this.#byKey.waiting < this.#host.limits.highWatermark
  }

  /** Runs a message for a caller that has its own slots and keys. Resolves when the run has ended or was aborted. */
  run(inbound: Inbound): Promise<void> {
    return new Promise((resolve) => {
      if (this.#invoke(inbound, undefined, resolve)) resolve()
    })
  }

  /** Queues messages without starting them until `resume`. */
  hold(): void {
    this.#held = true
  }

  resume(): void {
    if (!this.#held) return
    this.#held = false
    this.advance()
  }

  /** Returns or rejects all queued messages. */
  close(reason: MeshError): void {
    this.returnQueued()
    this.#rejectTaken(reason, () => true)
    for (const mailbox of this.#mailboxes.all()) mailbox.close(reason)
  }

  /** Like `close`, but keeps the at-most-once messages, of which their senders have no copy. */
  returnAcknowledged(reason: MeshError): void {
    const isAcknowledged = (inbound: Inbound): boolean => inbound.timeout !== undefined
    this.returnQueued()
    this.#rejectTaken(reason, isAcknowledged)
    for (const inbound of this.extract(isAcknowledged)) inbound.refuse(reason)
  }

  /** Rejects the matching messages that have left the mailboxes and have not started. */
  #rejectTaken(reason: MeshError, matches: (inbound: Inbound) => boolean): void {
    if (this.#preparing) {
      this.#preparing = false
      this.#next.push(this.#exclusive!)
      this.#exclusive = undefined
    }
    for (const inbound of this.#byKey.extract(matches)) reject(this.#host, inbound, reason)
    for (const inbound of this.#next.splice(0)) {
      const holder = matches(inbound) ? this.#nextForKey(inbound.message.routing?.key) : inbound
      if (holder !== undefined) this.#next.push(holder)
      if (holder !== inbound) reject(this.#host, inbound, reason)
    }
  }

  protected startQueued(): void {
    if (this.#draining) return
    this.#draining = true
    while (this.#hasSlot) {
      const next = this.#next.shift()
      if (next === undefined) break
      this.#work(next, next.message.routing?.key)
    }
    while (this.#mayTake) {
      const inbound = this.#mailboxes.shift()
      if (inbound === undefined) break
      this.#start(inbound)
    }
    this.#draining = false
  }

  #start(inbound: Inbound): void {
    const key = this.concurrency > 1 || this.#exactlyOnce ? inbound.message.routing?.key : undefined
    if (key !== undefined && !this.#byKey.enter(key, inbound)) {
      this.#host.recorder.queued(inbound.message)
      inbound.detach()
    } else this.#work(inbound, key)
  }

  /** Runs a message, then those waiting for its key, for as long as the handler finishes synchronously. */
  #work(first: Inbound, key: string | undefined): void {
    let next: Inbound | undefined = first
    while (next !== undefined && this.#run(next, key)) next = this.#nextForKey(key)
  }

  /** Returns true if the run has already finished. The caller must then release its key. */
  #run(inbound: Inbound, key: string | undefined): boolean {
    const refusal = this.refusalAtStart(inbound)
    if (refusal !== undefined) {
      reject(this.#host, inbound, refusal)
      return true
    }
    const { lease } = inbound
    if (lease === undefined) return this.#invoke(inbound, key)
    if (lease.cancelled || lease.isWithdrawn) {
      inbound.refuse(lease.cancelled ? CANCELLED : WITHDRAWN)
      return true
    }
    if (this.#host.handling.history.adopt(inbound)) return true
    // Its sender takes it for unstarted and sends it again, and this message must not run twice.
    if (inbound.orphaned && inbound.message.guarantee?.maxRetries === 0) {
      const error = new MeshError('ERR_LINK_CLOSED', 'The link to the sender closed before the message started.')
      this.#host.dropped(inbound, error)
      inbound.refuse(error)
      return true
    }
    const reported = lease.suspect ? undefined : lease.start()
    if (reported === undefined && !lease.suspect) return this.#invoke(inbound, key)
    void this.#startLater(inbound, key, reported)
    return false
  }

  /** Starts a message once its start was `reported`. A suspect has no report yet and first waits until it is alone. */
  async #startLater(inbound: Inbound, key: string | undefined, reported: Promise<unknown> | undefined): Promise<void> {
    const { handling, slots, clock } = this.#host
    const worker = slots ?? handling
    const alone = reported === undefined
    inbound.detach()
    this.#exclusive = inbound
    this.#preparing = true
    while (alone && (this.running > this.abandoned || worker.runsSuspect)) {
      await sleep(clock, SUSPECT_POLL_MS)
      if (this.#exclusive !== inbound) return
    }
    if (alone) worker.runsSuspect = true
    const release = (): void => {
      if (alone) worker.runsSuspect = false
      if (this.#exclusive === inbound) this.#exclusive = undefined
    }
    await (reported ?? inbound.lease!.start())
    if (this.#exclusive !== inbound) return release()
    this.#preparing = false
    const { cancelled } = inbound.lease!
    if (cancelled) inbound.refuse(CANCELLED)
    const finished = cancelled || this.#invoke(inbound, key, alone ? release : undefined)
    if (finished || !alone) release()
    this.#proceed(finished ? key : undefined)
  }

  /** Calls the handler and returns whether the run is over. Otherwise `ended` is called when it ends or is aborted. */
  #invoke(inbound: Inbound, key: string | undefined, ended?: () => void): boolean {
    const began = this.#stats.begin()
    const context = new ReceiveContext(inbound, this.#host)
    const calledAt = this.beforeCall()
    const free = this.#borrows ? borrow(inbound) : undefined
    let later: Promise<unknown> | undefined
    try {
      later = this.scope.runInAsyncScope(this.#call, this, context)
    } catch (error) {
      this.#threw(context, error)
    }
    // At-most-once messages are never paused, because a full queue would drop them.
    const ms = this.afterCall(calledAt, later === undefined, inbound.lease !== undefined)
    if (later === undefined) {
      this.#stats.end(began)
      context.ack()
      if (ms > 0 || context.failed) this.#remember(context, ms)
      // The report of a failure includes the message.
      if (context.handled) free?.()
      return true
    }
    this.#asynchronous = true
    this.#follow(context, later, key, began, calledAt < 0 ? this.#host.clock.monotonic() : calledAt, ended)
    if (free !== undefined) later.then(() => context.handled && free(), ignore)
    return false
  }

  #threw(context: ReceiveContext, error: unknown): void {
    const thrown = !isRejection(error, context.message)
    if (thrown) this.reportFailure(context.message, context.attempt, error, context.signal)
    context.fail(error, undefined, thrown)
  }

  /** Records a run that has ended after `ms`, in case its message arrives again. */
  #remember(context: ReceiveContext, ms: number): void {
    const { handling, offers, name } = this.#host
    handling.history.ended(context, ms)
    if (context.refusal !== undefined) handling.history.refused(context, context.startedAt)
    if (context.failed && offers.instances(name).local > 1) handling.history.failed(context.inbound, this)
  }

  #call(context: ReceiveContext): Promise<unknown> | undefined {
    const { message } = context
    context.owner = this
    const loading = this.loadSteps(context.job)
    if (loading !== undefined)
      return this.outcomeOf(
        context.job!,
        loading.then(() => within(context, () => this.#handler(message, context)))
      )
    const before = enter(context)
    try {
      const result = this.#asynchronous
        ? within(context, () => this.#handler(message, context))
        : this.trialCalls > 0 && this.trialCalls-- > 0
          ? withinRun(context, () => this.#handler(message, context))
          : this.#handler(message, context)
      // A thenable that is not a promise may throw when it is followed.
      if (isThenable(result)) return Promise.resolve(result)
      context.inbound.job?.returned(result)
      return undefined
    } finally {
      leave(before)
    }
  }

  /** Holds a slot and the message's key until an asynchronous handler returns. */
  #follow(
    context: ReceiveContext,
    result: Promise<unknown>,
    key: string | undefined,
    began: number,
    startedAt: number,
    ended: (() => void) | undefined
  ): void {
    this.running++
    this.lastStartAt = startedAt
    // The slot now bounds the message, so the sender can use its credit for others.
    if (context.inbound.lease !== undefined) context.inbound.release()
    let finished = false
    let tail = false
    let returned: (() => void) | undefined
    const { job } = context.inbound
    const slot =
      job &&
      this.lend(job, {
        maxDuration: this.#maxDuration,
        renew: () => context.working(),
        interrupt: (reason) => {
          context.interrupt(reason)
          context.abort(reason)
        },
        finish: () => finish(),
        released: () => {
          this.#host.timerQueue.remove(context)
          ended?.()
          ended = undefined
        },
        park: () => {
          context.renew = undefined
          this.#stats.end(began)
          this.#host.timerQueue.remove(context)
          this.#host.handling.delete(context)
          this.runEnded(startedAt, false)
          this.#proceed(key)
        },
        unpark: () => {
          if (this.#held || (key !== undefined && this.#byKey.isBusy(key))) return false
          if (key !== undefined) this.#byKey.enter(key, context.inbound)
          began = this.#stats.begin()
          context.startedAt = startedAt = this.#host.clock.monotonic()
          context.aborted = aborted
          context.renew = renew
          this.#host.handling.add(context)
          return true
        }
      })
    const finish = (): void => {
      if (finished) return
      finished = true
      slot?.close()
      if (slot?.isParked) return
      context.renew = undefined
      this.#stats.end(began)
      this.#host.timerQueue.remove(context)
      this.#host.handling.delete(context)
      this.#remember(context, this.#host.clock.monotonic() - startedAt)
      if (returned === undefined) ended?.()
      else returned()
      if (tail && job !== undefined) this.committedJobs--
      if (tail) this.#committing--
      else {
        this.running--
        this.runEnded(startedAt, returned !== undefined)
      }
      this.#proceed(key)
    }
    const aborted = (reason: MeshError): void => {
      if (tail) return
      returned = this.abandon(context.message, startedAt, reason)
      if (ended === undefined) return
      ended()
      this.advance()
    }
    // The next handler sees what this one has committed, so it need not wait for the disk. The key stays taken.
    if (this.#exactlyOnce) {
      context.committed = () => {
        if (finished || tail || returned !== undefined || this.#committing >= MAX_COMMITTING) return
        slot?.close()
        tail = true
        this.#committing++
        this.running--
        if (job === undefined) this.#host.timerQueue.remove(context)
        else this.committedJobs++
        this.runEnded(startedAt, false)
        this.advance()
      }
    }
    context.aborted = aborted
    context.startedAt = startedAt
    this.#host.handling.add(context)
    this.#limit(context, startedAt)
    const { renew } = context
    result.then(
      (value) => {
        job?.returned(value)
        context.ack()
        finish()
      },
      (error: unknown) => {
        // The wrapper of an exactly-once handler also throws when the handler is stranded.
        if (!this.#exactlyOnce) job?.handlerActed()
        this.#threw(context, error)
        finish()
      }
    )
  }

  /** Passes a key to the next message that waits for it, and fills free slots. */
  #proceed(key: string | undefined): void {
    const next = this.#nextForKey(key)
    if (next !== undefined) this.#next.push(next)
    this.advance()
  }

  /** Bounds a run by `maxDuration`, and by the sender's timeout unless that is a lease. */
  #limit(context: ReceiveContext, startedAt: number): void {
    const { timerQueue, clock, name } = this.#host
    const timeout = context.message.guarantee?.lease === true ? undefined : context.inbound.timeout
    const limit =
      timeout === undefined
        ? (this.#maxDuration ?? DEFAULT_MAX_DURATION_MS)
        : Math.min(timeout, this.#maxDuration ?? Infinity)
    if (limit === Infinity) return
    context.at = startedAt + limit
    timerQueue.add(context)
    context.renew = () => {
      timerQueue.remove(context)
      context.at = clock.monotonic() + limit
      timerQueue.add(context)
    }
    context.late = () =>
      this.#expire(context, limit, limit === timeout ? exceededTimeout(name, limit) : exceededMaxDuration(name, limit))
  }

  /** Fails the attempt. While the handler keeps running, retries that wait behind it time out as well. */
  #expire(context: ReceiveContext, limit: number, error: MeshError): void {
    context.fail(error, undefined, false)
    context.abort(error)
    const { id, source, guarantee } = context.message
    let retries = (guarantee?.maxRetries ?? 0) + 1 - context.attempt
    const until = this.#host.clock.monotonic() + retries * (2 * limit + RETRY_MAX)
    const isRetry = ({ message }: Inbound): boolean => message.id === id && message.source === source
    const { renew } = context
    let waited: Inbound[] = []
    context.renew = undefined
    context.late = () => {
      const seen = waited
      waited = []
      const expired = this.extract((inbound) => {
        if (isRetry(inbound)) waited.push(inbound)
        return seen.includes(inbound)
      })
      for (const retry of expired) retry.refuse(error)
      retries -= expired.length
      if (retries > 0 && this.#host.clock.monotonic() < until) renew?.()
    }
    if (retries > 0) renew?.()
  }

  /** Passes the key to the next message that waits for it, or releases the key. */
  #nextForKey(key: string | undefined): Inbound | undefined {
    return key === undefined ? undefined : this.#byKey.next(key)
  }
}

/** Maximum committed runs that may wait for the disk without holding a slot. About one commit group of the store. */
const MAX_COMMITTING = 256
/** How often a suspect checks whether it is alone. */
const SUSPECT_POLL_MS = 25

function exceededTimeout(agent: string, ms: number): MeshError {
  const remedy = 'Raise or remove guarantee.timeout or limits.deliveryTimeout at the sender.'
  return new MeshError('ERR_TIMEOUT', `A handler of agent "${agent}" took longer than ${ms} ms. ${remedy}`)
}
