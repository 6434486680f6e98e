/**
 * Frees the resources of an *idle* run, whose open calls all wait, for example for a child, a timer or a notification.
 */

import { MeshError } from '../../../protocols/errors.ts'
import type { AwaitedEvents, Portable, ReportedSteps } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { RemoteRun } from '../../messaging/point-to-point/inbound.ts'
import type { RunSlot } from '../../messaging/step.ts'
import type { JobWaits } from './job-waits.ts'
import type { OpenCall } from './step-scope.ts'
import type { StepStore } from './step-store.ts'

/** The memory of the runs that wait on one worker, and the estimate for one without its data and steps. */
const MAX_WAITING_BYTES = 256 * 2 ** 20
const RUN_BYTES = 65_536
/** Beyond that limit a run that cannot be parked goes back to the voters for this long. */
const POSTPONE_MS = 10_000
/** A run that has waited this long has shown that it does not crash its worker. A shorter wait is not worth a replay. */
const WAITING_MS = 1_000

export const WORKER_STOPPING: MeshError = new MeshError(
  'ERR_STOPPED',
  'The worker is stopping, so the job continues on another one.'
)
const POSTPONED = new MeshError('ERR_POSTPONED', 'Too many parents wait on this worker, so the job continues later.')
export const PARKED: MeshError = new MeshError(
  'ERR_POSTPONED',
  'The job has left this worker to wait, and continues later.'
)
const RESTARTED = new MeshError(
  'ERR_POSTPONED',
  'A step has failed after reporting progress, so its retry gets a new attempt.'
)

/** Whether an idle run has ended for this reason, and its job goes on. */
export function isPostponement(reason: MeshError): boolean {
  return reason === POSTPONED || reason === PARKED || reason === RESTARTED
}

export interface IdlingRun {
  readonly bytes: number
  readonly slot: RunSlot | undefined
  /** The worker is stopping. */
  readonly isLeaving: boolean
  /** False once an exactly-once job has begun to commit. */
  readonly mayRestart: boolean
  /** Called when the run gives up its slot. */
  readonly onWaiting: (() => void) | undefined
  readonly remote: RemoteRun | undefined
  readonly portable: Portable | undefined
  readonly mayKeep: boolean
  readonly isPinned: boolean
  park(reason: MeshError, delay: number, bytes: number): void
}

export interface IdleRunComponents {
  readonly run: IdlingRun
  /** `waitingBytes` is the sum that `MAX_WAITING_BYTES` bounds. */
  readonly worker: { readonly clock: Clock; waitingBytes: number }
  readonly store: StepStore
  readonly waits: JobWaits
  readonly calls: ReadonlyMap<unknown, OpenCall>
  /** Calls `onIdle` again if the run is still idle. */
  review(): void
  /** The run has something to report now. */
  changed(): void
  kept(): void
  /** Ends the attempt as an interruption does. Without a `delay`, it hands the job over. */
  end(reason: MeshError, delay?: number): void
}

/**
 * An idle run first releases its *slot* in the worker's `concurrency` and its *place* under concurrency limits, while
 * its handler stays in memory. If the wait lasts and is not for a child, the run *parks* its job: the run ends, the
 * voters store what it waits for, and the handler is replayed when that event occurs.
 */
export class IdleRun {
  /** Set once the run has ended to wait at the voters. `seen` is the number of notifications that it knew of. */
  parked: { readonly awaited: AwaitedEvents; readonly seen: number } | undefined
  /** Set while the run has given up its place under a concurrency limit. */
  place: ReportedSteps['place']
  readonly #components: IdleRunComponents
  /** Set while the run has no slot. */
  #waiting: { readonly bytes: number; readonly since: number } | undefined
  #parkTimer: Timer | undefined
  #placeGranted: PromiseWithResolvers<void> | undefined

  constructor(components: IdleRunComponents) {
    this.#components = components
  }

  get hasSlot(): boolean {
    return this.#waiting === undefined
  }

  /** Whether the run has been idle without a slot for at least `WAITING_MS`. */
  get isWaiting(): boolean {
    return this.#waiting !== undefined && this.#components.worker.clock.monotonic() - this.#waiting.since >= WAITING_MS
  }

  /** Whether ending the attempt now would repeat work that may be paid for. */
  get hasOwnWork(): boolean {
    const { calls, worker } = this.#components
    return calls.values().some((call) => call.hasOwnWork(worker.clock.monotonic()))
  }

  /** Reacquires the run's place and then its slot. The handler must not continue until the run has both. */
  reclaim(): Promise<void> | undefined {
    const { run, worker, changed } = this.#components
    worker.waitingBytes -= this.#waiting?.bytes ?? 0
    this.#waiting = undefined
    this.#parkTimer?.cancel()
    if (this.place === undefined) return run.slot?.reclaim()
    if (this.place === 'released') changed()
    this.place = 'wanted'
    return (this.#placeGranted ??= Promise.withResolvers()).promise.then(() => run.slot?.reclaim())
  }

  /**
   * Applies the leader's answer about the run's place. A refusal may come unrequested, because a run also loses its
   * place to a new limit, or while its worker is unreachable.
   */
  onPlaceReply(isGranted: boolean): void {
    if (!isGranted) {
      this.#components.store.isLimited = true
      this.place ??= 'released'
    } else if (this.place === 'wanted') this.stop()
  }

  /** Ends the wait for a place, because the place was granted or the attempt is over. */
  stop(): void {
    this.#placeGranted?.resolve()
    this.place = this.#placeGranted = undefined
  }

  /** The worker is stopping. A run that waits for its place has not resumed yet, so it can move to another worker. */
  leave(): void {
    const { run, end } = this.#components
    if (this.place === 'wanted' && run.isLeaving && run.mayRestart && !this.hasOwnWork) end(WORKER_STOPPING)
  }

  /** Decides whether the idle run keeps its slot, releases it, or ends so that its job continues in another run. */
  onIdle(): void {
    const { run, worker, store, waits, calls, changed, end } = this.#components
    const bytes = RUN_BYTES + run.bytes + store.bytes
    const wantsNewAttempt = calls.values().some(({ wantsNewAttempt }) => wantsNewAttempt)
    if (run.isLeaving && run.mayRestart) {
      if (!this.hasOwnWork && (wantsNewAttempt || !this.#park())) end(WORKER_STOPPING)
    } else if (wantsNewAttempt && run.mayRestart && !this.hasOwnWork) end(RESTARTED, 0)
    else if (this.#keepsSlot()) return
    else if (this.#waiting !== undefined) this.#parkLater(this.#waiting.since)
    else if (worker.waitingBytes + bytes > MAX_WAITING_BYTES && run.mayRestart) {
      if (!waits.isBusy && !this.#park(true)) end(POSTPONED, POSTPONE_MS)
    } else {
      this.#waiting = { bytes, since: worker.clock.monotonic() }
      worker.waitingBytes += bytes
      this.#parkLater(this.#waiting.since)
      run.onWaiting?.()
      run.remote?.idle()
      run.slot?.release()
      if (!store.isLimited || this.place !== undefined) return
      this.place = 'released'
      changed()
    }
  }

  /**
   * A run keeps its slot during a short retry delay. It also does if its only open calls are waits that the handler
   * does not await, such as the losers of a race, because the handler is then running code outside any step.
   */
  #keepsSlot(): boolean {
    const { calls, waits } = this.#components
    if (calls.values().some(({ keepsSlot }) => keepsSlot)) return true
    const isUnwanted = ({ step, outcome }: OpenCall): boolean => step.isWait && outcome === undefined
    return waits.isOpen && calls.values().every(isUnwanted) && waits.awaited === undefined
  }

  #parkLater(since: number): void {
    const { worker, waits, review } = this.#components
    const left = since + WAITING_MS - worker.clock.monotonic()
    this.#parkTimer?.cancel()
    if (left <= 0) this.#park()
    else if (waits.isOpen) this.#parkTimer = worker.clock.after(Math.ceil(left), review)
  }

  /** Ends the run if it only waits for events that the voters can wait for, and would lose no paid work. */
  #park(isForced = false): boolean {
    const { run, store, waits, calls, end } = this.#components
    const mayPark = (call: OpenCall): boolean => call.mayPark || (call.nested > 0 && !call.isWaiting)
    if (!waits.isOpen || !run.mayRestart || store.isUndo || !calls.values().every(mayPark)) return false
    if (
      this.hasOwnWork ||
      !waits.mayPark(run.isLeaving ? Number.NEGATIVE_INFINITY : WAITING_MS, isForced && run.mayKeep)
    )
      return false
    const awaited = waits.awaited!
    if (!run.mayKeep && !run.isLeaving && (run.isPinned || (awaited.quota && run.portable === undefined && !isForced)))
      return false
    this.parked = { awaited, seen: waits.seen }
    // The delay applies only if the leader has no room for the wait.
    if (!run.mayKeep) end(PARKED, POSTPONE_MS)
    else {
      this.#components.worker.waitingBytes -= this.#waiting?.bytes ?? 0
      this.#waiting = undefined
      this.stop()
      waits.stop()
      this.#components.kept()
      run.park(PARKED, POSTPONE_MS, RUN_BYTES + run.bytes + store.bytes)
    }
    return true
  }
}
