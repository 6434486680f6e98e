/** Frees the resources of an *idle* run, whose open calls all wait, for example for a child, a timer or a notification. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { ReportedSteps } from '../../../../protocols/replicated-jobs/messages.ts'
import type { Abort, Call } from './calls.ts'
import type { ParallelProgress } from './parallel-progress.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'
import type { Wakers } from './waits.ts'

/** The memory of the runs that wait on one worker, and the estimate for one without its data and entries. */
const MAX_WAITING_BYTES = 256 * 2 ** 20
const RUN_BYTES = 65_536
/** The measured size of a run at a gateway, where its handler takes no memory. */
const OUTSIDE_RUN_BYTES = 32_768
/** A run that neither this worker nor the leader has room for goes back to the voters for this long. */
const POSTPONE_MS = 10_000
/** A run that has waited this long has shown that it does not crash its worker. A shorter wait is not worth parking. */
const WAITING_MS = 1_000
const MAX_NAMED_STEPS = 20

export const PARKED: MeshError = new MeshError(
  'ERR_POSTPONED',
  'The job has left this worker to wait, and continues later.'
)
export const REPLAYED_AGAIN: Abort = {
  kind: 'restarted',
  error: new MeshError('ERR_POSTPONED', 'The replay was too slow to keep the stored order, so it starts again.')
}
const STOPPING = new MeshError('ERR_STOPPED', 'The worker is stopping, so the job continues on another one.')
const CROWDED = new MeshError('ERR_POSTPONED', 'Too many parents wait on this worker, so the job continues later.')
const RESTARTED = new MeshError(
  'ERR_POSTPONED',
  'A step has failed after reporting progress, so its retry gets a new attempt.'
)

/**
 * An idle run first releases its *slot* in the worker's `concurrency` and its *place* under concurrency limits. If the
 * wait lasts and is not for a child, the run *parks* its job: the voters store what it waits for, and its attempt ends.
 *
 * Parking rests on a guess, because the handler may be busy with other I/O. So it is reversible: the worker keeps the
 * handler if it can, and wakes the job if the handler goes on.
 */
export class Residency {
  state: 'holding' | 'released' | 'reclaiming' | 'parked' = 'holding'
  /** Set while the job waits at the voters. */
  parked: Wakers | undefined
  /** Set while the run has given up its place. */
  place: ReportedSteps['place']
  /** A concurrency limit applies to the job. */
  isLimited = false
  readonly #run: Run
  readonly #progress: ParallelProgress
  readonly #recorder: Recorder
  /** Set while the run counts among the worker's waiting ones. */
  #idle: { readonly bytes: number; readonly since: number } | undefined

  constructor(run: Run, progress: ParallelProgress, recorder: Recorder) {
    this.#recorder = recorder
    this.#progress = progress
    this.#run = run
  }

  isWaiting(now: number): boolean {
    return this.#idle !== undefined && now - this.#idle.since >= WAITING_MS
  }

  /** Returns whether the handler may continue. Otherwise it reacquires the run's place, and then its slot. */
  claim(): boolean {
    const run = this.#run
    if (run.state === 'ended' || (this.state === 'holding' && this.place === undefined)) return true
    if (this.state === 'reclaiming' || this.state === 'parked') return false
    this.#endIdle()
    this.state = 'reclaiming'
    if (this.place === undefined) run.emit({ kind: 'reclaim-slot' })
    else {
      this.place = 'wanted'
      run.report(true)
    }
    return false
  }

  /** A refusal may come unrequested: a run also loses its place to a new limit, or while its worker is unreachable. */
  onPlace(isGranted: boolean): void {
    if (!isGranted) {
      this.isLimited = true
      this.place ??= 'released'
    } else if (this.place === 'wanted') {
      this.place = undefined
      this.#run.emit({ kind: 'reclaim-slot' })
    }
  }

  /** A run that waits for its place has not resumed yet, so it can move to another worker. */
  onLeaving(): void {
    const run = this.#run
    if (this.place === 'wanted' && run.facts.isLeaving && run.facts.mayRestart && !run.hasOwnWork())
      this.#leave(STOPPING)
  }

  /** Decides whether the idle run keeps its slot, releases it, parks, or ends so that its job continues in another. */
  onIdle(mustStay: boolean): void {
    const run = this.#run
    const { isLeaving, mayRestart } = run.facts
    const needsAttempt = run.calls.all().some((call) => call.needsAttempt)
    if (mustStay) {
      if (this.state === 'holding' && !this.#keepsSlot()) this.#release()
    } else if (isLeaving && mayRestart) {
      if (!run.hasOwnWork() && (needsAttempt || !this.#park(false))) this.#leave(STOPPING)
    } else if (needsAttempt && mayRestart && !run.hasOwnWork()) this.#leave(RESTARTED, 0)
    else if (run.restartsFor !== undefined && mayRestart && !run.hasOwnWork())
      run.post({ kind: 'interrupt', abort: REPLAYED_AGAIN, delay: 0 })
    else if (this.state === 'reclaiming' || this.#keepsSlot()) return
    else if (this.#idle !== undefined) this.#parkLater(this.#idle.since)
    else if (run.env.waitingBytes + this.#bytes <= this.#maxBytes || !mayRestart) this.#release()
    else if (!run.waits.isBusy && !this.#park(true)) this.#leave(CROWDED, POSTPONE_MS)
  }

  /** The run no longer needs a slot or a place. */
  clear(): void {
    this.#endIdle()
    this.place = undefined
  }

  get #maxBytes(): number {
    return this.#run.facts.adapter.isInProcess ? MAX_WAITING_BYTES : this.#run.env.maxOutsideBytes
  }

  get #bytes(): number {
    const { facts, journal } = this.#run
    return (facts.adapter.isInProcess ? RUN_BYTES : OUTSIDE_RUN_BYTES) + facts.bytes + journal.bytes
  }

  /** If the only open calls are waits that the handler does not await, it is running code outside any step. */
  #keepsSlot(): boolean {
    const { calls, waits } = this.#run
    const isOpenWait = ({ kind, outcome }: Call): boolean => kind === 'wait' && outcome === undefined
    return waits.isOpen && calls.all().every(isOpenWait) && waits.wanted().length === 0
  }

  #release(): void {
    const run = this.#run
    this.state = 'released'
    this.#idle = { bytes: this.#bytes, since: run.now }
    run.emit({ kind: 'charge', bytes: this.#idle.bytes })
    this.#parkLater(run.now)
    run.emit({ kind: 'release-slot' })
    if (!this.isLimited || this.place !== undefined) return
    this.place = 'released'
    run.report(true)
  }

  #endIdle(): void {
    if (this.#idle !== undefined) this.#run.emit({ kind: 'charge', bytes: -this.#idle.bytes })
    this.#idle = undefined
    this.#run.cancelTimer(this)
  }

  #parkLater(since: number): void {
    const run = this.#run
    const left = since + WAITING_MS - run.now
    run.cancelTimer(this)
    if (left <= 0) this.#park(false)
    else if (run.waits.isOpen) run.setTimer(this, Math.ceil(left), { kind: 'review' })
  }

  #park(isCrowded: boolean): boolean {
    const run = this.#run
    const { facts, waits, journal } = run
    if (!this.#mayPark(isCrowded)) return false
    this.parked = { awaited: waits.awaited!, seen: waits.readUpTo }
    // If the names of its steps change in each attempt, the job pays again at every replay.
    const missed =
      facts.isLeaving || facts.adapter.callsByName || journal.end === journal.loaded
        ? []
        : journal.missedValues().slice(-MAX_NAMED_STEPS)
    if (missed.length > 0) run.warn({ kind: 'job-steps-unreached', steps: missed.map(({ name }) => name) })
    this.#progress.onParking()
    const [wait] = run.calls.awaiting('event')
    if (wait !== undefined && run.finality.needsParkingNote) this.#recorder.note('has parked', wait, {}, false)
    if (facts.mayKeep) {
      this.clear()
      this.state = 'parked'
      run.warnOfLostClass()
      run.cancelTimer(waits)
      run.emit({ kind: 'park', error: PARKED, delay: POSTPONE_MS, bytes: this.#bytes })
    } else this.#leave(PARKED, POSTPONE_MS)
    return true
  }

  /** Whether the run only waits for events that the voters can wait for, and would lose no paid work. */
  #mayPark(isCrowded: boolean): boolean {
    const run = this.#run
    const { facts, waits, calls } = run
    const isAtRest = (call: Call): boolean => waits.get(call)?.mayPark || (call.isBlocked && call.isRunning)
    if (waits.isBusy || !facts.mayRestart || run.journal.isUndo || !calls.all().every(isAtRest) || run.hasOwnWork())
      return false
    const wanted = waits.wanted()
    const seemsBlocked = wanted.some(({ call }) => call.kind !== 'wait' || call.spec.interest!.isBlocking)
    if (facts.isLeaving) return seemsBlocked
    if (wanted.length === 0 || wanted.some(({ dueAt }) => dueAt < run.leaderTime + WAITING_MS)) return false
    if (facts.mayKeep) return seemsBlocked || isCrowded
    // A discarded handler never returns its permits, and a step that waits for a quota often holds one.
    const mayHoldPermit = facts.adapter.isInProcess && calls.someAwait('quota')
    return seemsBlocked && !facts.isPinned && (isCrowded || !mayHoldPermit)
  }

  #leave(error: MeshError, delay?: number): void {
    this.#run.post({ kind: 'interrupt', abort: { kind: 'left', error }, delay })
  }
}
