/** Drives the machine of a run (`core/run/`). It owns the promises, timers and signals, and makes no decisions. */

import { AsyncResource } from 'node:async_hooks'
import { getEventListeners } from 'node:events'
import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import {
  MeshError,
  propertyOf,
  RemoteError,
  type RemoteErrorShape,
  type RetryAdvice,
  toRemoteShape
} from '../../../protocols/errors.ts'
import { EMPTY } from '../../../protocols/paged-groups/fields.ts'
import { MAX_UNREACHED, NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import type { AcquireReply, Amounts } from '../../../protocols/replicated-jobs/limits.ts'
import type {
  CallOf,
  InboxReply,
  Part,
  StepsReply,
  StoredNotification,
  StoredStep,
  Value
} from '../../../protocols/replicated-jobs/messages.ts'
import { decodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { ATTEMPT_OVER, INTERRUPTED } from '../../agent/work-item.ts'
import type { Random } from '../../base/core/machine.ts'
import { abortable } from '../../base/deadline.ts'
import { type Clock, MAX_TIMER_MS, type Timer } from '../../base/ports.ts'
import { canonicalData } from '../../delivery/sender/ids/canonical-data.ts'
import { digestOf } from '../../delivery/sender/ids/digest.ts'
import { adviceFor, transientOf } from '../../delivery/transient-error.ts'
import { seesRaces } from '../../messaging/call-interest.ts'
import {
  type ChildCall,
  type HandlerAdapter,
  type RunSlot,
  Step,
  type StepContext,
  type StepRunner,
  type UsedAmounts,
  type WaitCall
} from '../../messaging/step.ts'
import { deadlineOf } from '../../messaging/wait-options.ts'
import { type Abort, Call, type Result } from '../core/run/calls.ts'
import type { AttemptEnd, Checked, Grant, RunEffect, RunEvent, RunWarning } from '../core/run/events.ts'
import type { Journal } from '../core/run/journal.ts'
import { RunMachine } from '../core/run/machine.ts'
import type { RunEnvironment, RunFacts } from '../core/run/ports.ts'
import { stemOf } from '../core/spending/past-reports.ts'
import { encodeValue } from '../values.ts'
import type { Corrections } from './corrections.ts'
import { StepMeter } from './step-meter.ts'
import { UnsettledWork } from './unsettled-work.ts'

/** The attempt to which the effects apply. `JobRun` describes it. */
export interface Attempt extends RunFacts {
  readonly attempt: number
  readonly adapter: HandlerAdapter
  readonly slot: RunSlot | undefined
  readonly cancelled: boolean
  /** Its outside worker goes on with the running steps at another gateway. */
  readonly continuesElsewhere: boolean
  readonly onWaiting: (() => void) | undefined
  done(): void
  refuse(reason: unknown, delay?: number, thrown?: boolean, advice?: RetryAdvice): void
  repeatPart(part: Part): void
  strand(reason: MeshError): void
  park(reason: MeshError, delay: number, bytes: number): void
  discard(): void
  handlerActed(): void
  whenAnswered(): Promise<boolean>
}

export type EstimateRequest = Omit<CallOf<'acquire'>, 'op' | 'agent' | 'id' | 'attempt'>

/** A call asks the leader until it answers or `signal` aborts. If the attempt is over, it aborts the run and rejects. */
export interface Worker<A> {
  readonly clock: Clock
  readonly random: Random
  readonly environment: RunEnvironment
  readonly corrections: Corrections
  readSteps(attempt: A, from: number, signal: AbortSignal): Promise<StepsReply>
  readInbox(attempt: A, after: number, signal: AbortSignal): Promise<InboxReply>
  acquire(attempt: A, request: EstimateRequest, signal: AbortSignal): Promise<AcquireReply>
  /** The attempt has something to report: now, or if it does not end within a moment. */
  changed(attempt: A, urgent: boolean): void
  resultDropped(attempt: A, error: RemoteErrorShape): void
  warn(attempt: A, warning: RunWarning): void
}

/** A call with the handler's side of it. */
class LiveCall extends Call {
  declare readonly spec: Step
  declare meter: StepMeter | undefined
  readonly promised: PromiseWithResolvers<unknown> = Promise.withResolvers()
  /** Each call has its own signal, because adding a listener takes time in proportion to the existing ones. */
  readonly controller: AbortController = new AbortController()
  /** Its function runs in the asynchronous context of its caller. */
  readonly caller: AsyncResource = new AsyncResource('PhoenixCall')
  work: ((context: StepContext) => unknown) | undefined
  child: ChildCall | undefined
  /** The child's data as it was at the call. */
  data: Value | undefined
  check: WaitCall['check']
  /** A wait's option `signal`. */
  signal: AbortSignal | undefined
  onSignal: (() => void) | undefined
  onExpiry: (() => void) | undefined
  onStop: (() => void) | undefined
}

const NOW = Promise.resolve()
/** The listeners of discarded handlers on each signal. They keep those handlers in memory, so a shared signal has few. */
const discarded = new WeakMap<AbortSignal, (() => void)[]>()
const MAX_DISCARDED = 16

export class RunDriver<A extends Attempt> implements StepRunner {
  /** Others only read it. */
  readonly machine: RunMachine
  readonly journal: Journal
  readonly unsettled: UnsettledWork
  /** The journal is being read from the leader. */
  isLoading = false
  readonly #attempt: A
  readonly #worker: Worker<A>
  readonly #ended = new AbortController()
  readonly #timers = new Map<object, Timer>()
  readonly #lateUndos: Promise<void>[] = []
  #loaded: Promise<void> | undefined
  #sequence = 0
  /** A call of this run has failed after it was paid for. */
  #hasPaidFailure = false
  /** The meter of the latest call that had one, if that call has failed. */
  #lastFailed: StepMeter | undefined
  /** The meters of an outside worker's calls that wait for their outcomes to be stored. */
  #unsavedMeters: Set<StepMeter> | undefined
  #isForgotten = false
  #leftBySteps: WeakSet<object> | undefined
  #signal: AbortSignal | undefined
  /** Ends the attempt once its calls have finished. */
  #finish: (() => void) | undefined

  constructor(attempt: A, worker: Worker<A>) {
    this.#attempt = attempt
    this.#worker = worker
    this.machine = new RunMachine(attempt, worker.environment, worker.clock.monotonic())
    this.journal = this.machine.run.journal
    this.unsettled = new UnsettledWork(worker.clock)
  }

  /** Returns the effects, which it has performed. */
  send(event: RunEvent): readonly RunEffect[] {
    if (event.kind === 'saved')
      for (const meter of this.#unsavedMeters ?? []) if (!meter.saved(event.end)) this.#unsavedMeters!.delete(meter)
    const effects = this.machine.handle(event, this.#worker.clock.monotonic())
    for (const effect of effects) this.#perform(effect)
    return effects
  }

  // ---- from the handler --------------------------------------------------------------------------------------------

  step(step: Step, work: (context: StepContext) => unknown): Promise<unknown> {
    const call = new LiveCall(step, 'step')
    call.work = work
    if (this.#attempt.adapter.isInProcess && !this.journal.isUndo)
      step.onTimeout = (result) => this.#followLate(call, result)
    return this.#call(call)
  }

  child(step: Step, child: ChildCall): Promise<unknown> {
    return this.#call(Object.assign(new LiveCall(step, 'child'), { child }, snapshotOf(child)))
  }

  wait(step: Step, { names, time, check, signal }: WaitCall): Promise<unknown> {
    const dueAt = (now: number): number => (time === undefined ? NEVER : deadlineOf(time, now))
    if (this.#attempt.adapter.isInProcess && !seesRaces())
      this.#worker.warn(this.#attempt, { kind: 'job-parking-unsafe', reason: 'foreign-promises' })
    return this.#call(
      Object.assign(new LiveCall(step, 'wait', { names, dueAt, isChecked: check !== undefined }), {
        check,
        signal: signal === this.#signal ? undefined : signal
      })
    )
  }

  get isFlat(): boolean {
    return this.machine.run.isFlat
  }

  report(error: MeshError): void {
    this.#worker.resultDropped(this.#attempt, toRemoteShape(error))
  }

  #call(call: LiveCall): Promise<unknown> {
    const { expiry, stop, cancellable } = call.spec
    if (cancellable) cancellable.onCancelled = (isCrossed) => this.send({ kind: 'cancelled', call, isCrossed })
    stop?.addEventListener('abort', (call.onStop = () => this.#acted({ kind: 'stopped', call, error: stop.reason })))
    expiry?.addEventListener(
      'abort',
      (call.onExpiry = () => this.send({ kind: 'expired', call, error: expiry.reason }))
    )
    this.#acted({ kind: 'called', call })
    if (stop?.aborted) call.onStop!()
    if (this.#loaded === undefined && call.isOpen) this.load().catch(() => {})
    return call.promised.promise
  }

  /** Sends an event which shows that the handler is not blocked. */
  #acted(event: RunEvent): void {
    this.#attempt.handlerActed()
    this.send(event)
  }

  /** Returns the part with the name of the step whose function is running, which stores a copy. */
  label(given: Part): Part {
    const call = this.machine.run.calls.get(Step.current)
    if (call === undefined) return given
    const part = { code: given.code, data: given.data, step: call.spec.name }
    this.send({ kind: 'progress', call, part })
    return part
  }

  /** Returns false if the caller should end the attempt now. Otherwise this ends it, normally through `finish`. */
  deferEnd(finish: () => void, end: AttemptEnd): boolean {
    const { run } = this.machine
    if (run.state === 'ended' || run.state === 'finishing') return run.state === 'finishing'
    const effects = this.send({ kind: 'handler-ended', end, within: Step.current })
    if (effects.some(({ kind }) => kind === 'refuse' || kind === 'throw' || kind === 'hand-over')) return true
    if (run.end === undefined) this.#finish = finish
    return run.end === undefined
  }

  replayEnded(error?: unknown): void {
    this.send({ kind: 'replay-ended', error })
  }

  markFinal(error: unknown): void {
    this.send({ kind: 'final-error', error })
  }

  blame(name: string): void {
    this.send({ kind: 'blamed', name })
  }

  crossed(): void {
    this.send({ kind: 'crossed', within: Step.current })
  }

  beganAt(position: number): void {
    this.send({ kind: 'began-at', position })
  }

  // ---- from the worker ---------------------------------------------------------------------------------------------

  /** `signal` is that of the handler. */
  follow(signal: AbortSignal): void {
    if (this.#signal !== undefined) return
    this.#signal = signal
    if (signal.aborted) this.abort(signal.reason)
    else signal.addEventListener('abort', () => this.abort(signal.reason), { once: true })
  }

  abort(error: MeshError, kind: Abort['kind'] = error.code === 'ERR_STOPPED' ? 'stopped' : 'aborted'): void {
    this.send({ kind: 'abort', abort: { kind, error } })
  }

  /** The worker reports nothing more of this run. */
  forget(): void {
    this.#isForgotten = true
    if (!this.#attempt.continuesElsewhere) for (const meter of this.#unsavedMeters ?? []) meter.runEnded()
    this.#unsavedMeters = undefined
  }

  load(): Promise<void> {
    return (this.#loaded ??= abortable(this.#load(), this.#ended.signal))
  }

  async #load(): Promise<void> {
    const entries: (StoredStep | undefined)[] = []
    const askedAt = this.#worker.clock.monotonic()
    let reply: StepsReply
    try {
      do {
        reply = await this.#readJournal(entries.length)
        for (const bytes of reply.steps) entries.push(bytes.length > 0 ? decodeStep(bytes) : undefined)
      } while (entries.length < reply.count)
    } catch (error) {
      this.send({ kind: 'load-failed', error })
      throw error
    }
    this.#sequence = reply.sequence
    this.send({ kind: 'loaded', entries, reply, askedAt })
  }

  async #readJournal(from: number): Promise<StepsReply> {
    this.isLoading = true
    const reply = await this.#worker.readSteps(this.#attempt, from, this.#ended.signal)
    this.isLoading = false
    return reply
  }

  /** Continues the parked run in its job's next attempt, once that has `started`. Resolves with whether it could. */
  async unpark(hasActed: boolean, started: Promise<unknown> | undefined): Promise<boolean> {
    this.send({ kind: 'woken' })
    await started
    const askedAt = this.#worker.clock.monotonic()
    const reply = await this.#readJournal(this.journal.end).catch(() => undefined)
    this.send({ kind: 'unparked', reply: this.#attempt.cancelled ? undefined : reply, askedAt, hasActed })
    return this.machine.run.state !== 'ended'
  }

  // ---- for the worker and the gateways -----------------------------------------------------------------------------

  get willWait(): boolean {
    return this.machine.willWait
  }

  get isWaiting(): boolean {
    return this.machine.residency.isWaiting(this.#worker.clock.monotonic())
  }

  /** Whether the handler listens to its signal. One listener is this driver's, and some clients never remove theirs. */
  get hasSignalListener(): boolean {
    return this.#listeners().filter((listener) => !this.#leftBySteps?.has(listener)).length > 1
  }

  /** The positions of the stored values that the handler has not reached. Undefined if they were not loaded. */
  unreached(): number[] | undefined {
    return (
      this.#loaded &&
      this.journal
        .missedValues()
        .slice(0, MAX_UNREACHED)
        .map(({ position }) => position)
    )
  }

  /**
   * Completes the advice about the thrown error. The retry runs other failed calls again too, so it waits for their
   * `Retry-After`, and is free only if all of them were transient.
   */
  advise(advice: RetryAdvice | undefined, isResumed: boolean): RetryAdvice {
    const reruns = this.machine.ending.rerunErrors.map((error) => transientOf(error, this.#worker.clock.now()))
    const retryAfter = reruns.reduce((ms, rerun) => Math.max(ms, rerun?.retryAfter ?? 0), advice?.retryAfter ?? 0)
    // The handler may have declared the error of its only failed call transient.
    const transient = advice?.transient && (reruns.length <= 1 || !reruns.includes(undefined))
    if (transient) this.#lastFailed?.endedAttempt()
    return {
      ...advice,
      transient,
      paid: (transient && this.#hasPaidFailure) || undefined,
      retryAfter: retryAfter || undefined,
      steps: this.journal.reachedValues(isResumed) || undefined
    }
  }

  errorOf(name: string): { error: unknown } | undefined {
    const failed = this.machine.run.calls.root.blame(undefined, name).at(-1)
    return failed && { error: this.#worker.environment.decodeError(failed.entry.value) }
  }

  whenUndone(): Promise<unknown> {
    return Promise.all(this.#lateUndos)
  }

  // ---- effects -----------------------------------------------------------------------------------------------------

  #perform(effect: RunEffect): unknown {
    const attempt = this.#attempt
    const worker = this.#worker
    const call = (effect as { call?: Call }).call as LiveCall
    switch (effect.kind) {
      case 'defer':
        return this.#defer(effect.until, effect.event)
      case 'set-timer':
        return this.#setTimer(effect.owner, effect.ms, effect.event)
      case 'cancel-timer':
        this.#timers.get(effect.owner)?.cancel()
        return this.#timers.delete(effect.owner)

      case 'execute':
        return call.caller.runInAsyncScope(this.#execute, this, call)
      case 'restart':
        return call.spec.restart()
      case 'open-wait':
        return this.#watch(call)
      case 'abort-signal':
        return call.controller.abort(effect.error)
      case 'preview':
        return call.spec.unit!.preview(effect.value)
      case 'settle':
        return this.#settle(call, effect.result)
      case 'claim':
        return this.send({
          ...effect,
          kind: 'claimed',
          isTaken: (effect.event.waiter.call as LiveCall).spec.interest!.claim()
        })
      case 'decide-races':
        return this.#decideRaces(call, effect.isError)
      case 'watch-races':
        return (call.spec.interest!.onLateRace = this.#decideRaces.bind(this, call, effect.isError))
      case 'win-again':
        return call.spec.interest?.winAgain(effect.races)
      case 'check':
        return this.#check(call, effect.notification)
      case 'undo':
        return call.caller.runInAsyncScope(this.#undo, this, call, effect)
      case 'undo-late':
        return this.#followUndo(effect)
      case 'follow':
        return effect.isStranded ? this.unsettled.delete(call) : this.unsettled.aborted(call)

      case 'submit':
        return call.caller.runInAsyncScope(this.#submit, this, call, effect.failedBy)
      case 'acquire':
        return this.#acquire(call)
      case 'read-inbox':
        return this.#readInbox(effect.after)
      case 'report':
        return worker.changed(attempt, effect.isUrgent)
      case 'repeat-part':
        return attempt.repeatPart(effect.part)

      case 'release-slot':
        attempt.onWaiting?.()
        attempt.adapter.idle()
        return attempt.slot?.release()
      case 'reclaim-slot':
        return this.#sendAfter(attempt.slot?.reclaim() ?? NOW, { kind: 'slot-taken' })
      case 'close-slot':
        return attempt.slot?.close()
      case 'advanced':
        return attempt.slot?.advanced(effect.isChild)
      case 'charge':
        return (worker.environment.waitingBytes += effect.bytes)
      case 'park':
        return attempt.park(effect.error, effect.delay, effect.bytes)
      case 'hand-over':
        return attempt.refuse(INTERRUPTED)
      case 'refuse':
        return Step.outside(() => attempt.refuse(effect.error, effect.delay))
      case 'finish-undo':
        return 'value' in effect.result ? attempt.done() : this.#throw(effect.result.error)
      case 'throw':
        return this.#throw(effect.error)
      case 'ended':
        this.#ended.abort(effect.error)
        attempt.discard()
        return this.#finish?.()
      case 'strand':
        return NOW.then(() => attempt.strand(effect.error))
      case 'interrupt':
        return effect.isDeferred
          ? NOW.then(() => attempt.slot?.interrupt(effect.error))
          : attempt.slot?.interrupt(effect.error)
      case 'warn':
        return worker.warn(attempt, effect.warning)
      case 'dropped':
        return worker.resultDropped(attempt, toRemoteShape(effect.error))
    }
  }

  #throw(error: unknown): void {
    const attempt = this.#attempt
    attempt.refuse(error, undefined, true, adviceFor(error, attempt.slot?.retries, this.#worker.clock.now()))
  }

  /** The callback must not capture the effect: see "Allocation" in the machine's `README.md`. */
  #defer(until: 'microtask' | 'iteration', event: RunEvent): void {
    if (until === 'microtask') this.#sendAfter(NOW, event)
    else this.#worker.clock.endOfIteration(() => this.#attempt.adapter.whenCaughtUp(() => this.send(event)))
  }

  #sendAfter(promise: Promise<void>, event: RunEvent): void {
    void promise.then(() => void this.send(event))
  }

  #setTimer(owner: object, ms: number, event: RunEvent): void {
    this.#timers.get(owner)?.cancel()
    // An earlier effect of the same event may have ended the run.
    if (this.#ended.signal.aborted) return
    this.#timers.set(
      owner,
      this.#worker.clock.after(Math.min(ms, MAX_TIMER_MS), () => this.send(event))
    )
  }

  #settle(call: LiveCall, result: Result | undefined): void {
    call.spec.expiry?.removeEventListener('abort', call.onExpiry!)
    call.spec.stop?.removeEventListener('abort', call.onStop!)
    this.#unwatch(call, result === undefined)
    if (result === undefined) return

    if ('value' in result) call.promised.resolve(result.value)
    else call.promised.reject(result.error)
  }

  #decideRaces(call: LiveCall, isError: boolean): void {
    const interest = call.spec.interest!
    interest.claim(isError)
    if (interest.won.length > 0) this.send({ kind: 'won', call, races: interest.won })
  }

  #readInbox(after: number): void {
    const askedAt = this.#worker.clock.monotonic()
    this.#worker.readInbox(this.#attempt, after, this.#ended.signal).then(
      (reply) => this.send({ kind: 'inbox', reply, askedAt }),
      (error: unknown) => this.send({ kind: 'inbox-failed', error })
    )
  }

  /** Reports the handler's interest in a wait that has no stored outcome. */
  #watch(call: LiveCall): void {
    const { signal } = call
    const interest = call.spec.interest!
    interest.onChange = () => this.#acted({ kind: 'interest-changed', call })
    call.onSignal = () => {
      // A signal that follows `ctx.signal` must not show the handler that its job has moved.
      if (interest.state !== 'open' || (this.#signal?.aborted && signal!.reason === this.#signal.reason)) return
      interest.state = 'dropped'
      this.#acted({ kind: 'wait-dropped', call, error: signal!.reason })
    }
    if (signal?.aborted) call.onSignal()
    else signal?.addEventListener('abort', call.onSignal)
  }

  /** The signal of a discarded handler's wait may still show that the handler would go on. */
  #unwatch({ signal, onSignal }: LiveCall, isStranded: boolean): void {
    if (signal === undefined || onSignal === undefined) return
    const kept = discarded.get(signal) ?? discarded.set(signal, []).get(signal)!
    if (!isStranded || this.machine.residency.parked === undefined) signal.removeEventListener('abort', onSignal)
    else if (kept.push(onSignal) > MAX_DISCARDED) signal.removeEventListener('abort', kept.shift()!)
  }

  #listeners(): object[] {
    return this.#signal === undefined ? [] : getEventListeners(this.#signal, 'abort')
  }

  /** The function begins in a microtask of its own, so that it cannot come between the effects of one event. */
  async #execute(call: LiveCall): Promise<void> {
    const { signal } = call.controller
    let result: Result | undefined
    // After a timeout, the function may report while the step's next call has a meter of its own.
    let { meter } = call
    const used = (amounts: UsedAmounts): void => {
      if (meter === undefined) {
        meter = this.#meterFor(call, [], 0, [])
        if (result === undefined) call.meter = meter
        else meter.end(result, this.#worker.clock.now())
      }
      meter.add(amounts)
    }
    if (call.spec.unit === undefined) this.unsettled.add(call, call.spec)
    await NOW
    const listeners = this.#listeners()
    if (signal.aborted) meter?.unused()
    try {
      signal.throwIfAborted()
      call.spec.failedCalls = call.failures
      result = { value: await call.work!({ signal, idempotencyKey: call.idempotencyKey, used }) }
    } catch (error) {
      result = { error }
    }
    if (meter !== undefined && !this.#attempt.continuesElsewhere) meter.end(result, this.#worker.clock.now())
    this.#hasPaidFailure ||= 'error' in result && meter?.isPaid === true
    if (meter !== undefined) this.#lastFailed = 'error' in result ? meter : undefined
    for (const listener of this.#listeners())
      if (!listeners.includes(listener)) (this.#leftBySteps ??= new WeakSet()).add(listener)
    this.unsettled.delete(call)
    this.#acted({ kind: 'produced', call, result })
  }

  async #submit(call: LiveCall, failedBy: number | undefined): Promise<void> {
    const { agent, id, attempt } = this.#attempt
    let result: Result
    await NOW
    try {
      const data = call.data ? readDataCopy(call.data.data, 0, call.data.code) : call.child!.data
      call.data = undefined
      const child = await call.child!.submit(
        data,
        { signal: call.controller.signal, idempotencyKey: call.idempotencyKey },
        { agent, id, sequence: this.#sequence, attempt },
        failedBy
      )
      const value = child.result()
      this.send({ kind: 'submitted', call, finishedAt: child.finishedAt, hasOtherData: child.hasOtherData })
      result = { value: await value }
    } catch (error) {
      const { code, details } = error as MeshError
      result = { error }
      if (error instanceof RemoteError || (code === 'ERR_ABORTED' && details?.['id'] !== undefined))
        this.markFinal(error)
      // This job may have been cancelled with its child, or may have moved. It must not then pay for a fallback.
      if ((code === 'ERR_ABORTED' || error === ATTEMPT_OVER) && call.abort === undefined)
        await this.#worker.readSteps(this.#attempt, Number.MAX_SAFE_INTEGER, this.#ended.signal).catch(() => {})
    }
    this.send({ kind: 'produced', call, result })
  }

  async #acquire(call: LiveCall): Promise<void> {
    const { key, spec, isWithinEstimate: isNested, controller } = call
    const { uses = [], model } = spec
    const nonce = Math.floor(this.#worker.random() * 2 ** 52)
    let grant: Grant
    let meter: StepMeter | undefined
    // The guesses come from the user's code, which must not run between the effects of one event.
    await NOW
    try {
      const guesses = model?.guesses()
      const request = { key, nonce, uses, isNested, guesses, provider: model?.provider, stem: stemOf(spec.ownName) }
      const reply = await this.#worker.acquire(this.#attempt, request, controller.signal)
      const estimated = [...uses, ...(guesses ?? [])].map(([resource]) => resource)
      if (reply.status === 'granted' && reply.uses.length > 0)
        meter = this.#meterFor(call, reply.uses, reply.at, estimated)
      grant = reply.status === 'granted' ? { status: 'granted', meter } : reply
    } catch (error) {
      grant = { status: 'failed', error }
    }
    this.send({ kind: 'grant', call, grant })
    if (call.meter !== meter && !this.#attempt.continuesElsewhere) meter?.unused()
  }

  #meterFor({ key, spec }: LiveCall, granted: Amounts, grantedAt: number, estimated: readonly string[]): StepMeter {
    const { agent, id, attempt, adapter } = this.#attempt
    const address = { agent, id, sequence: this.#sequence, ...(adapter.mayChangeNode && { portable: attempt }) }
    const call = { key, granted, grantedAt, estimated, provider: spec.model?.provider, stem: stemOf(spec.ownName) }
    const meter = new StepMeter({ ...call, address, hasUses: spec.uses !== undefined }, this.#worker.corrections)
    if (adapter.mayChangeNode) (this.#unsavedMeters ??= new Set()).add(meter)
    if (this.#isForgotten) this.forget()
    return meter
  }

  async #check({ check }: LiveCall, notification: StoredNotification): Promise<void> {
    const verdict = async (): Promise<Checked> =>
      (await check!(notification.name, this.#worker.environment.decodeNotification(notification))) ?? 'rejected'
    this.send({ kind: 'checked', notification, checked: await verdict().catch(() => 'unreadable' as const) })
  }

  async #undo({ spec }: LiveCall, { entry, positions }: Extract<RunEffect, { kind: 'undo' }>): Promise<void> {
    const step = spec.undoStep(entry.key, positions)
    const value = (): unknown => this.#worker.environment.decodeValue(entry.value, entry.details.byteTypes || undefined)
    const undone = this.step(step, async (context) => void (await step.run(() => spec.undo!(value(), context))))
    this.send({
      kind: 'undone',
      result: await undone.then(
        (value) => ({ value }),
        (error: unknown) => ({ error })
      )
    })
  }

  #followLate(call: LiveCall, result: Promise<unknown>): void {
    const late = { call }
    const ended = (): unknown => this.send({ kind: 'late-ended', late })
    const returned = (value: unknown): unknown => call.spec.undo && this.#acted({ kind: 'late-returned', late, value })
    this.send({ kind: 'timed-out', late })
    this.unsettled.follow(result.then(returned, ended), call.spec, ended)
  }

  #followUndo(effect: Extract<RunEffect, { kind: 'undo-late' }>): void {
    const { late } = effect
    const undone = (late.call as LiveCall).caller.runInAsyncScope(this.#undoLate, this, effect)
    this.#lateUndos.push(undone)
    this.unsettled.follow(undone, late.call.spec, () => this.send({ kind: 'late-ended', late }))
  }

  async #undoLate({ late, value, position, ifJobIsOver }: Extract<RunEffect, { kind: 'undo-late' }>): Promise<void> {
    const { spec, key } = late.call as LiveCall
    const { signal } = new AbortController()
    const isUnstored = this.journal.outcomeOf(key)?.position !== position
    const report = (why: string): void =>
      this.#worker.resultDropped(
        this.#attempt,
        toRemoteShape(new MeshError('ERR_SETTLED', `The step "${spec.name}" ${why}`))
      )
    const idempotencyKey = this.machine.run.keyOf(spec.undoStep(key, [position]).path)
    try {
      if (await (!ifJobIsOver || this.#isOverWithout(position, isUnstored, signal))) {
        await spec.undo!(value, { signal, idempotencyKey, used() {} })
        // A job that has ended takes no note, so the step keeps its idempotency key.
        if (ifJobIsOver && this.#attempt.adapter.isInProcess && !(await this.#attempt.whenAnswered()))
          report(
            'returned after its job had ended, and was undone. To run it again with a new idempotency key, retry the job with discardSteps.'
          )
      } else if (isUnstored && this.#attempt.adapter.isInProcess)
        report(
          'returned after its attempt had ended. It is not undone, because the job may repeat it with the same idempotency key.'
        )
    } catch (error) {
      report(`returned after it was aborted, and its undo failed. ${toRemoteShape(error).message}`)
    }
    this.send({ kind: 'late-ended', late })
  }

  /** Whether the job has ended without this attempt's entry at the position. */
  async #isOverWithout(position: number, isUnstored: boolean, signal: AbortSignal): Promise<boolean> {
    if (this.#attempt.adapter.isInProcess && (await this.#attempt.whenAnswered())) return isUnstored
    const refusal = await this.#worker.readSteps(this.#attempt, position, signal).catch((error: unknown) => error)
    return propertyOf(refusal, 'code') === 'ERR_ABORTED'
  }
}

/** Data that cannot be sent has no copy. Its submission reports that. */
function snapshotOf({ agent, type, tenant, key, data: given }: ChildCall): Partial<LiveCall> {
  try {
    const data = encodeValue(given, 'job', Number.POSITIVE_INFINITY)
    const canonical = canonicalData(data)
    const digestWith = (...fields: unknown[]): Uint8Array =>
      digestOf(Buffer.concat([Buffer.from(JSON.stringify([agent, type, canonical.code, ...fields])), canonical.data]))
    const digest = digestWith()
    return { data, digest, identity: (tenant ?? key) === undefined ? digest : digestWith(tenant, key) }
  } catch {
    return { digest: EMPTY }
  }
}
