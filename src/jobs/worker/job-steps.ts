/** Runs the steps, children and waits of one attempt, and ends their calls with the attempt. */

import { getEventListeners } from 'node:events'
import {
  MeshError,
  propertyOf,
  RemoteError,
  type RemoteErrorShape,
  type RetryAdvice,
  toRemoteShape
} from '../../../protocols/errors.ts'
import { NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import type { AcquireReply, Estimate } from '../../../protocols/replicated-jobs/limits.ts'
import type {
  AwaitedEvents,
  InboxReply,
  Part,
  Portable,
  StepsReply
} from '../../../protocols/replicated-jobs/messages.ts'
import { NO_DETAILS } from '../../../protocols/replicated-jobs/step-codec.ts'
import { CANCELLED } from '../../agent/handlers/active-handlers.ts'
import { DEFAULT_MAX_DURATION_MS, DRAIN_TIMEOUT_MS } from '../../agent/handlers/handler-queue.ts'
import { pause, stepDelay } from '../../agent/handlers/step-options.ts'
import { ATTEMPT_OVER, INTERRUPTED } from '../../agent/work-item.ts'
import type { Random } from '../../base/core/machine.ts'
import { MAX_RETRY_AFTER, TRANSIENT_RETRY_MAX } from '../../base/core/retry.ts'
import { abortable, handled, sleep } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { adviceFor, transientOf } from '../../delivery/transient-error.ts'
import { CallInterest, seesRaces } from '../../messaging/call-interest.ts'
import {
  type ChildCall,
  Step,
  type StepContext,
  type StepRunner,
  type UsedAmounts,
  type WaitCall
} from '../../messaging/step.ts'
import { seriesOf } from '../core/retry-plan.ts'
import { ChildMatcher } from '../core/run/children.ts'
import { olderVoter } from '../records.ts'
import type { RunAddress } from './commit-records.ts'
import { IdleRun, type IdlingRun, isPostponement, PARKED, WORKER_STOPPING } from './idle-run.ts'
import { JobWaits, type JobWaitsHost, type Waiter } from './job-waits.ts'
import { decodeStepError } from './step-error.ts'
import { StepMeter } from './step-meter.ts'
import { PATIENCE_MS, StepOrder, type StepOrderHost } from './step-order.ts'
import { StepQuota } from './step-quota.ts'
import { StepReplay, type StepWarning } from './step-replay.ts'
import { type FailedCall, OpenCall, type RetryCause, StepScope } from './step-scope.ts'
import type { KnownStep, StepStore } from './step-store.ts'
import { StepUndo, UNDONE } from './step-undo.ts'
import { UnsettledWork } from './unsettled-work.ts'

/** How long steps may go on after their handler has ended. It is enough for a model call. */
const LINGER_MS = 120_000
/** A timer may have begun this long before the call that it has beaten, as a deadline for several steps does. */
const TIMER_LEAD_MS = 600_000
/**
 * The longest delay before a replayed error is thrown (see `#delayOf`). The longer limit applies to an error that
 * occurred during a handover, and to a job that is suspected of crashing workers.
 */
const ERROR_DELAY_MS = 1_000
const LONG_ERROR_DELAY_MS = 10_000

/** Each note counts towards the size of the job's steps. */
const MAX_NOTES = 4_096

const OUTER_FAILED = new MeshError('ERR_ABORTED', 'The step around this wait has failed, and runs again.')
const UNDO_RESTARTED = new MeshError('ERR_POSTPONED', 'The next step to undo needs another replay of the handler.')

export interface StepsRun extends RunAddress, IdlingRun {
  readonly suspect: boolean
  /** The leader has given the job to another worker. */
  readonly hasMoved: boolean
  /** If it is set, the steps run outside this node. */
  readonly portable: Portable | undefined
  /** Set if the run undoes its job: the number of steps that the leader has given up. */
  readonly skippedUndos: number | undefined
  /** When the job was retried after an undo, or 0. Its children that had failed or were cancelled by then run again. */
  readonly redoneAt: number
  readonly retryAt: number
  readonly cancelled: boolean
  readonly hasWaited: boolean
  readonly isParked: boolean
  whenResumed(wakes?: boolean): Promise<void>
  whenAnswered(): Promise<boolean>
  handlerActed(): void
  discard(): void
  done(): void
  refuse(reason: unknown, delay?: number, thrown?: boolean, advice?: RetryAdvice): void
  repeatPart(part: Part): void
  /** The handler waits for a call that will never settle. */
  strand(reason: MeshError): void
}

export interface StepsHost<Run> {
  readonly clock: Clock
  readonly messageBytes: number
  readonly random: Random
  /** The estimated memory of the runs that have given up their slots. */
  waitingBytes: number
  /**
   * Asks the leader until it answers or `signal` aborts. If the attempt is over, it aborts the run before it rejects.
   */
  readSteps(run: Run, from: number, signal: AbortSignal): Promise<StepsReply>
  /** Like `readSteps`. */
  readInbox(run: Run, after: number, signal: AbortSignal): Promise<InboxReply>
  /** Like `readSteps`. */
  acquire(run: Run, estimate: Estimate, signal: AbortSignal): Promise<AcquireReply>
  changed(run: Run, urgent: boolean): void
  resultDropped(run: Run, error: RemoteErrorShape): void
  warn(run: Run, warning: StepWarning): void
}

/** How an attempt ends. `cut` is an interruption or a cancellation, after which all outcomes are replayed. */
export type AttemptEnd = 'succeeded' | 'failed' | 'postponed' | 'timeout' | 'cut'

/**
 * Each open call is *active*, or waits for a child, an event, a nested call, its place in the order or the handover.
 * Without an active call, the run loses nothing by ending, moving or giving up its slot.
 */
export class JobSteps<Run extends StepsRun> implements StepRunner, StepOrderHost, JobWaitsHost {
  readonly clock: Clock
  /** The handler has had an outcome that no earlier attempt had. */
  hasAdvanced = false
  /** The call to which the attempt's failure is due. */
  failedCall: FailedCall | undefined
  readonly #run: Run
  readonly #host: StepsHost<Run>
  readonly #replay: StepReplay
  readonly #scope: StepScope
  readonly #abort = new AbortController()
  readonly #open = new Map<Step, OpenCall>()
  readonly #active = new Set<OpenCall | StepOrder | Promise<unknown>>()
  readonly #waits = new JobWaits(this)
  #quota: StepQuota | undefined
  /** Set once a step is refused. The job fails, whatever its handler would catch. */
  #refusal: MeshError | undefined
  #undo: StepUndo | undefined
  readonly #lateUndos: Promise<void>[] = []
  readonly #idle: IdleRun
  #loaded: Promise<void> | undefined
  #signal: AbortSignal | undefined
  /** The failed call that an HTTP worker has named. */
  #blamed: string | undefined
  #retry: { scopes: StepScope[]; cause: RetryCause } | undefined
  #rerunErrors: unknown[] = []
  /** The end of the run, while it waits for calls. */
  #end: { finish(): void; timer: Timer; isSuccess: boolean } | undefined
  #isReviewDue = false
  /** When the first call was held back for the next worker because this one is stopping, in monotonic ms. */
  #movingSince: number | undefined
  /** Sorts the children that ended between two attempts by their time, so that the first of them wins a race. */
  #finishedChildren: StepOrder | undefined
  readonly unsettled: UnsettledWork
  wakers: IdleRun['parked']
  readonly #matchers = new WeakMap<object, ChildMatcher>()
  readonly #onCall = new Set<() => void>()
  readonly #unused = new Map<OpenCall, unknown>()
  #matchesByNumber = false
  #loadedAt = 0
  #resumedAt = 0

  constructor(run: Run, host: StepsHost<Run>) {
    const { clock, messageBytes } = host
    this.clock = clock
    this.#run = run
    this.#host = host
    this.unsettled = new UnsettledWork(clock)
    this.#scope = new StepScope(this)
    this.#replay = new StepReplay({
      clock,
      messageBytes,
      run,
      changed: (isUrgent) => host.changed(run, isUrgent),
      repeatPart: (part) => run.repeatPart(part),
      errorClasses: () => run.slot?.errors ?? [],
      isLocal: () => this.#isLocal,
      warn: (warning) => host.warn(run, warning),
      dropped: (error) => host.resultDropped(run, toRemoteShape(error))
    })
    this.store.isUndo = run.skippedUndos !== undefined
    this.#idle = new IdleRun({
      run,
      worker: host,
      store: this.store,
      waits: this.#waits,
      calls: this.#open,
      review: () => this.review(),
      kept: () => this.#replay.warnOfUnreached(),
      changed: () => host.changed(run, true),
      end: (reason, delay) => this.#interrupt(reason, delay)
    })
  }

  /** `signal` is that of the handler. */
  follow(signal: AbortSignal): void {
    if (this.#signal !== undefined) return
    this.#signal = signal
    if (signal.aborted) this.abort(signal.reason)
    else signal.addEventListener('abort', () => this.abort(signal.reason), { once: true })
  }

  /** Continues an attempt that began on another gateway, which has produced `parts`. */
  async resume(parts: readonly Part[], isReplayed: boolean): Promise<void> {
    await this.load()
    // Its running steps may have estimates, which only the leader knows.
    this.store.mustAsk ||= this.store.keepsDetails
    this.#replay.resume(this.#scope, parts, isReplayed)
  }

  /** Resolves with false if the job has changed since it parked. */
  async unpark(hasActed: boolean, started: Promise<unknown> | undefined): Promise<boolean> {
    const askedAt = this.clock.monotonic()
    const { store } = this
    this.#idle.parked = undefined
    store.saved(store.end)
    store.isLoading = true
    await started
    const reply = await this.#host.readSteps(this.#run, store.end, this.#abort.signal).catch(() => {})
    store.isLoading = false
    if (this.#abort.signal.aborted) return false
    if (!reply || this.#run.cancelled || !this.#replay.isSame(reply)) {
      this.#interrupt(PARKED, 0)
      return false
    }
    store.refresh(reply)
    this.hasAdvanced ||= hasActed
    this.#resumedAt = store.end
    if (!hasActed) this.#replay.finality.parkedAt = store.end
    if (!hasActed)
      for (const { scope } of this.#open.values()) scope.beganAt = Math.max(scope.beganAt, askedAt - TIMER_LEAD_MS)
    this.#waits.resume(reply.inbox!, askedAt)
    this.#quota?.askAgain()
    return true
  }

  get hasSignalListener(): boolean {
    return getEventListeners(this.#signal!, 'abort').length > 1
  }

  handlerActed(): void {
    this.#run.handlerActed()
  }

  stalled(step: string): void {
    this.#host.warn(this.#run, { kind: 'job-replay-stalled', step })
  }

  get #isLocal(): boolean {
    return this.#run.portable === undefined && this.#run.remote === undefined
  }

  /** The rest of the retry delay, if a wait has woken the job and the run has got no further. */
  get earlyMs(): number {
    const isStill = this.store.outcomes().every(({ position }) => position < this.#resumedAt)
    return isStill ? Math.max(0, Math.ceil(this.#run.retryAt - this.#waits.latest)) : 0
  }

  divergence(error: unknown): MeshError | undefined {
    if (this.#abort.signal.aborted || this.#end || this.#undo || this.#isMoving || this.#isCalledByName)
      return undefined
    const { finality } = this.#replay
    const thrown = this.#scope.blame(error).map(({ known }) => known)
    // Another error, such as that of a connection, may have kept the handler from its next call.
    const isVerdict =
      error === undefined || (error instanceof MeshError && ['ERR_POSTPONED', 'ERR_TERMINATED'].includes(error.code))
    const diverged = finality.divergence(thrown, isVerdict ? finality.doubt : undefined)
    if (diverged) this.markFinal(diverged)
    return diverged
  }

  get store(): StepStore {
    return this.#replay.store
  }

  get parked(): IdleRun['parked'] {
    return this.#idle.parked
  }

  get awaited(): AwaitedEvents | undefined {
    return (this.parked ?? this.wakers)?.awaited ?? (this.#waits.isOpen ? this.#waits.awaited : undefined)
  }

  get place(): IdleRun['place'] {
    return this.#idle.place
  }

  onPlaceReply(isGranted: boolean): void {
    this.#idle.onPlaceReply(isGranted)
  }

  /** The leader has quota for the step with this key. An empty key means that it has a place for the run. */
  proceed(key: string): void {
    if (key === '') this.#host.changed(this.#run, true)
    else this.#quota?.invited(key)
  }

  /** The worker is stopping. */
  leave(): void {
    this.#idle.leave()
    this.review()
  }

  /** The job has this many notifications. */
  notified(count: number): void {
    this.#waits.notified(count)
  }

  /** See `IdleRun.isWaiting`. */
  get isWaiting(): boolean {
    return this.#idle.isWaiting
  }

  /** Whether the run has its slot, but gives it up once its active calls have ended. */
  get willWait(): boolean {
    return this.#idle.hasSlot && this.#open.values().some(({ isChild, mayPark }) => isChild || mayPark)
  }

  /**
   * Whether a drain should wait for steps that hold no slot, because repeating them could cost money. These are steps
   * that outlive their handler, and steps that have done work and are now in a short sleep.
   */
  get hasFinishingSteps(): boolean {
    if (this.#end !== undefined) return true
    const isShort = (this.awaited?.until ?? Number.POSITIVE_INFINITY) < this.#waits.now + DRAIN_TIMEOUT_MS
    return isShort && this.#idle.hasOwnWork
  }

  /** The positions of the stored steps that the handler has not reached. Undefined if they were not loaded. */
  unreached(): number[] | undefined {
    return this.#loaded && this.#replay.unreached()
  }

  /**
   * Completes the advice about the thrown error. The retry runs other failed calls again too, so it waits for their
   * `Retry-After`, and is free only if all of them were transient.
   */
  advise(advice: RetryAdvice | undefined, isResumed: boolean): RetryAdvice {
    const reruns = this.#rerunErrors.map((error) => transientOf(error, this.clock.now()))
    const retryAfter = reruns.reduce((ms, rerun) => Math.max(ms, rerun?.retryAfter ?? 0), advice?.retryAfter ?? 0)
    // The handler may have declared the error of its only failed call transient.
    const transient = advice?.transient && (reruns.length <= 1 || !reruns.includes(undefined))
    const steps = this.#replay.reachedValues(isResumed)
    return { ...advice, transient, retryAfter: retryAfter || undefined, steps: steps || undefined }
  }

  isFinal(error: unknown): boolean {
    return this.#replay.isFinal(error)
  }

  markFinal(error: unknown): void {
    this.#replay.markFinal(error)
  }

  whenUndone(): Promise<unknown> {
    return Promise.all(this.#lateUndos)
  }

  errorOf(name: string): { error: unknown } | undefined {
    const failed = this.#scope.blame(undefined, name).at(-1)
    return failed && { error: decodeStepError(failed.known.value) }
  }

  blame(name: string): void {
    this.#blamed = name
  }

  /** Returns the part with the name of the step whose function is running, which stores a copy. */
  label(part: Part): Part {
    const call = this.#open.get(Step.current!)
    if (call === undefined) return part
    const labelled = { ...part, step: call.step.name }
    this.#replay.keepPart(call, labelled)
    return labelled
  }

  // ---- calls -------------------------------------------------------------------------------------------------------

  step(step: Step, work: (context: StepContext) => unknown): Promise<unknown> {
    return this.#call(step, undefined, async (call, context) => {
      call.isRunning = true
      this.unsettled.add(call)
      if (this.#isLocal && !this.store.isUndo) step.onTimeout = (result) => this.#followLate(call, result)
      try {
        return await work(context)
      } finally {
        call.isRunning = false
        this.unsettled.delete(call)
      }
    })
  }

  wait(step: Step, wait: WaitCall): Promise<unknown> {
    if (this.#isLocal && !seesRaces())
      this.#host.warn(this.#run, { kind: 'job-parking-unsafe', reason: 'foreign-promises' })
    return this.#call(step, undefined, wait)
  }

  child(step: Step, child: ChildCall): Promise<unknown> {
    return this.#call(step, child, async (call, context) => {
      try {
        const failedAt = Math.max(this.#replay.failedAt(context.idempotencyKey) ?? 0, this.#run.redoneAt) || undefined
        const { result, hasOtherData, finishedAt } = await child.submit(context, this.#replay.parent, failedAt)
        if (hasOtherData) this.#host.warn(this.#run, { kind: 'job-child-mismatch', step: step.name })
        const outcome = handled(result())
        call.finishedAt = finishedAt
        this.#waits.review()
        if (finishedAt > 0 && this.#waits.isOpen) await this.#wait(call, this.#waits.before(finishedAt))
        if (finishedAt > 0)
          await this.#wait(call, (this.#finishedChildren ??= new StepOrder(this)).wait(finishedAt, false, outcome))
        return await this.#wait(call, outcome)
      } catch (error) {
        const { code, details } = error as MeshError
        if (error instanceof RemoteError || (code === 'ERR_ABORTED' && details?.['id'] !== undefined))
          this.#replay.markFinal(error)
        // This job may have been cancelled with its child, or may have moved. The handler must not then pay for a
        // fallback.
        if ((code === 'ERR_ABORTED' || error === ATTEMPT_OVER) && !context.signal.aborted)
          await this.#host.readSteps(this.#run, Number.MAX_SAFE_INTEGER, this.#abort.signal).catch(() => {})
        throw error
      }
    })
  }

  async #call(step: Step, child: ChildCall | undefined, work: Work | WaitCall): Promise<unknown> {
    const outer = this.#open.get(step.outer!)
    this.#run.handlerActed()
    // A replayed loop that catches every error would otherwise never end.
    if (this.#abort.signal.reason === UNDONE) return new Promise(() => {})
    if (this.#abort.signal.aborted) return this.#fail(this.#abort.signal.reason)
    if (this.#end?.isSuccess === false && !this.#hasOwnWork(outer)) {
      for (let at = outer; at !== undefined; at = at.outer) at.isVoid = true
      return this.#fail(ATTEMPT_OVER)
    }
    const scope = this.#scopeOf(step, outer)
    const isReplayOnly = this.store.isUndo && !step.isUndoing
    const { remote } = this.#run
    const call = new OpenCall(step, child !== undefined, scope, outer, this.clock.monotonic(), remote)
    const { signal } = call.controller
    const { dependsOnTiming } = call
    const mayRace = dependsOnTiming && !isReplayOnly && !this.#isFrozen(call)
    const candidateAt = !mayRace
      ? undefined
      : step.timing === 'crossed'
        ? scope.lastBeganAt
        : scope.raceCandidate?.beganAt
    const racedMs =
      candidateAt === undefined ? undefined : call.beganAt - Math.max(scope.beganAt, candidateAt - TIMER_LEAD_MS)
    if (dependsOnTiming && step.overlaps && !step.isWait && !child)
      this.#host.warn(this.#run, { kind: 'job-step-ambiguous', step: step.name })
    const expire = step.expiry && ((): void => call.controller.abort(step.expiry!.reason))
    if (expire !== undefined) step.expiry!.addEventListener('abort', expire)
    this.#opened(call)
    scope.isTimed ||=
      dependsOnTiming &&
      (call.ordinal > 0 || (remote ? step.timing === 'timed' : call.beganAt > (outer?.calledAt ?? this.#loadedAt) + 1))
    try {
      if (this.#run.isParked) await abortable(this.#run.whenResumed(), signal)
      await this.load()
      if ((step.isWait || step.undo || step.uses) && !this.store.keepsDetails) throw needsWaits(step)
      const digest = child ? this.#replay.digestOf(child) : step.inputs
      let key = this.#replay.place(call, racedMs)
      if (child && digest!.length > 0 && !this.#isCalledByName) {
        const matched = this.#matchChild(call, key, digest!, false)
        key = typeof matched === 'string' ? matched : await matched
      }
      let { idempotencyKey, known } = this.#replay.begin(call, key)
      for (const check of this.#onCall) check()
      if (known === undefined && !this.store.isUndo && this.#replay.finality.doubt) await this.#awaitPath(call)
      const wait = typeof work === 'function' ? undefined : work
      const used = (amounts: UsedAmounts): void => (call.meter ??= new StepMeter([], 0)).add(amounts)
      const run = (): Promise<unknown> => {
        call.calledAt = this.clock.monotonic()
        return (work as Work)(call, { signal, idempotencyKey, used })
      }
      if (step.inputs && !this.store.isUndo && scope.isSwapped(step.inputs, known))
        return await this.#refuse(call, swapped(step))
      if (isReplayOnly) known = this.#undo!.outcomeOf(known)
      const nested = isReplayOnly ? this.#replayNested(call, known, !call.isChild && !wait, run) : undefined
      if (isReplayOnly && known === undefined) {
        await nested
        return await this.#wait(call, this.#undo!.hold(call, !call.isChild && !wait?.names.length))
      }
      if (known === undefined)
        return await (wait ? this.#awaitEvent(call, key, wait) : this.#execute(call, key, digest, run))
      if (known.details.lateMs > 0 && !this.#isCalledByName && !isReplayOnly) {
        // The error came before the calls that the handover held back, so those first get the time that they lost.
        await abortable(sleep(this.clock, Math.min(known.details.lateMs, LONG_ERROR_DELAY_MS)), signal)
        known = this.#replay.saveAgain(known, this.#lateMsOf(call))
      }
      const fetched = known.details.kind === 'reference' ? handled(run()) : undefined
      await this.#awaitTurn(call, known, false, fetched ?? nested ?? this.#delayOf(call, known))
      this.#replay.replayed(call, known, digest)
      return await this.#settle(call, known, () => fetched ?? this.#replay.read(known))
    } catch (error) {
      // A handler that has succeeded must not go on with the loser of a race while its last steps finish.
      if (call.isDropped) await abortable(new Promise(() => {}), this.#abort.signal).catch(() => {})
      if (signal.aborted) return await this.#fail(signal.reason, step.isWait)
      throw error
    } finally {
      if (expire !== undefined) step.expiry!.removeEventListener('abort', expire)
      await this.#idle.reclaim()
      this.#closed(call)
      for (const check of this.#onCall) check()
    }
  }

  /** Resolves once `isMet` holds after the start or end of a call, or after `ms`. */
  async #until(isMet: () => boolean, ms?: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const check = (): void => void ((this.#abort.signal.aborted || isMet()) && resolve())
    const timer = ms ? this.clock.after(ms, resolve) : undefined
    if (ms === 0) this.endOfIteration(resolve)
    this.#onCall.add(check)
    check()
    await promise
    timer?.cancel()
    this.#onCall.delete(check)
  }

  async #awaitPath(call: OpenCall): Promise<void> {
    const { finality } = this.#replay
    const isReaction = !call.dependsOnTiming && call.seen === finality.doubt!.position + 1 && !this.store.hasRaces
    await this.#wait(
      call,
      this.#until(() => finality.doubt === undefined, isReaction ? 0 : PATIENCE_MS)
    )
    const diverged = finality.divergence([], finality.doubt)
    if (diverged !== undefined) await this.#refuse(call, diverged)
  }

  #matchChild(call: OpenCall, own: string, digest: Uint8Array, isLast: boolean): string | Promise<string> {
    const { step, scope } = call
    const { store } = this
    const replay = this.#replay
    const caller = call.outer === undefined ? step.outer! : scope
    const matcher = this.#matchers.get(caller) ?? this.#matchers.set(caller, new ChildMatcher(store)).get(caller)!
    const isSibling = ({ key, name }: KnownStep): boolean =>
      step.outer!.outer === undefined || step.pathsAs(name).some((path) => replay.keyOf(path) === key)
    const match = matcher.match(own, step.name, digest, isSibling)
    if (match.kind === 'swapped' && !store.isUndo) return this.#refuse(call, swapped(step))
    const isUnordered = scope.isTimed || (store.retriedAt >= 0 && scope.open.size > 1)
    const isPatient = isUnordered && !this.#matchesByNumber && this.#run.redoneAt === 0
    if (match.kind === 'number' && !isLast && (isPatient || step.sharesName)) {
      const taken = this.#until(() => matcher.isTaken(own), isPatient ? PATIENCE_MS : 0)
      const position = store.outcomeOf(own)?.position
      if (position !== undefined) void scope.order.wait(position, false, taken)
      return this.#wait(call, taken).then(() => {
        this.#matchesByNumber ||= isPatient && !matcher.isTaken(own)
        return this.#matchChild(call, own, digest, true)
      })
    }
    let key = 'stored' in match ? match.stored.key : own
    for (let n = 0; match.kind === 'displaced' && matcher.isTaken(key); n++)
      key = replay.keyOf(`${step.outer!.path} ${seriesOf(step.name)} ${Buffer.from(digest).toString('hex')} ${n}`)
    step.name = store.childOf(key)?.name ?? step.name
    matcher.take(key, match)
    const isNew = store.childOf(key) === undefined && store.outcomeOf(key) === undefined && !store.isUndo
    if (isNew && (store.noteCount < MAX_NOTES || key !== own))
      replay.note(`child ${key}`, call, { digest }, step.overlaps || key !== own)
    return key
  }

  #followLate(call: OpenCall, result: Promise<unknown>): void {
    const { store } = this
    const undo = async (value: unknown): Promise<void> => {
      if (call.step.undo === undefined) return
      await this.#until(() => !this.#open.values().some(({ key }) => key === call.key))
      if (store.outcomeOf(call.key)?.details.kind === 'value')
        return this.#report(
          [call],
          'returned after its timeout. It is not undone, because its retry has succeeded with the same idempotency key.'
        )
      if (this.#run.isParked) await abortable(this.#run.whenResumed(), this.#abort.signal).catch(() => {})
      if (this.#abort.signal.aborted) return this.#undoUnstored(call, call.key, value, store.end)
      const position = store.end
      this.#replay.note(`undone ${call.key}`, call, {})
      await this.#replay.whenDecided()?.catch(() => {})
      await this.#undoLate(call, value, position)
    }
    const work = result.then(undo, () => {})
    const end = (): void => void (this.#active.delete(work) && this.review())
    if (call.step.undo !== undefined) this.#active.add(work)
    this.unsettled.follow(work.then(end), end)
  }

  #scopeOf(step: Step, outer: OpenCall | undefined): StepScope {
    if (outer !== undefined) return (outer.inner ??= Object.assign(new StepScope(this), { name: outer.step.name }))
    // An undo must not wait for the outcomes and races of a handler that stands still.
    return step.undoes === undefined ? this.#scope : Object.assign(new StepScope(this), { key: step.path })
  }

  /**
   * The only open call of a scope throws its stored error after about its original duration. The handler may await
   * other I/O before it attaches its `catch`, and an earlier rejection would be unhandled in every attempt. Beside
   * other calls, a delay could change a race.
   */
  #delayOf({ scope, beganAt }: OpenCall, { details, ms }: KnownStep): Promise<void> | undefined {
    const { portable, remote, suspect } = this.#run
    const isLocal = portable === undefined && remote === undefined
    if (details.kind !== 'error' || !isLocal || (!suspect && scope.open.size + scope.waits.size > 1)) return undefined
    const left = beganAt + Math.min(ms, suspect ? TIMER_LEAD_MS : ERROR_DELAY_MS) - this.clock.monotonic()
    return left > 0 ? sleep(this.clock, left) : undefined
  }

  load(): Promise<void> {
    if (this.#loaded !== undefined) return this.#loaded
    const { signal } = this.#abort
    const read = (from: number): Promise<StepsReply> => this.#host.readSteps(this.#run, from, signal)
    const askedAt = this.clock.monotonic()
    const loaded = (inbox: InboxReply | undefined): void => {
      this.#loadedAt = this.clock.monotonic()
      this.#resumedAt = this.store.end
      if (this.#run.hasWaited) this.#replay.finality.parkedAt = this.store.end
      if (inbox) this.#waits.read(inbox, askedAt)
    }
    return (this.#loaded = abortable(this.#replay.load(read).then(loaded), signal))
  }

  /** Runs a call that has no stored outcome, and stores its outcome. */
  async #execute(
    call: OpenCall,
    key: string,
    digest: Uint8Array | undefined,
    run: () => Promise<unknown>
  ): Promise<unknown> {
    const replay = this.#replay
    const { signal } = call.controller
    // An interruption neither shortens the delay of the step's own retry, nor gives it more of them.
    const earlier = call.step.retries > 0 ? replay.store.outcomeOf(key)?.details : undefined
    let { failures, dueAt } = earlier?.dueAt ? earlier : NO_DETAILS
    while (
      dueAt === 0 &&
      this.#run.retryAt > this.#waits.latest &&
      this.store.outcomeOf(key) &&
      !this.store.hasOpenWaitIn(call.step.name)
    ) {
      const waiter = { name: call.step.name, names: [], dueAt: NEVER, interest: new CallInterest() }
      waiter.interest.hold()
      await this.#waitAs(
        call,
        waiter,
        pause(this.clock, Math.min(MAX_RETRY_AFTER, Math.ceil(this.#run.retryAt - this.#waits.latest)), signal)
      )
    }
    for (;;) {
      if (dueAt > 0) await this.#awaitRetry(call, dueAt, replay.store.outcomeOf(key))
      await this.#idle.reclaim()
      if (this.#mustMove() && this.#mayMove(call)) await this.#awaitMove(call)
      await replay.whenDecided()
      signal.throwIfAborted()
      if (replay.store.refusal !== undefined) throw replay.store.refusal
      dueAt = 0
      if ((call.step.uses || replay.store.mustAsk) && !(await this.#acquire(call, key))) continue
      const startedAt = (call.ownSince = this.clock.monotonic())
      const elapsed = (): number => Math.round(this.clock.monotonic() - startedAt)
      let [known, value]: [KnownStep | undefined, unknown] = [undefined, undefined]
      try {
        call.step.failedCalls = failures
        value = await run().finally(() => {
          this.#run.handlerActed()
          return this.#run.isParked ? abortable(this.#run.whenResumed(), signal) : undefined
        })
        if (call.inner && replay.finality.doubt?.name.startsWith(`${call.step.name}/`) && !this.store.isUndo)
          await this.#refuse(call, replay.finality.divergence([], replay.finality.doubt)!)
        if (
          signal.aborted &&
          call.step.undo !== undefined &&
          !this.#abort.signal.aborted &&
          !call.isDropped &&
          this.#isLocal
        )
          this.#followLate(call, Promise.resolve(value))
        else if (signal.aborted && call.step.undo !== undefined)
          this.#followUndo(this.#undoUnstored(call, key, value, this.store.end))
        this.#throwIfVoid(call)
        known = replay.saveValue(call, key, elapsed(), value, digest)
      } catch (error) {
        const moved = this.#checkFailure(call, error)
        if (moved !== undefined) await moved
        if (call.step.retries > 0) failures++
        dueAt = this.#retryTimeOf(call, failures, error)
        if (dueAt > 0) await this.#endCall(call)
        const timing = { lateMs: this.#lateMsOf(call), failures, dueAt }
        const failed = replay.saveError(call, key, elapsed(), error, digest, timing)
        if (dueAt > 0) {
          call.restart(failed !== undefined && this.#mayMove(call))
          continue
        }
        if (failed === undefined) throw error
        // An HTTP worker may go on at another gateway, so it is told only what the voters have.
        await this.#awaitTurn(call, failed, false, this.#run.portable && replay.whenDecided())
        return this.#settle(call, failed, () => Promise.reject(error))
      }
      if (known === undefined) return value
      const saved = replay.store.whenSaved(known.position)
      if (call.step.undo !== undefined)
        saved?.catch(() => this.#followUndo(this.#undoUnstored(call, key, value, known.position)))
      await this.#awaitTurn(call, known, true, saved)
      return this.#settle(call, known, () => (known.details.kind === 'reference' ? value : replay.read(known)))
    }
  }

  /** Asks the leader whether the step may run. Resolves with false once it has waited and should ask again. */
  async #acquire(call: OpenCall, key: string): Promise<boolean> {
    this.#quota ??= new StepQuota({
      clock: this.clock,
      random: this.#host.random,
      acquire: (estimate, signal) => this.#host.acquire(this.#run, estimate, signal),
      wait: (waiting, waiter, end, stays) => this.#waitAs(waiting, waiter, end, stays)
    })
    const reply = await this.#quota.ask(call, key)
    if (reply.status === 'refused')
      return this.#refuse(call, new MeshError(reply.code, `Step "${call.step.name}" cannot run. ${reply.why}`))
    if (reply.status === 'granted' && reply.uses.length > 0) {
      call.meter = new StepMeter(reply.uses, reply.at)
      // The job may have been parked for this very step.
      this.hasAdvanced = true
    }
    return reply.status === 'granted'
  }

  /** Fails the job once its running steps have finished. Nothing is stored, so a retry goes on with this step. */
  #refuse(call: OpenCall, refusal: MeshError): Promise<never> {
    // The error of an undo fails only that step.
    if (this.#undo !== undefined) throw refusal
    const ended = this.#wait(call, new Promise<never>(() => {}))
    for (let at = call.outer; at !== undefined; at = at.outer) at.isVoid = true
    if (this.#end === undefined) {
      this.#replay.markFinal((this.#refusal = refusal))
      this.#run.refuse(refusal)
    }
    return ended
  }

  /** Throws, or returns the wait for the next worker, if the error is not the call's own outcome. */
  #checkFailure(call: OpenCall, error: unknown): Promise<unknown> | undefined {
    call.controller.signal.throwIfAborted()
    if (call.isVoid || error === ATTEMPT_OVER || error === this.store.refusal) throw error
    const diverged = this.store.isUndo
      ? undefined
      : call.inner && this.#replay.finality.divergence(call.inner.blame(error).map(({ known }) => known))
    if (diverged !== undefined) return this.#refuse(call, diverged)
    // The call has used a part of this node that the stop has closed already.
    if (propertyOf(error, 'code') === 'ERR_STOPPED' && this.#mustMove()) return this.#awaitMove(call)
    if (this.#end?.isSuccess && call.outer === undefined)
      this.#report([call], `failed after its handler had returned. Await each step. ${toRemoteShape(error).message}`)
    // The outer step has already listed the errors to retry, and nothing can follow this one any more.
    if (this.#end?.isSuccess === false && call.outer?.outcome?.details.kind === 'error' && call.inner === undefined)
      throw error
    return undefined
  }

  /** When the step's function is called again, in ms since 1970, or 0 if its caller gets the error. */
  #retryTimeOf({ step }: OpenCall, failures: number, error: unknown): number {
    if (step.retries === 0 || this.#replay.isFinal(error)) return 0
    const now = Math.ceil(this.clock.now())
    const delay = stepDelay(step, failures, error, now, this.#host.random)
    return delay === undefined ? 0 : now + delay
  }

  /** Lets the nested calls of a failed call finish, so that the next one finds their values and runs their errors again. */
  async #endCall(call: OpenCall): Promise<void> {
    call.step.restart()
    while (this.#open.values().some((other) => other.isWithin(call))) {
      // A wait may last for days. The next call finds its deadline.
      for (const other of this.#open.values())
        if (other.interest && other.isWithin(call)) other.controller.abort(OUTER_FAILED)
      await this.#wait(call, new Promise<void>((resolve) => (call.onNestedClosed = resolve)))
    }
  }

  async #awaitRetry(call: OpenCall, dueAt: number, failed: KnownStep | undefined): Promise<void> {
    const isStored = failed?.details.dueAt === dueAt
    // Nested calls may have outlasted the delay, but only an idle run gets a new attempt.
    const ms = Math.max(Number(call.wantsNewAttempt), Math.min(dueAt - this.clock.now(), MAX_RETRY_AFTER))
    // Giving up the slot suspends the handler's own time limit, which the delay must not use up.
    call.keepsSlot = ms <= TRANSIENT_RETRY_MAX && this.#run.slot?.maxDuration === undefined
    if (ms > TRANSIENT_RETRY_MAX && isStored) {
      const waiter = {
        name: call.step.name,
        names: [],
        dueAt: Math.ceil(this.#waits.now + ms),
        interest: new CallInterest()
      }
      waiter.interest.hold()
      await this.#waitAs(call, waiter, pause(this.clock, ms, call.controller.signal))
    } else if (ms > 0) await this.#wait(call, pause(this.clock, ms, call.controller.signal))
    call.keepsSlot = call.wantsNewAttempt = false
    // The job may have been parked within this very retry.
    this.hasAdvanced ||= !isStored || !this.store.hasNestedAfter(failed)
  }

  #throwIfVoid({ controller, isVoid }: OpenCall): void {
    controller.signal.throwIfAborted()
    if (isVoid) throw ATTEMPT_OVER
  }

  #mustMove(): boolean {
    return this.#run.isLeaving && this.#run.mayRestart && this.#end === undefined
  }

  /**
   * False if the next attempt would repeat the paid work of an outer step, or would skip the call because its outer
   * step has ended.
   */
  #mayMove({ step, outer }: OpenCall): boolean {
    for (let at = step.outer!; at.outer !== undefined; at = at.outer) {
      const call = this.#open.get(at)
      if (call === undefined || call.outcome !== undefined) return false
    }
    return !this.#hasOwnWork(outer)
  }

  /** Rejects when the attempt is over. */
  #awaitMove(call: OpenCall): Promise<unknown> {
    this.#movingSince ??= this.clock.monotonic()
    return this.#wait(call, new Promise(() => {}))
  }

  /** While a call waits for the next worker, the handler gets no more outcomes, and its end does not count. */
  get #isMoving(): boolean {
    return this.#movingSince !== undefined
  }

  #lateMsOf(call: OpenCall): number {
    return this.#isFrozen(call) ? Math.ceil(this.clock.monotonic() - this.#movingSince!) : 0
  }

  /** Whether the caller gets this call's outcome only on the next worker. */
  #isFrozen(call: OpenCall): boolean {
    return this.#isMoving && this.#run.mayRestart && this.#mayMove(call)
  }

  /** Waits for `ready`, and then for the outcome's place in the order. */
  async #awaitTurn(
    call: OpenCall,
    known: KnownStep,
    isLatest: boolean,
    ready: Promise<unknown> | undefined
  ): Promise<void> {
    call.outcome = known
    const turn = call.step.forgetsErrors ? undefined : call.scope.order.wait(known.position, isLatest, ready)
    if (ready !== undefined) await ready
    if (turn !== undefined) await this.#wait(call, turn)
    if (this.#isFrozen(call)) await this.#awaitMove(call)
    call.controller.signal.throwIfAborted()
    if (call.isDropped) throw ATTEMPT_OVER
  }

  async #settle(call: OpenCall, known: KnownStep, read: () => unknown): Promise<unknown> {
    this.hasAdvanced ||= known.position >= this.store.loaded
    const { interest, isWait } = call.step
    const isError = known.details.kind === 'error'
    if (isError) this.#waits.beforeError()
    if (isWait || this.store.hasRaces || interest?.isRacedWithWait) interest?.claim(isError)
    if (
      interest?.won.length &&
      this.store.hasRaces &&
      !this.store.isUndo &&
      !(isError && known.isRepeat) &&
      this.store.notes(`won ${known.position}`).length === 0
    )
      for (const ordinal of interest.won) this.#replay.note(`won ${known.position}`, call, { ordinal })
    // An HTTP worker may repeat a request, and its call would then seem to follow itself.
    if (this.#isCalledByName && call.scope.hasSettled(known)) return read()
    // A replay repeats the handler's delays, so it restarts the time limit where the first attempt did.
    if (call.isChild || known.details.kind !== 'error') this.#run.slot?.advanced(call.isChild)
    try {
      const value = await read()
      this.#replay.settled(call, known)
      return value
    } catch (error) {
      this.#replay.settled(call, known, error)
      if (interest?.isUnused && this.#end === undefined) this.#unused.set(call, error)
      throw error
    }
  }

  /**
   * Ends a call of an attempt that is over. If the job goes on, the handler must not notice, so the call never settles.
   * Neither does a wait that the handler has left open, whose rejection would often be unhandled.
   */
  #fail(reason: MeshError, isWait = false): Promise<never> {
    const jobContinues = this.#jobContinues(reason) || ((this.#isMoving || isWait) && reason === ATTEMPT_OVER)
    // The gateway of an HTTP worker is not its handler, and has requests to answer.
    if (!jobContinues || this.#run.portable !== undefined) return Promise.reject(reason)
    this.#run.strand(reason)
    return new Promise(() => {})
  }

  #jobContinues(reason: MeshError): boolean {
    return reason.code === 'ERR_STOPPED' || isPostponement(reason) || this.#run.hasMoved || this.#refusal !== undefined
  }

  /** Whether an HTTP worker makes each call in requests of its own, so that nothing is known about its handler. */
  get #isCalledByName(): boolean {
    return this.#run.portable !== undefined && this.#run.remote === undefined
  }

  #hasOwnWork(call: OpenCall | undefined): boolean {
    return call?.hasOwnWork(this.clock.monotonic()) === true
  }

  // ---- waits -------------------------------------------------------------------------------------------------------

  /** Runs a wait that has no stored outcome. */
  async #awaitEvent(call: OpenCall, key: string, wait: WaitCall): Promise<unknown> {
    const replay = this.#replay
    const beganAt = this.#waits.latest - (this.clock.monotonic() - call.beganAt)
    const { ms: startedAt, details, position } = replay.timerOf(call, key, wait, beganAt)
    const { promise, resolve, reject: fail } = Promise.withResolvers<KnownStep>()
    const take: NonNullable<Waiter['end']>['take'] = (notification, checked) => {
      const ms = Math.max(0, Math.round(this.#waits.now - startedAt))
      try {
        resolve(replay.saveEvent(call, key, ms, notification, checked))
      } catch (error) {
        fail(error)
      }
    }
    const end = { awaitTurn: () => call.scope.order.whenEmpty(), isFrozen: () => this.#isFrozen(call), take, fail }
    replay.store.whenSaved(position)?.catch(fail)
    const known = await this.#waitAs(call, { ...wait, name: call.step.name, dueAt: details.dueAt, end }, promise)
    await this.#awaitTurn(call, known, true, replay.store.whenSaved(known.position))
    return this.#settle(call, known, () => replay.read(known))
  }

  async #waitAs<T>(call: OpenCall, waiter: Waiter, promise: Promise<T>, stays = false): Promise<T> {
    // Neither the timeout nor the estimate of an outer step is stored.
    call.mayPark = !stays && call.step.expiry === undefined && !call.isWithinEstimate
    call.interest = waiter.end && waiter.interest
    this.#waits.add(waiter)
    try {
      const resumed = (): Promise<void> | undefined => (this.#run.isParked ? this.#run.whenResumed(false) : undefined)
      return await this.#wait(call, waiter.end ? promise : promise.finally(resumed))
    } finally {
      call.mayPark = false
      call.interest = undefined
      this.#waits.delete(waiter)
    }
  }

  readInbox(after: number): Promise<InboxReply> {
    return this.#host.readInbox(this.#run, after, this.#abort.signal)
  }

  mayEndWait(at: number): boolean {
    const mayBeFirst = ({ isChild, outcome, finishedAt }: OpenCall): boolean =>
      isChild && outcome === undefined && finishedAt !== 0 && (finishedAt ?? at) <= at
    return this.#end === undefined && !this.#open.values().some(mayBeFirst)
  }

  /** A step whose nested waits are not awaited is doing work of its own. */
  onWaitsIdle(): void {
    for (const call of this.#open.values()) {
      if (call.interest === undefined || call.outer === undefined) continue
      call.blockOuter(call.interest.isWanted, this.clock.monotonic())
      this.#update(call.outer)
    }
    this.#host.changed(this.#run, false)
    this.review()
  }

  // ---- undo --------------------------------------------------------------------------------------------------------

  /** Call after the load. If there is nothing to undo, it ends the attempt. */
  prepareUndo(): void {
    const undo = (this.#undo = new StepUndo(this.#run.skippedUndos!, {
      clock: this.clock,
      store: this.store,
      read: (known) => this.#replay.read(known),
      call: (step, work) => this.step(step, work),
      restart: () => this.#interrupt(UNDO_RESTARTED, 0),
      stalled: (step) => this.stalled(step),
      end: (failure) => this.#endUndo(failure)
    }))
    if (undo.isEmpty) undo.begin()
  }

  /**
   * Calls the function of a step that has nested steps to undo. Its stored outcome keeps its place in the order meanwhile,
   * or the calls that follow it would get other numbers.
   */
  #replayNested(
    call: OpenCall,
    known: KnownStep | undefined,
    isStep: boolean,
    run: () => Promise<unknown>
  ): Promise<unknown> | undefined {
    call.ownSince = this.clock.monotonic()
    if (!this.#undo!.reach(call, known) || !isStep) return undefined
    return abortable(
      run().catch(() => {}),
      call.controller.signal
    )
  }

  /** The step may have returned too late to be stored. If so, and its job is over, only this worker can undo it. */
  async #undoUnstored(call: OpenCall, key: string, value: unknown, position: number): Promise<void> {
    const { signal } = new AbortController()
    const hasSucceeded = this.#isLocal && (await this.#run.whenAnswered())
    const refusal = hasSucceeded
      ? undefined
      : await this.#host.readSteps(this.#run, position, signal).catch((error: unknown) => error)
    const isUnstored = this.store.outcomeOf(key)?.position !== position
    if (hasSucceeded ? isUnstored : propertyOf(refusal, 'code') === 'ERR_ABORTED')
      await this.#undoLate(call, value, position)
    else if (isUnstored && this.#isLocal)
      this.#report(
        [call],
        'returned after its attempt had ended. It is not undone, because the job may repeat it with the same idempotency key.'
      )
  }

  #followUndo(undo: Promise<void>): void {
    this.#lateUndos.push(undo)
    this.unsettled.follow(undo)
  }

  async #undoLate(call: OpenCall, value: unknown, position: number): Promise<void> {
    const { signal } = new AbortController()
    try {
      await call.step.undo!(value, {
        signal,
        idempotencyKey: this.#replay.undoKeyOf(call, call.key, position),
        used() {}
      })
    } catch (error) {
      this.#report([call], `returned after it was aborted, and its undo failed. ${toRemoteShape(error).message}`)
    }
  }

  #endUndo(failure?: { readonly step?: string; readonly error: unknown }): void {
    const run = this.#run
    if (this.#abort.signal.aborted) return
    this.failedCall = failure?.step === undefined ? undefined : { step: failure.step }
    this.abort(UNDONE)
    if (failure === undefined) run.done()
    else run.refuse(failure.error, undefined, true, adviceFor(failure.error, run.slot?.retries, this.clock.now()))
    run.slot?.interrupt(UNDONE)
  }

  replayEnded(error?: unknown): void {
    if (!this.#abort.signal.aborted) this.#undo?.ended(error)
    this.review()
  }

  // ---- activity ----------------------------------------------------------------------------------------------------

  #opened(call: OpenCall): void {
    const { step, scope, outer } = call
    this.#open.set(step, call)
    if (!step.forgetsErrors) (step.isWait ? scope.waits : scope.open).add(call)
    if (outer !== undefined) call.blockOuter(true, this.clock.monotonic())
    if (outer?.isDropped) this.#drop(call)
    this.#update(outer)
    this.#update(call)
  }

  #closed(call: OpenCall): void {
    const { step, scope, outer } = call
    this.#open.delete(step)
    ;(step.isWait ? scope.waits : scope.open).delete(call)
    if (call.isChild) this.#waits.review()
    if (outer !== undefined) call.blockOuter(false, this.clock.monotonic())
    for (let at = outer; at !== undefined; at = at.outer) at.onNestedClosed?.()
    this.#update(outer)
    this.#update(call)
  }

  /** A dropped child is active until the voters have it. */
  #update(call: OpenCall | undefined): void {
    if (call === undefined) return
    const isIdle =
      call.isWaiting || call.nested > 0 || (call.isDropped && (!call.isChild || call.outcome !== undefined))
    if (isIdle || !this.#open.has(call.step)) this.#active.delete(call)
    else this.#active.add(call)
    this.review()
  }

  async #wait<T>(call: OpenCall, promise: Promise<T>): Promise<T> {
    call.isWaiting = true
    this.#update(call)
    try {
      return await abortable(promise, call.controller.signal)
    } finally {
      call.isWaiting = false
      this.#update(call)
    }
  }

  releasing(order: StepOrder, isReleasing: boolean): void {
    if (isReleasing) this.#active.add(order)
    else this.#active.delete(order)
    this.review()
  }

  reclaimSlot(): Promise<void> | undefined {
    return this.#idle.reclaim()
  }

  endOfIteration(callback: () => void): void {
    const { remote } = this.#run
    this.clock.endOfIteration(remote === undefined ? callback : () => remote.whenCaughtUp(callback))
  }

  /** Acts at the end of the event loop iteration, when the handler has made its next calls. */
  review(): void {
    if (
      this.#active.size > 0 ||
      this.#isReviewDue ||
      (this.#open.size === 0 && this.#end === undefined && !this.#undo?.hasEnded)
    )
      return
    this.#isReviewDue = true
    this.endOfIteration(() => {
      this.#isReviewDue = false
      if (this.#active.size > 0 || this.#abort.signal.aborted || this.#run.isParked) return
      if (this.#end !== undefined) this.abort(ATTEMPT_OVER)
      else if (this.#undo?.hasBegun === false && !this.#mustMove()) {
        this.#undo.stalled()
        this.#idle.onIdle()
      } else if (this.#open.size > 0) this.#idle.onIdle()
    })
  }

  /** Ends the attempt without using up a retry. With a `delay`, the job is due again after it. */
  #interrupt(reason: MeshError, delay?: number): void {
    if (this.parked && !this.#run.isLeaving && !this.#isCalledByName) this.#replay.warnOfUnreached()
    this.abort(reason)
    if (delay !== undefined) this.#run.refuse(reason, delay)
    this.#run.slot?.interrupt(reason)
  }

  // ---- the end of the attempt --------------------------------------------------------------------------------------

  /**
   * Begins the end of the attempt. Running steps may have been paid for, so they get time to finish and store their
   * outcomes. Returns false if the caller should end the run now. Otherwise this object ends it, normally through
   * `finish`.
   */
  deferEnd(finish: () => void, end: AttemptEnd, error?: unknown, isTransient = false): boolean {
    if (this.#abort.signal.aborted) return false
    if (this.#end !== undefined) return true
    if (this.#undo !== undefined) {
      this.#noteFailure([], end, error, false)
      this.#retry = undefined
      this.abort(UNDONE)
      return false
    }
    // The handler may have given up on a call only because the handover delays it.
    if (this.#isMoving && this.#run.mayRestart && end !== 'cut') {
      this.#run.refuse(INTERRUPTED)
      return true
    }
    if (end === 'failed' || end === 'postponed') this.wakers = this.#waits.wakers(this.earlyMs > 0)
    if (end === 'succeeded') this.#scope.order.calledAnew(true)
    if (end === 'succeeded' || end === 'cut')
      for (const one of this.#active) if (one instanceof Promise) this.#active.delete(one)
    if (end === 'timeout' || error === CANCELLED) {
      const reason = end === 'timeout' ? error : new MeshError('ERR_ABORTED', 'The job was cancelled.')
      for (const { interest, controller } of this.#open.values()) if (interest !== undefined) controller.abort(reason)
    }
    const scopes = [this.#scope]
    for (let call = this.#open.get(Step.current!); call !== undefined; call = call.outer) {
      call.isVoid = true
      if (call.inner !== undefined) scopes.push(call.inner)
    }
    if (end === 'succeeded') this.#dropLosers()
    else this.#noteFailure(scopes, end, error, isTransient)
    if (this.#active.values().every((active) => active instanceof StepOrder) && !this.#isReplaying(end)) {
      this.abort(ATTEMPT_OVER)
      return false
    }
    // A handler that polls may postpone beside a long step, or wait for an outage beside it. That step would
    // otherwise never finish.
    const limit = end === 'postponed' || isTransient ? DEFAULT_MAX_DURATION_MS : LINGER_MS
    const timer = this.clock.after(Math.min(this.#run.slot?.maxDuration ?? limit, limit), () =>
      this.abort(ATTEMPT_OVER)
    )
    this.#end = { finish, timer, isSuccess: end === 'succeeded' }
    this.review()
    return true
  }

  /** Whether an order is about to release an outcome that a running step or a successful handler still needs. */
  #isReplaying(end: AttemptEnd): boolean {
    const isNeeded = (call: OpenCall): boolean => call.outer !== undefined || end === 'succeeded'
    return this.#open.values().some((call) => call.outcome !== undefined && !call.isDropped && isNeeded(call))
  }

  /** Calls from before the handler's last wait may be the losers of a race, and are dropped. Later calls finish. */
  #dropLosers(): void {
    const { round } = this.#scope.order
    for (const call of this.#open.values()) if (call.outer?.isDropped ?? call.round !== round) this.#drop(call)
  }

  #drop(call: OpenCall): void {
    if (
      call.isRunning ||
      !(call.isChild || call.step.isWait || call.outcome !== undefined || (call.isWaiting && this.#run.retryAt > 0))
    )
      this.#report([call], 'was aborted, because its handler left it running. Await each step.')
    call.isDropped = true
    if (!call.isChild) call.controller.abort(ATTEMPT_OVER)
    this.#update(call)
  }

  #noteFailure(scopes: StepScope[], end: AttemptEnd, error: unknown, isTransient: boolean): void {
    const { order, open } = this.#scope
    const step = this.#blamed
    const running = [...this.#open.values()].filter(({ isRunning }) => isRunning)
    const thrown = this.#scope.blame(error, step)[0]?.source
    const isInterrupted = end === 'postponed' || end === 'cut'
    this.failedCall = thrown ?? (isInterrupted ? undefined : running.map(({ step }) => ({ step: step.name })).at(-1))
    if (step !== undefined) this.failedCall ??= { step }
    if (end === 'cut') return
    const isGivenUp = (call: OpenCall): boolean =>
      end === 'failed' && thrown === undefined && call.isRunning && call.round !== order.round
    const givenUp = open
      .values()
      .filter(isGivenUp)
      .reduce((highest, { seen }) => Math.max(highest, seen), 0)
    this.#retry = {
      scopes,
      cause: { error, step, isPostponed: end === 'postponed', isTransient, hasTimedOut: end === 'timeout', givenUp }
    }
  }

  #report(calls: readonly OpenCall[], why: string, code: 'ERR_SETTLED' | 'ERR_STOPPED' = 'ERR_SETTLED'): void {
    if (calls.length === 0 || this.#isCalledByName) return
    const names = calls.slice(0, 3).map(({ step }) => `"${step.name}"`)
    this.#host.resultDropped(this.#run, toRemoteShape(new MeshError(code, `The step ${names.join(', ')} ${why}`)))
  }

  abort(reason: MeshError): void {
    if (this.#abort.signal.aborted) return
    const end = this.#end
    const calls = [...this.#open.values()]
    const running = calls.filter(({ isRunning, isVoid, isDropped }) => isRunning && !isVoid && !isDropped)
    this.#end = undefined
    if (reason.code === 'ERR_STOPPED' && reason !== WORKER_STOPPING)
      this.#report(
        running,
        'was aborted, because it outlasted the stop of its worker. Raise the drain timeout.',
        'ERR_STOPPED'
      )
    else if (reason === ATTEMPT_OVER)
      this.#report(running, 'was aborted, because it was still running long after its handler had ended.')
    if (this.#retry !== undefined) this.#rerunErrors = this.#replay.saveRetry(this.#retry.scopes, this.#retry.cause)
    for (const [call, error] of reason === ATTEMPT_OVER ? this.#unused : [])
      if (call.step.interest!.isUnused)
        this.#report([call], `failed, and its handler never awaited it. ${toRemoteShape(error).message}`)
    for (const call of calls)
      if (call.nested > 0 && this.#jobContinues(reason)) this.unsettled.delete(call)
      else this.unsettled.aborted(call)
    this.#waits.stop()
    this.#undo?.stop()
    this.#run.slot?.close()
    this.#idle.stop()
    void this.#idle.reclaim()
    this.store.abort(reason)
    for (const { controller } of [{ controller: this.#abort }, ...calls]) controller.abort(reason)
    for (const { order } of new Set(calls.map(({ scope }) => scope))) order.stop()
    for (const check of this.#onCall) check()
    this.#run.discard()
    end?.timer.cancel()
    end?.finish()
    if (this.#refusal !== undefined) queueMicrotask(() => this.#run.slot?.interrupt(this.#refusal!))
    if (this.#undo !== undefined) queueMicrotask(() => this.#run.strand(reason))
  }
}

type Work = (call: OpenCall, context: StepContext) => Promise<unknown>

function swapped({ name }: Step): MeshError {
  const problem = `Step "${name}" comes in another order than in an earlier attempt, so calls with its name got each other's values.`
  return new MeshError('ERR_CONFIG', `${problem} Add the item's id to the name.`)
}

function needsWaits({ isWait, uses }: Step): MeshError {
  const what = isWait ? 'A job that calls ctx.sleep() or ctx.waitFor()' : `A step with "${uses ? 'uses' : 'undo'}"`
  return new MeshError('ERR_UNSUPPORTED', olderVoter(what, '0.4.0'))
}
