/** Starts a replay again if only its timing may have changed a decision of the handler. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Call, Scope } from './calls.ts'
import type { Entry } from './journal.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'

import type { Run } from './run.ts'

export const MAX_SLOW_REPLAYS = 3

const USE_STORED_TIMERS = `Replace plain timers with ctx.sleep() or a step's "timeout"`
const AWAIT_ALL_ERRORS = 'Use Promise.allSettled() for steps that share a limiter'

/**
 * A stored outcome can be late: a hold keeps it back, its call is queued at a limiter, or its round trip to a handler
 * outside this node is slow. A timer or a later error may then *overtake* it. The next replay may be quicker, for example
 * with its connections open, so the run ends as in a move: its running steps finish, and no others begin.
 *
 * The last replay fails the job if the code is unchanged and misses a wait. Otherwise it continues with a warning.
 */
export class SlowReplays {
  readonly #run: Run
  readonly #recorder: Recorder
  /** The calls that await a `hold`, each with its race. */
  readonly #suspects = new Map<Call, Entry>()
  /** A stored error that a later one has overtaken in the last replay. */
  #reversed: { readonly error: Entry; readonly by: Call } | undefined

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  /** Delays a call if the replay's timing may have caused it. Returns whether it did. */
  delay(call: Call): boolean {
    const run = this.#run
    const { journal } = run
    const { scope, key, spec } = call
    if (run.restartsFor !== undefined && run.mayMove(call)) run.await(call, 'restart')
    else if (!journal.outcomeOf(key) && !journal.timerOf(key) && !scope.order.hasRace(spec.name, call.ordinal))
      this.#examine(call, scope.order.leftPath(run.now))
    return call.awaits !== 'admission'
  }

  #examine(call: Call, overdue: Entry | undefined): void {
    const run = this.#run
    const { scope, key, spec } = call
    if (!this.#isWatched) return
    if (this.#missesWaitAfter(this.#reversed?.error)) run.await(call, 'catch-up', PATIENCE_MS)
    else if (call.dependsOnTiming && this.#missesWaitAfter(overdue)) {
      this.#suspects.set(call, overdue!)
      run.await(call, 'hold', PATIENCE_MS)
    } else if (spec.timing !== undefined && run.journal.childOf(key) === undefined) {
      const overtaken = this.#overtakenIn(scope, spec.timing === 'crossed')
      if (overtaken !== undefined && this.#onOvertaken(overtaken, run.mayMove(call))) run.await(call, 'restart')
    }
  }

  /** Returns the call that has to be refused, if any. */
  onCallsChanged(): readonly [Call, MeshError] | undefined {
    const run = this.#run
    if (run.calls.someAwait('catch-up') && !this.#missesWaitAfter(this.#reversed?.error))
      for (const call of run.calls.awaiting('catch-up')) run.post({ kind: 'continue', call, awaited: 'catch-up' })
    if (!run.calls.someAwait('hold')) return undefined
    for (const [call, race] of this.#suspects) {
      const { order, name } = call.scope
      const hasCome = race.details.kind === 'race' ? order.hasReached(race) : run.journal.isCalled(race, name)
      if (call.awaits !== 'hold' || !hasCome) continue
      // The code has not changed, so these calls must never run.
      for (const suspect of run.calls.awaiting('hold')) run.await(suspect, 'end')
      if (!this.#restart(race)) return [call, this.#fail(race, USE_STORED_TIMERS)]
    }
    return undefined
  }

  /** The call's delay is over. Returns why it must not run. */
  release(call: Call): MeshError | undefined {
    this.#suspects.delete(call)
    return call.awaits === 'catch-up' ? this.#failIfReversed() : undefined
  }

  /** The call's error has waited in vain for the call of an earlier one. Returns whether the replay starts again. */
  onErrorOverdue(call: Call, error: Entry): boolean {
    if (this.#run.mayMove(call) && this.#restart(error)) return true
    this.#reversed ??= { error, by: call }
    return false
  }

  /**
   * The handler, or the function of an outer step, has ended. Returns `discarded` if the next replay has to decide its
   * outcome again, or why the job must fail. An error may have another cause, so it never fails the job here.
   */
  onEnded(scope: Scope, hasReturned: boolean): MeshError | 'discarded' | undefined {
    if (!this.#isWatched) return undefined
    const overtaken = this.#mayFollowTimer(scope) ? this.#overtakenIn(scope, scope.hasCrossed) : undefined
    if (overtaken !== undefined && this.#onOvertaken(overtaken, true)) return 'discarded'
    if (!hasReturned) return undefined
    if (this.#missesWaitAfter(overtaken, scope)) return this.#fail(overtaken!, USE_STORED_TIMERS, this.#latest)
    return this.#failIfReversed(scope)
  }

  #mayFollowTimer({ order, hasCrossed, raceCandidate }: Scope): boolean {
    const { facts, state, now } = this.#run
    if (!facts.adapter.isInProcess) return hasCrossed || !order.hasTurn || raceCandidate?.round === order.round
    return order.leftPath(now) !== undefined || (state === 'moving' && !order.hasTurn)
  }

  get #isWatched(): boolean {
    const { journal, facts } = this.#run
    return journal.loaded > 0 && !journal.isUndo && !facts.adapter.callsByName
  }

  /** The last outcome of the earlier attempts. A timer may overtake another one in each replay, so this has the count. */
  get #latest(): Entry | undefined {
    const { journal } = this.#run
    return journal.outcomesInOrder().findLast(({ position }) => position < journal.loaded)
  }

  /** An outcome of an earlier attempt that the caller has asked for, and has not had. */
  #overtakenIn({ open, waits, seen }: Scope, hasCrossed: boolean): Entry | undefined {
    const { journal } = this.#run
    const outcomes = [...open, ...waits].map(({ outcome }) => outcome)
    if (hasCrossed) outcomes.unshift(journal.at(seen - 1))
    return outcomes.find((outcome) => outcome !== undefined && outcome.position < journal.loaded)
  }

  /** Returns whether the replay starts again. */
  #onOvertaken(outcome: Entry, mayRestart: boolean): boolean {
    if (mayRestart && this.#restart(outcome, this.#latest)) return true
    this.#run.warn({ kind: 'job-replay-stalled', step: outcome.name })
    return false
  }

  #missesWaitAfter(entry: Entry | undefined, within?: Scope): boolean {
    if (entry === undefined) return false
    const prefix = within?.name ? `${within.name}/` : ''
    return this.#run.journal
      .missedWaits()
      .some(({ position, name }) => position > entry.position && name.startsWith(prefix))
  }

  /** Changed code would not have made the overtaken call at all. */
  #failIfReversed(within?: Scope): MeshError | undefined {
    if (this.#reversed === undefined) return undefined
    const { error, by } = this.#reversed
    const hasDiverged = this.#run.journal.isCalled(error, by.scope.name) && this.#missesWaitAfter(error, within)
    return hasDiverged ? this.#fail(error, AWAIT_ALL_ERRORS) : undefined
  }

  /** Returns false if this replay has to be the last. The replays are counted for the entry `counted`. */
  #restart(late: Entry, counted: Entry = late): boolean {
    const run = this.#run
    if (run.restartsFor !== undefined) return true
    const isLast = (run.journal.notes(`slow ${counted.position}`).length + 1) % MAX_SLOW_REPLAYS === 0
    if (isLast || !run.facts.mayRestart || run.finishing !== undefined || !this.#recorder.slowReplay(counted))
      return false
    run.restartsFor = late
    run.beginMove(PATIENCE_MS)
    return true
  }

  /** The note gives `jobs.retry()` the full number of replays again. */
  #fail(late: Entry, advice: string, counted: Entry = late): MeshError {
    this.#recorder.slowReplay(counted)
    const problem = `The job's replays were so slow in reaching "${late.name}" that they took another path than before its wait.`
    return new MeshError('ERR_REPLAY_DIVERGED', `${problem} ${advice}, and then retry the job. Its steps are kept.`)
  }
}
