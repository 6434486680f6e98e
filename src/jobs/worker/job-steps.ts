/** Runs the steps of one attempt, and waits for its children. */

import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import { MeshError, RemoteError, type RemoteErrorShape, toRemoteShape } from '../../../protocols/errors.ts'
import { MAX_STEP_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import type { Parent, Portable, StepsReply } from '../../../protocols/replicated-jobs/messages.ts'
import { DEFAULT_MAX_DURATION_MS } from '../../agent/handlers/handler-queue.ts'
import { keyOf } from '../../agent/handlers/steps.ts'
import { ATTEMPT_OVER } from '../../agent/work-item.ts'
import { abortable } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { type RunSlot, Step, type StepContext, type StepRunner, type SubmitChild } from '../../messaging/step.ts'
import { encodeValue } from '../values.ts'
import type { RunAddress } from './commit-records.ts'
import { StepOrder } from './step-order.ts'
import { type KnownStep, StepStore } from './step-store.ts'

/** Up to this size of all steps, a child's result is stored as a step too. That keeps its place in `StepOrder`. */
const KEPT_RESULT_BYTES = MAX_STEP_BYTES / 2
/** The memory of the parents that wait on one worker, and the estimate for one without its data and steps. */
const MAX_WAITING_BYTES = 256 * 2 ** 20
const PARENT_BYTES = 65_536
/** Beyond that limit a parent goes back to the voters for this long. */
const POSTPONE_MS = 10_000
/** A parent that has waited this long has shown that it does not crash its worker. */
const WAITING_MS = 1_000
/** A step that has run this long outside its nested calls may have paid for something, so a drain lets it finish. */
const OWN_WORK_MS = 100

const HANDED_OVER = new MeshError('ERR_STOPPED', 'The worker is stopping, so the job continues on another one.')
const POSTPONED = new MeshError('ERR_POSTPONED', 'Too many parents wait on this worker, so the job continues later.')

export interface StepsRun extends RunAddress {
  readonly bytes: number
  readonly slot: RunSlot | undefined
  /** The worker is stopping. */
  readonly isLeaving: boolean
  /** If it is set, the steps run outside this node. */
  readonly portable: Portable | undefined
  /** False once an exactly-once job has begun to commit. */
  readonly mayRestart: boolean
  /** Called when the run gives up its slot. */
  readonly onWaiting: (() => void) | undefined
  refuse(reason: unknown, delay?: number): void
}

export interface StepsHost<Run> {
  readonly clock: Clock
  readonly messageBytes: number
  /** The sum that `MAX_WAITING_BYTES` bounds. */
  waitingBytes: number
  /** Asks the leader until it answers or `signal` aborts. */
  readSteps(run: Run, from: number, signal: AbortSignal): Promise<StepsReply>
  changed(run: Run, urgent: boolean): void
  resultDropped(run: Run, error: RemoteErrorShape): void
  /** The step's number depends on timing. */
  ambiguous(run: Run, step: Step): void
}

/**
 * Each open call is *active*, or waits for a child, a nested call or the handover. Without an active call, the run
 * loses nothing by ending, moving or giving up its slot.
 */
export class JobSteps<Run extends StepsRun> implements StepRunner {
  readonly store: StepStore = new StepStore()
  readonly #run: Run
  readonly #host: StepsHost<Run>
  readonly #order: StepOrder
  readonly #abort = new AbortController()
  #loaded: Promise<{ origin: string; parent: Parent }> | undefined
  #active = 0
  /** The steps whose functions are running, and the children that the voters do not have yet. */
  readonly #running = new Set<Step>()
  readonly #unsubmitted = new Set<Step>()
  /** Each call has its own signal, because adding a listener takes time in proportion to the existing ones. */
  readonly #open = new Map<Step, AbortController>()
  /** The errors that a retry would meet again. */
  readonly #final = new Set<unknown>()
  /** The end of the run, while it waits for calls. */
  #end: { finish(): void; timer: Timer; isSuccess: boolean } | undefined
  #waiting: { bytes: number; since: number } | undefined
  #isReviewDue = false

  constructor(run: Run, signal: AbortSignal, host: StepsHost<Run>) {
    this.#run = run
    this.#host = host
    this.#order = new StepOrder(host.clock, () => run.slot?.reclaim())
    if (signal.aborted) this.abort(signal.reason)
    else signal.addEventListener('abort', () => this.abort(signal.reason), { once: true })
  }

  /** Whether the run has only waited for its children for a while. */
  get isWaiting(): boolean {
    return this.#waiting !== undefined && this.#host.clock.monotonic() - this.#waiting.since >= WAITING_MS
  }

  /** Whether the run has its slot, but gives it up once its active calls have ended. */
  get willWait(): boolean {
    return this.#waiting === undefined && this.#open.size > this.#active
  }

  /** Whether the handler has ended before its steps. */
  get lingers(): boolean {
    return this.#end !== undefined
  }

  isFinal(error: unknown): boolean {
    return this.#final.has(error)
  }

  step(step: Step, work: (context: StepContext) => unknown): Promise<unknown> {
    return this.#call(step, false, async (context) => {
      this.#running.add(step)
      try {
        return await work(context)
      } finally {
        this.#running.delete(step)
      }
    })
  }

  child(step: Step, submit: SubmitChild): Promise<unknown> {
    const submitted = (): void => {
      this.#unsubmitted.delete(step)
      this.review()
    }
    const work = async (context: StepContext, parent: Parent): Promise<unknown> => {
      const result = await submit(context, parent)
      submitted()
      return this.#wait(result(), context.signal).catch(async (error: MeshError) => {
        const isCancelled = error.code === 'ERR_ABORTED' && error.details?.['id'] !== undefined
        if (isCancelled || error instanceof RemoteError) this.#final.add(error)
        if (isCancelled) await this.#checkCancelled()
        throw error
      })
    }
    this.#unsubmitted.add(step)
    return this.#call(step, true, work).finally(submitted)
  }

  /** A child may have been cancelled with this job. The handler must not then pay for a fallback. */
  #checkCancelled(): Promise<unknown> {
    const read = this.#host.readSteps(this.#run, Number.MAX_SAFE_INTEGER, this.#abort.signal)
    return read.catch((error: MeshError) => error.code === 'ERR_ABORTED' && this.abort(error))
  }

  #hasOwnWork(step: Step | undefined): boolean {
    return step !== undefined && this.#open.has(step) && (step.ownMs >= OWN_WORK_MS || this.#hasOwnWork(step.outer))
  }

  async #call(step: Step, isChild: boolean, work: (context: StepContext, parent: Parent) => unknown): Promise<unknown> {
    const controller = new AbortController()
    const { signal } = controller
    const outer = step.outer!
    this.#abort.signal.throwIfAborted()
    if (this.#end !== undefined) throw ATTEMPT_OVER
    if (!this.#order.called() && step.overlaps) this.#host.ambiguous(this.#run, step)
    this.#count(outer, 1)
    this.#open.set(step, controller)
    try {
      const { origin, parent } = await (this.#loaded ??= this.#load())
      const key = keyOf(step, origin)
      let known = this.store.get(key)
      const isNew = known === undefined
      if (known === undefined) {
        await this.#resume()
        if (this.#run.isLeaving && this.#run.mayRestart && !this.#hasOwnWork(outer))
          await this.#wait(new Promise(() => {}), signal)
        if (this.store.refusal !== undefined) throw this.store.refusal
        const startedAt = (step.ownSince = this.#host.clock.monotonic())
        const value = await work({ signal, idempotencyKey: key }, parent)
        signal.throwIfAborted()
        if (step.isVoid) throw ATTEMPT_OVER
        const saved = this.#save(step, key, isChild, startedAt, value)
        if (saved === undefined) return value
        known = await saved
        this.#run.slot?.advanced()
      }
      await this.#order.wait(known.position, isNew)
      return readDataCopy(known.value.data, 0, known.value.code)
    } catch (error) {
      throw signal.aborted ? signal.reason : error
    } finally {
      await this.#resume()
      this.#open.delete(step)
      // A step with open nested calls was not counted as active.
      if (step.nested > 0) this.#active++
      this.#count(outer, -1)
    }
  }

  /** Counts a call that begins or ends. An outer step stops being active while any call within it is open. */
  #count(outer: Step, change: 1 | -1): void {
    const replacesOuter = this.#open.has(outer) && outer.nested === (change === 1 ? 0 : 1)
    outer.nested += change
    if (!replacesOuter) this.#active += change
    else if (change === 1) outer.ownMs += this.#host.clock.monotonic() - outer.ownSince
    else outer.ownSince = this.#host.clock.monotonic()
    this.review()
  }

  async #load(): Promise<{ origin: string; parent: Parent }> {
    const { agent, id, time, attempt } = this.#run
    const { signal } = this.#abort
    const read = (from: number): Promise<StepsReply> => this.#host.readSteps(this.#run, from, signal)
    const { sequence, generation } = await abortable(this.store.load(read), signal)
    return { origin: JSON.stringify([agent, id, time, sequence, generation]), parent: { agent, id, sequence, attempt } }
  }

  /** Undefined for a child's result that stays only in the child's record. */
  #save(step: Step, key: string, isChild: boolean, startedAt: number, result: unknown): Promise<KnownStep> | undefined {
    const { clock, messageBytes } = this.#host
    try {
      const value = encodeValue(result, `value of step "${step.name}"`, messageBytes)
      if (isChild && this.store.bytes + value.data.length > KEPT_RESULT_BYTES) return undefined
      const saved = this.store.add({
        key,
        name: step.name,
        isChild,
        ms: Math.round(clock.monotonic() - startedAt),
        value
      })
      this.#host.changed(this.#run, true)
      return saved
    } catch (error) {
      if (error !== this.store.refusal) this.#final.add(error)
      throw error
    }
  }

  async #wait(promise: Promise<unknown>, signal: AbortSignal): Promise<unknown> {
    this.#active--
    this.review()
    try {
      return await abortable(promise, signal)
    } finally {
      this.#active++
    }
  }

  #reportAbandoned(): void {
    if (this.#run.portable !== undefined) return
    const names = [...this.#running].slice(0, 3).map(({ name }) => `"${name}"`)
    const message = `The worker stopped during step ${names.join(', ')}, which will run again. Raise the drain timeout.`
    this.#host.resultDropped(this.#run, toRemoteShape(new MeshError('ERR_STOPPED', message)))
  }

  /** The handler's code runs only while the run has its slot. */
  #resume(): Promise<void> | undefined {
    this.#host.waitingBytes -= this.#waiting?.bytes ?? 0
    this.#waiting = undefined
    return this.#run.slot?.reclaim()
  }

  /** Whether the run must wait for its calls. No retry needs the steps of a success, but its children must be stored. */
  #isBusy(isSuccess = this.#end?.isSuccess): boolean {
    return (isSuccess ? this.#unsubmitted.size : this.#active) > 0
  }

  /** Acts at the end of the event loop iteration, when the handler has made its next calls. */
  review(): void {
    if (this.#isBusy() || this.#isReviewDue || (this.#open.size === 0 && this.#end === undefined)) return
    this.#isReviewDue = true
    this.#host.clock.endOfIteration(() => {
      this.#isReviewDue = false
      if (this.#isBusy() || this.#abort.signal.aborted) return
      if (this.#end !== undefined) this.abort(ATTEMPT_OVER)
      else if (this.#open.size > 0) this.#idle()
    })
  }

  /** No call is active. Hands the job over if the worker is stopping, and otherwise gives up the slot. */
  #idle(): void {
    const run = this.#run
    const host = this.#host
    const bytes = PARENT_BYTES + run.bytes + this.store.bytes
    if (run.isLeaving && run.mayRestart) {
      if (this.#open.keys().some((step) => this.#hasOwnWork(step))) return
      this.abort(HANDED_OVER)
      run.slot?.interrupt(HANDED_OVER)
    } else if (this.#waiting !== undefined) return
    else if (host.waitingBytes + bytes > MAX_WAITING_BYTES && run.mayRestart) {
      this.abort(POSTPONED)
      run.refuse(POSTPONED, POSTPONE_MS)
      run.slot?.interrupt(POSTPONED)
    } else {
      this.#waiting = { bytes, since: host.clock.monotonic() }
      host.waitingBytes += bytes
      run.onWaiting?.()
      run.slot?.release()
    }
  }

  /**
   * The handler has ended the attempt. Returns true if `finish` is called later, because steps that run in parallel
   * are paid for already. They get one `maxDuration`.
   */
  defers(finish: () => void, isSuccess = false): boolean {
    if (this.#abort.signal.aborted) return false
    for (let step = Step.current; step !== undefined; step = step.outer) step.isVoid ||= this.#open.has(step)
    if (!this.#isBusy(isSuccess) && this.#end === undefined) {
      this.abort(ATTEMPT_OVER)
      return false
    }
    const ms = Math.min(this.#run.slot?.maxDuration ?? Number.POSITIVE_INFINITY, DEFAULT_MAX_DURATION_MS)
    this.#end ??= { finish, isSuccess, timer: this.#host.clock.after(ms, () => this.abort(ATTEMPT_OVER)) }
    return true
  }

  abort(reason: MeshError): void {
    if (this.#abort.signal.aborted) return
    const end = this.#end
    this.#end = undefined
    if (reason.code === 'ERR_STOPPED' && reason !== HANDED_OVER && this.#running.size > 0) this.#reportAbandoned()
    this.#run.slot?.close()
    void this.#resume()
    this.store.abort(reason)
    for (const controller of [this.#abort, ...this.#open.values()]) controller.abort(reason)
    end?.timer.cancel()
    end?.finish()
  }
}
