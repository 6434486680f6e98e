/** Starts a replay again if only its timing may have changed a decision of the handler. See "Slow replays" in `README.md`. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Call, Scope } from './calls.ts'
import { type Entry, startOf } from './journal.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'

export const MAX_SLOW_REPLAYS = 3

/** A call that comes this long after its caller's last one may be the answer to a plain timeout. */
const MIN_TIMEOUT_MS = 500

const USE_STORED_TIMERS = `Replace plain timers with the job's sleep() or a step's "timeout"`
const AWAIT_ALL_ERRORS = 'Use Promise.allSettled() for steps that share a limiter'

/** A stored call that has come too late for its scope, and how the user can avoid that. */
interface Straggler {
  readonly entry: Entry
  readonly scope: Scope
  readonly advice: string
}

export class SlowReplays {
  readonly #run: Run
  readonly #recorder: Recorder
  /** The calls that await a `hold`, each with the entry of the late call. */
  readonly #suspects = new Map<Call, Entry>()
  /** Set in the last replay, whose new calls then wait until it has reached the job's waits. */
  #straggler: Straggler | undefined

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  // ---- a call ------------------------------------------------------------------------------------------------------

  /** Delays a call if the replay's timing may have caused it. Returns whether it did. */
  delay(call: Call): boolean {
    const run = this.#run
    const { journal } = run
    const { scope, key, spec } = call
    if (run.restartsFor !== undefined && run.mayMove(call)) run.await(call, 'restart')
    else if (!scope.order.hasRace(spec.name, call.ordinal)) {
      const stored = journal.timerOf(key) ?? journal.outcomeOf(key)
      if (stored === undefined) scope.order.leftPath()
      if (this.#isWatched && !call.isInUnit) this.#examine(call, stored)
    }
    return call.awaits !== 'admission'
  }

  #examine(call: Call, stored: Entry | undefined): void {
    const run = this.#run
    const { scope, key, spec } = call
    const overdue =
      stored === undefined && call.dependsOnTiming
        ? (scope.overdueHold(run.now) ?? this.#timedOutBefore(call))
        : undefined
    if (stored === undefined && this.#missesWaitAfter(this.#straggler?.entry)) run.await(call, 'catch-up', PATIENCE_MS)
    else if (this.#missesWaitAfter(overdue)) {
      this.#suspects.set(call, overdue!)
      run.await(call, 'hold', PATIENCE_MS)
    } else if (spec.timing !== undefined) {
      const first = run.journal.childOf(key) ?? stored
      const began =
        first === undefined ? run.journal.end : first.details.kind === 'race' ? first.position : startOf(first)
      const overtaken = this.#overtakenIn(scope, spec.timing === 'crossed', began)
      if (overtaken !== undefined && this.#onOvertaken(overtaken, run.mayMove(call))) run.await(call, 'restart')
    }
  }

  onCallsChanged(): void {
    const run = this.#run
    if (!this.#isWatched) return
    for (const [{ awaits, scope }, entry] of this.#suspects) {
      if (awaits !== 'hold' || !this.#hasCome(entry, scope)) continue
      const restarts = this.#restart(entry)
      if (!restarts) this.#straggler = { entry, scope, advice: USE_STORED_TIMERS }
      for (const call of run.calls.awaiting('hold')) {
        if (restarts) run.await(call, 'end')
        else run.await(call, 'catch-up', PATIENCE_MS)
      }
      this.#suspects.clear()
    }
    if (!run.calls.someAwait('catch-up') || this.#missesWaitAfter(this.#straggler!.entry)) return
    run.lateOutcome ??= this.#straggler!.entry
    for (const call of run.calls.awaiting('catch-up')) run.post({ kind: 'continue', call, awaited: 'catch-up' })
  }

  /** The call's delay is over. Returns why it must not run. */
  release(call: Call): MeshError | undefined {
    this.#suspects.delete(call)
    return call.awaits === 'catch-up' ? this.#divergence() : undefined
  }

  /** The call's error has waited in vain for the call of an earlier one. Returns whether the replay starts again. */
  onErrorOverdue(call: Call, entry: Entry): boolean {
    if (this.#isWatched && this.#run.mayMove(call) && this.#restart(entry)) return true
    this.#straggler ??= { entry, scope: call.scope, advice: AWAIT_ALL_ERRORS }
    return false
  }

  /** A timer has made the caller cancel a call whose outcome an earlier attempt has had. */
  onCancelled(call: Call, outcome: Entry): void {
    if (this.#isWatched) this.#onOvertaken(outcome, this.#run.mayMove(call))
  }

  // ---- the end of a wait or of a caller ----------------------------------------------------------------------------

  /** A wait is about to end. Returns whether the replay starts again instead, which it does only if no step is open. */
  restartsAtWait(): boolean {
    const run = this.#run
    if (run.lateOutcome === undefined) return false
    const isAtRest = run.calls.all().every((call) => (call.kind === 'wait' || call.isBlocked) && run.mayMove(call))
    if (isAtRest && this.#restart(run.lateOutcome, this.#latest)) return true
    run.warnOfLateOutcome()
    return false
  }

  /**
   * The handler, or the function of an outer step, has ended. Returns `discarded` if the next replay has to decide its
   * outcome again, or why the job must fail. An error may have any other cause, so only a verdict fails the job here.
   */
  onEnded(scope: Scope, how: 'returned' | 'terminated' | 'failed'): MeshError | 'discarded' | undefined {
    if (!this.#isWatched) return undefined
    const overtaken = this.#mayFollowTimer(scope) ? this.#overtakenIn(scope, scope.hasCrossed) : undefined
    const missesWait = this.#missesWaitAfter(overtaken, scope)
    const isStored = how === 'returned' || scope !== this.#run.calls.root
    if (overtaken !== undefined && this.#onOvertaken(overtaken, isStored || missesWait)) return 'discarded'
    if (how === 'failed') return undefined
    return missesWait ? this.#fail(overtaken!, USE_STORED_TIMERS, this.#latest) : this.#divergence(scope)
  }

  #mayFollowTimer(scope: Scope): boolean {
    const { facts, state, now } = this.#run
    const { order, hasCrossed, raceCandidate } = scope
    if (!facts.adapter.isInProcess) return hasCrossed || !order.hasTurn || raceCandidate?.round === order.round
    return scope.overdueHold(now) !== undefined || (state === 'moving' && !order.hasTurn)
  }

  // ---- the evidence ------------------------------------------------------------------------------------------------

  get #isWatched(): boolean {
    const { journal, facts } = this.#run
    return journal.loaded > 0 && !journal.isUndo && !facts.adapter.callsByName
  }

  /** The last outcome of the earlier attempts. A timer may overtake another one in each replay, so this has the count. */
  get #latest(): Entry | undefined {
    const { journal } = this.#run
    return journal.outcomesInOrder().findLast(({ position }) => position < journal.loaded)
  }

  /** The stored call that the job had made in place of this new one. Its helper may have timed out while connecting. */
  #timedOutBefore({ scope, seen, gapMs, key, spec }: Call): Entry | undefined {
    const { journal, facts } = this.#run
    if (gapMs < MIN_TIMEOUT_MS + facts.adapter.roundTripMs) return undefined
    const hasBegun = journal.childOf(key) !== undefined || journal.mayHaveParkedIn(spec.name)
    return hasBegun ? undefined : journal.missedNext(seen, scope.name)
  }

  /** An outcome of an earlier attempt, below this position, that the caller has asked for and has not had. */
  #overtakenIn({ open, waits, seen }: Scope, hasCrossed: boolean, below = Number.POSITIVE_INFINITY): Entry | undefined {
    const run = this.#run
    const outcomes = [...open, ...waits].map(({ outcome, awaits, spec }) =>
      // A verdict takes effect before the calls of its batch are looked up.
      awaits === 'admission' && below > run.journal.end ? run.journal.outcomeOf(run.keyOf(spec.path)) : outcome
    )
    if (hasCrossed) outcomes.unshift(run.journal.at(seen - 1))
    return outcomes.find((entry) => entry?.isRetried === false && entry.position < Math.min(below, run.journal.loaded))
  }

  /** Whether the replay has made the entry's call after all, so that the code has not changed. */
  #hasCome(entry: Entry, { order, name }: Scope): boolean {
    return entry.details.kind === 'race' ? order.hasReached(entry) : this.#run.journal.isCalled(entry, name)
  }

  #missesWaitAfter(entry: Entry | undefined, within?: Scope): boolean {
    if (entry === undefined) return false
    const prefix = within?.name ? `${within.name}/` : ''
    return this.#run.journal
      .missedWaits()
      .some(({ position, name }) => position > entry.position && name.startsWith(prefix))
  }

  // ---- the consequences --------------------------------------------------------------------------------------------

  /** Returns whether the replay starts again. */
  #onOvertaken(outcome: Entry, mayRestart: boolean): boolean {
    if (mayRestart && this.#restart(outcome, this.#latest)) return true
    this.#run.lateOutcome ??= outcome
    this.#run.warnOfLateOutcome()
    return false
  }

  /** Returns false if this replay has to be the last. The replays are counted for the entry `counted`. */
  #restart(late: Entry, counted: Entry = late): boolean {
    const run = this.#run
    if (run.restartsFor !== undefined) return true
    const count = run.journal.notes(`slow ${counted.position}`).length + 1
    const isLast = count % MAX_SLOW_REPLAYS === 0 || this.#straggler !== undefined
    if (isLast || !run.facts.mayRestart || run.finishing !== undefined || !this.#recorder.slowReplay(counted))
      return false
    run.restartsFor = late
    run.beginMove(PATIENCE_MS)
    return true
  }

  #divergence(within?: Scope): MeshError | undefined {
    if (this.#straggler === undefined) return undefined
    const { entry, scope, advice } = this.#straggler
    return this.#hasCome(entry, scope) && this.#missesWaitAfter(entry, within) ? this.#fail(entry, advice) : undefined
  }

  /** The note gives `jobs.retry()` the full number of replays again. */
  #fail(late: Entry, advice: string, counted: Entry = late): MeshError {
    if (this.#run.refusal === undefined) this.#recorder.slowReplay(counted)
    const problem = `The job's replays were so slow in reaching "${late.name}" that they took another path than before its wait.`
    return new MeshError('ERR_REPLAY_DIVERGED', `${problem} ${advice}, and then retry the job. Its steps are kept.`)
  }
}
