/** The end of an attempt. Running steps may have been paid for, so they get time to finish and store their outcomes. */

import { MeshError, propertyOf, toRemoteShape } from '../../../../protocols/errors.ts'
import type { Abort, Call, Scope } from './calls.ts'
import type { Delivery } from './delivery.ts'
import type { AttemptEnd } from './events.ts'
import type { LateValues } from './late-values.ts'
import type { Recorder } from './recorder.ts'
import type { Requests } from './requests/requests.ts'
import type { Residency } from './residency.ts'
import type { Run } from './run.ts'
import type { FailedCall, RetryCause } from './scope-history.ts'
import type { SlowReplays } from './slow-replays.ts'
import { UNDONE } from './undo.ts'
import type { Wakers } from './waits.ts'

/** How long steps may go on after their handler has ended. It is enough for a model call. */
const LINGER_MS = 120_000

const TOO_EARLY = new MeshError('ERR_POSTPONED', 'A wait has woken the job before its retry was due.')

export class Ending {
  /** The call to which the attempt's failure is due. */
  failedCall: FailedCall | undefined
  /** The failed call that a handler outside this node has named. */
  blamed: string | undefined
  /** The errors whose calls the next attempt runs again, and the waits that may begin it early. */
  rerunErrors: unknown[] = []
  wakers: Wakers | undefined
  /** The number of entries when the leader last sent the job. */
  resumedAt = 0
  readonly #run: Run
  readonly #residency: Residency
  readonly #recorder: Recorder
  readonly #delivery: Delivery
  readonly #late: LateValues
  readonly #slowReplays: SlowReplays
  readonly #requests: Requests
  #retry: { readonly scopes: Scope[]; readonly cause: RetryCause } | undefined

  constructor(
    run: Run,
    residency: Residency,
    recorder: Recorder,
    delivery: Delivery,
    late: LateValues,
    slowReplays: SlowReplays,
    requests: Requests
  ) {
    this.#requests = requests
    this.#run = run
    this.#residency = residency
    this.#recorder = recorder
    this.#delivery = delivery
    this.#late = late
    this.#slowReplays = slowReplays
  }

  /** Whether a step is in progress. A late one counts if the job needs a retry, which could overlap with its undo. */
  get hasActiveSteps(): boolean {
    const run = this.#run
    return run.calls.active > 0 || (this.#late.isBusy && this.#retry !== undefined)
  }

  /** `within` is the step whose function has ended the attempt. */
  onHandlerEnded(end: AttemptEnd, within: Call | undefined): void {
    const run = this.#run
    if (run.journal.isUndo) {
      this.#noteFailedCall(end)
      this.abort({ kind: 'undone', error: UNDONE })
      return
    }
    within?.makeVoid()
    const diverged = isCut(end) || run.state === 'moving' ? undefined : this.#divergence(end, within)
    const swallowed = end.how === 'succeeded' ? run.calls.root.swallowed : undefined
    // The handler may have given up on a call only because the move delays it.
    if (run.state === 'moving' && run.facts.mayRestart && !isCut(end)) run.emit({ kind: 'hand-over' })
    else if (diverged !== undefined) {
      run.finalErrors.add(diverged)
      run.emit({ kind: 'refuse', error: diverged })
    } else if (swallowed !== undefined) run.emit({ kind: 'throw', error: propertyOf(swallowed, 'error') })
    else if (end.how === 'thrown' && this.#isEarly && !run.isFinal(end.error))
      run.emit({ kind: 'refuse', error: TOO_EARLY, delay: run.retryDelay })
    else this.#finish(end, within)
  }

  /** An error of its own, such as that of a connection, may have kept the handler from its next call. */
  #divergence({ how, error }: AttemptEnd, within: Call | undefined): MeshError | undefined {
    const { finality, calls, facts } = this.#run
    if (facts.adapter.callsByName) return undefined
    const { doubt } = finality
    const isVerdict = how === 'succeeded' || how === 'postponed' || how === 'terminated'
    if (doubt !== undefined && (isVerdict || calls.root.isAnswering(doubt))) return finality.divergence([doubt])
    const diverged = finality.divergence(calls.root.blame(error).map(({ entry }) => entry))
    const ending = how === 'succeeded' ? 'returned' : how === 'terminated' ? how : 'failed'
    if (diverged !== undefined || how === 'timeout') return diverged
    const scope = within?.inner ?? calls.root
    const verdict = this.#requests.onEnded(scope, how === 'succeeded') ?? this.#slowReplays.onEnded(scope, ending)
    return verdict === 'discarded' ? undefined : verdict
  }

  /** Whether a wait has woken the job within a retry delay, and the run has got no further. That costs no retry. */
  get #isEarly(): boolean {
    return this.#run.retryDelay > 0 && this.#run.journal.outcomes().every(({ position }) => position < this.resumedAt)
  }

  #finish(end: AttemptEnd, within: Call | undefined): void {
    const run = this.#run
    const { how } = end
    run.finishing = how === 'succeeded' ? 'success' : 'failure'
    if (!isCut(end)) run.warnOfLateOutcome()
    run.isInterrupted = how === 'interrupted' && propertyOf(end.error, 'code') === 'ERR_INTERRUPTED'
    if (how === 'succeeded') this.#dropLosers()
    else this.#noteFailedCall(end)
    if (how !== 'succeeded' && !isCut(end)) this.#planRetry(end, within)
    if (how === 'timeout' || how === 'cancelled') {
      const error =
        how === 'timeout' ? (end.error as MeshError) : new MeshError('ERR_ABORTED', 'The job was cancelled.')
      for (const call of run.calls.awaiting('event')) {
        call.abort = { kind: 'aborted', error }
        run.defer({ kind: 'expired', call, error }, 'microtask')
      }
    }
    const isNeeded = ({ outcome, standing, outer }: Call): boolean =>
      outcome !== undefined && standing !== 'lost' && (outer !== undefined || how === 'succeeded')
    if (!this.hasActiveSteps && !run.calls.all().some(isNeeded)) {
      this.abort(run.finished)
      return
    }
    // A handler may poll, or wait for an outage, beside a long step. That step would otherwise never finish.
    const isPatient = how === 'postponed' || end.isTransient || run.restartsFor !== undefined
    const limit = isPatient ? run.env.defaultMaxDuration : LINGER_MS
    run.setTimer(this, Math.min(run.facts.slot?.maxDuration ?? limit, limit), { kind: 'abort', abort: run.finished })
    run.needsReview = true
  }

  /** Calls from before the handler's last wait may be the losers of a race, and are dropped. Later calls finish. */
  #dropLosers(): void {
    const run = this.#run
    const { order, seen } = run.calls.root
    run.warnOfChange(run.journal.missedNext(seen, ''))
    for (const call of run.calls.all())
      if (call.outer ? call.outer.standing === 'lost' : call.round !== order.round) this.drop(call)
  }

  /** A child continues without its parent. */
  drop(call: Call): void {
    const run = this.#run
    const why = call.spec.interest?.isOnlyRaced
      ? ' after it had lost a race.'
      : '. Await each step that is not in a race.'
    if (call.kind === 'step' && call.outcome === undefined && call.awaits !== 'job-retry')
      run.reportLoss([call], `was aborted, because its handler left it running${why}`)
    call.standing = 'lost'
    run.calls.update(call)
    if (call.kind !== 'child') this.#delivery.abort(call, run.finished)
  }

  #noteFailedCall(end: AttemptEnd): void {
    const { calls } = this.#run
    const running =
      end.how === 'postponed' || isCut(end) ? undefined : [...calls.all()].findLast(({ isRunning }) => isRunning)
    const step = running?.spec.name ?? this.blamed
    this.failedCall = calls.root.blame(end.error, this.blamed)[0]?.source ?? (step === undefined ? undefined : { step })
  }

  #planRetry({ how, error, isTransient }: AttemptEnd, within: Call | undefined): void {
    const run = this.#run
    const { root } = run.calls
    const isPostponed = how === 'postponed'
    const hasTimedOut = how === 'timeout'
    const hasOwnError = !isPostponed && !hasTimedOut && root.blame(error, this.blamed).length === 0
    const isGivenUp = (call: Call): boolean => hasOwnError && call.isRunning && call.round !== root.order.round
    const givenUp = root.open
      .values()
      .filter(isGivenUp)
      .reduce((highest, { seen }) => Math.max(highest, seen), 0)
    const scopes = [root]
    for (let call = within; call !== undefined; call = call.outer) {
      call.scope.endedBy = call
      if (call.inner !== undefined) scopes.push(call.inner)
    }
    this.#retry = { scopes, cause: { error, step: this.blamed, isPostponed, isTransient, hasTimedOut, givenUp } }
    if (!hasTimedOut) this.wakers = run.waits.retryWakers(this.#isEarly ? run.leaderTime : undefined)
  }

  /** Ends the attempt without using up a retry. With a `delay`, the job is due again after it. */
  interrupt(abort: Abort, delay: number | undefined): void {
    const { error } = abort
    this.abort(abort)
    if (delay !== undefined) this.#run.emit({ kind: 'refuse', error, delay })
    this.#run.emit({ kind: 'interrupt', error })
  }

  onUndoEnded(failure: { readonly step: string; readonly error: unknown } | undefined): void {
    this.failedCall = failure && { step: failure.step }
    this.abort({ kind: 'undone', error: UNDONE })
    this.#run.emit({ kind: 'finish-undo', result: failure ?? { value: undefined } })
    this.#run.emit({ kind: 'interrupt', error: UNDONE })
  }

  /** Ends the run. Its unsaved entries are still reported with its outcome. */
  abort(abort: Abort): void {
    const run = this.#run
    const { error } = abort
    const calls = [...run.calls.all()]
    this.#reportLosses(calls, abort)
    run.warnOfLostClass()
    if (this.#retry !== undefined) this.rerunErrors = this.#recorder.retry(this.#retry.scopes, this.#retry.cause)
    run.end = abort
    run.finishing = undefined
    run.journal.refusal ??= error
    run.cancelTimers()
    this.#residency.clear()
    run.emit({ kind: 'close-slot' })
    for (const call of calls)
      if (call.isRunning) run.emit({ kind: 'follow', call, isStranded: call.isBlocked && run.isSilent(abort) })
    for (const call of calls) this.#delivery.abort(call, abort)
    run.emit({ kind: 'ended', error })
    this.#late.review()
    if (run.refusal !== undefined) run.emit({ kind: 'interrupt', error: run.refusal, isDeferred: true })
    if (run.journal.isUndo || abort.kind === 'restarted') run.emit({ kind: 'strand', error })
  }

  #reportLosses(calls: readonly Call[], { kind }: Abort): void {
    const run = this.#run
    const running = calls.filter(({ isRunning, standing }) => isRunning && standing === 'counts')
    if (kind === 'stopped' && !run.facts.adapter.mayChangeNode)
      run.reportLoss(
        running,
        'was aborted, because it outlasted the stop of its worker. Raise the drain timeout.',
        'ERR_STOPPED'
      )
    if (kind === 'restarted')
      run.reportLoss(
        running.filter(({ isActive }) => isActive),
        'was aborted, because a slow replay had to start again.'
      )
    if (kind !== 'finished') return
    run.reportLoss(running, 'was aborted, because it was still running long after its handler had ended.')
    for (const [call, error] of this.#delivery.unusedErrors)
      if (call.spec.interest!.isUnused)
        run.reportLoss([call], `failed, and its handler never awaited it. ${toRemoteShape(error).message}`)
  }
}

/** Whether the attempt ends for a reason outside its handler. */
export function isCut({ how }: AttemptEnd): boolean {
  return how === 'cancelled' || how === 'interrupted'
}
