/** Undoes the steps of a job that has failed or was cancelled. */

import { describeThrown, MeshError } from '../../../../protocols/errors.ts'
import { SHOWN_CHARS } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Call, Result } from './calls.ts'
import type { Delivery } from './delivery.ts'
import type { Entry } from './journal.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'
import { type Run, TIMER_LEAD_MS } from './run.ts'

/** How long a replay may stand still if it has found the next step to undo. Another replay then seeks the rest. */
const STALL_MS = 2_000

export const UNDONE: MeshError = new MeshError(
  'ERR_ABORTED',
  'The job has failed or was cancelled, and is being undone.'
)
const RESTARTED = new MeshError('ERR_POSTPONED', 'The next step to undo needs another replay of the handler.')

/**
 * An `undo` is a closure, so the handler is replayed until it has passed them all, and has had the stored values that
 * they may read. The functions then run one at a time, latest step first. The first error ends the attempt, and the
 * leader decides whether to repeat or skip that step.
 *
 * A retry may have taken another path than the attempt that stored a step. The replay therefore follows the outcomes
 * as they were when the latest step to undo was stored, and a step of an earlier path gets a replay of its own.
 *
 * Invariant: the replay runs no step. Once the undo has begun, a call without an outcome rejects as at a cancellation,
 * so that the handler releases its permits and ends.
 */
export class Undo {
  /** Set once the handler has ended. One of its parallel branches may still go on. */
  handlerEnd: { readonly error: unknown } | undefined
  readonly #run: Run
  readonly #delivery: Delivery
  readonly #recorder: Recorder
  /** The steps to undo, the next one last, and their calls once the handler has made them. */
  #pending: Entry[] = []
  readonly #missing = new Set<Entry | undefined>()
  readonly #found = new Map<Entry, Call>()
  /** Set once every `undo` is found: the stored values whose calls may be still to come, and the ms to wait for each. */
  #catchUp: { readonly values: Entry[]; readonly patience: number } | undefined
  /** The stored outcomes of the outer steps that the replay has entered. */
  readonly #outers = new Map<Call, Entry | undefined>()
  /** The calls whose outcomes are kept from a finished tool or unit. */
  readonly #suspended = new Set<Call>()
  /** The calls without an outcome that were passed over since the last one with an outcome. */
  #passed = 0
  #isStalled = false
  /** The calls without an outcome are being rejected already, because the missing step may be queued for their permits. */
  #isRejecting = false

  constructor(run: Run, delivery: Delivery, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
    this.#delivery = delivery
  }

  /** Call after the load. The leader may have given up the latest steps. */
  seek(): void {
    const run = this.#run
    const stored = run.journal.outcomesInOrder().filter(({ details, isRetried }) => details.hasUndo && !isRetried)
    this.#pending = stored.slice(0, Math.max(0, stored.length - run.facts.skippedUndos!))
    for (const entry of this.#pending) this.#missing.add(entry)
    run.work = 'seeking-undo'
    run.journal.horizon = this.#pending.at(-1)?.position ?? 0
    if (this.#missing.size === 0) this.#begin()
  }

  /** The outcome that the replay gives to the call with this latest outcome. */
  outcomeOf(latest: Entry | undefined): Entry | undefined {
    const { horizon } = this.#run.journal
    let entry = latest
    while (entry !== undefined && ((entry.position > horizon && !isCopy(entry)) || entry.details.dueAt > 0))
      entry = entry.previous
    if (entry?.details.kind === 'error' && this.#wasRemoved(entry)) {
      if (entry === latest) return undefined
      entry = undefined
    }
    // The error of a step that was to run again by itself never reached the handler.
    return entry ?? (latest?.details.dueAt === 0 ? latest : undefined)
  }

  /** Whether the error's call was to run again at the horizon. For a nested one, that depends on its outer step. */
  #wasRemoved({ retriedBy }: Entry): boolean {
    const { journal } = this.#run
    const remover = retriedBy !== undefined && retriedBy < journal.horizon ? journal.at(retriedBy) : undefined
    return (
      remover !== undefined &&
      (remover.details.kind !== 'error' || remover.details.dueAt > 0 || this.#wasRemoved(remover))
    )
  }

  /** The handler has made a call. Returns whether its function must run, because it has nested steps to undo. */
  reach(call: Call, outcome: Entry | undefined): boolean {
    const run = this.#run
    // A rejected call may have taken the number of its namesake.
    const isCertain = !this.#isRejecting || !call.spec.sharesName
    if (outcome !== undefined && isCertain) this.#isRejecting = false
    if (!this.#isRejecting) this.#endStall()
    if (run.work === 'undoing') return false
    if (outcome !== undefined) this.#passed = 0
    if (call.spec.undo !== undefined && isCertain && this.#missing.delete(outcome)) this.#found.set(outcome!, call)
    if (this.#missing.size === 0) {
      this.#catchUp ??= { values: run.journal.valuesToReplay(), patience: this.#patience() }
      this.onIdle()
      this.onCallsChanged()
    }
    const isOuter = this.#hasMissingIn(call)
    if (isOuter) this.#outers.set(call, run.journal.outcomeOf(outcome?.key ?? ''))
    if (this.handlerEnd !== undefined) this.onIdle()
    return isOuter && call.kind === 'step'
  }

  /**
   * The outermost tool or unit around the call that is finished, and has no further `undo` to be found. The rest of its
   * function would only repeat its effects.
   */
  finishedAround(call: Call): Call | undefined {
    if (this.#run.journal.notes('whole undo').length > 0) return undefined
    let finished: Call | undefined
    for (
      let at = call.outer;
      at !== undefined && at.spec.endsAtUndo !== false && !this.#hasMissingIn(at);
      at = at.outer
    )
      if (at.spec.endsAtUndo && at.isRunning && (at.outcome?.details.kind ?? 'reference') !== 'reference') finished = at
    return finished
  }

  /** Keeps the functions between the call and its `finished` outer step from going on. */
  suspend(call: Call, finished: Call): void {
    for (let at = call; at !== finished; at = at.outer!) {
      if (!at.isOpen) continue
      this.#suspended.add(at)
      at.outcome = undefined
      this.hold(at)
    }
  }

  #hasMissingIn({ spec }: Call): boolean {
    const prefix = `${spec.name}/`.slice(0, SHOWN_CHARS)
    return this.#missing.values().some((entry) => entry!.name.startsWith(prefix))
  }

  /** Keeps a call without an outcome until the undo begins. A loop that catches its error must not block the process. */
  hold(call: Call): void {
    this.#run.await(call, 'undo', this.#run.work === 'undoing' || this.#isRejecting ? 1 : undefined)
    if (call.kind === 'wait') this.#run.emit({ kind: 'open-wait', call })
  }

  /** An error that follows the rejection of its calls does not explain why the handler has missed a step. */
  onHandlerEnded(error: unknown): void {
    this.handlerEnd = { error: this.#isRejecting ? undefined : error }
    this.onIdle()
    this.onCallsChanged()
  }

  /** The function of an outer step may be queued at a limiter, whose permit a call has that cannot end before it. */
  onCallsChanged(): void {
    const { calls, work } = this.#run
    if (work !== 'seeking-undo') return
    if (this.#catchUp !== undefined) this.#run.defer({ kind: 'check-undo' })
    else if (this.#outers.size > 0 && calls.someRun() && (calls.someAwait('undo') || this.#blockingSteps().length > 0))
      this.onIdle()
  }

  /** The handler has reacted to its latest outcome. */
  check(): void {
    if (this.#run.work === 'seeking-undo' && this.#owedValue() === undefined) this.#begin()
  }

  /** A stored value that the handler is still to get, once every `undo` is found. */
  #owedValue(): Entry | undefined {
    const { journal, calls } = this.#run
    const later = this.#catchUp?.values
    if (later === undefined) return undefined
    // A step stands for its nested calls, unless the replay is running its function.
    const entered = Array.from(calls.awaiting('function'), ({ spec }) => spec.name)
    const isCalled = (entry: Entry): boolean =>
      journal.isCalled(entry, entered.findLast((name) => entry.name.startsWith(`${name}/`)) ?? '')
    while (later.length > 0 && (this.handlerEnd !== undefined || isCalled(later.at(-1)!))) later.pop()
    return (
      later.at(-1) ??
      calls.all().find(({ outcome }) => outcome !== undefined && outcome.details.kind !== 'error')?.outcome
    )
  }

  /** The outer steps whose running functions keep later outcomes from their turns. */
  #blockingSteps(): Call[] {
    const isQueued = ({ awaits }: Call): boolean => awaits === 'turn'
    return [...this.#run.calls.awaiting('function')].filter(
      ({ turns, scope }) => turns.length > 0 && [...scope.open, ...scope.waits].some(isQueued)
    )
  }

  /** The replay stands still. */
  onIdle(): void {
    const run = this.#run
    if (run.work !== 'seeking-undo' || this.#isStalled) return
    const patience = this.#catchUp?.patience ?? (this.#missing.has(this.#pending.at(-1)) ? this.#patience() : 0)
    this.#isStalled = true
    run.setTimer(this, STALL_MS + patience, { kind: 'undo-stalled' })
  }

  /** The replay may be awaiting plain code, whose earlier duration a stored race shows. */
  #patience(): number {
    const { journal } = this.#run
    const reached = new Set(journal.outcomes().flatMap(({ name, isReached }) => (isReached ? [name] : [])))
    const ms = journal.races().reduce((most, { name, ms }) => (reached.has(name) ? most : Math.max(most, ms)), 0)
    return PATIENCE_MS + Math.min(2 * ms, TIMER_LEAD_MS)
  }

  /**
   * A deployment may have added a step or sleep before the stored ones. The job has got at least as many calls further
   * as it has later outcomes, so passing over that many cannot take the handler to code that it never reached.
   */
  onStalled(): void {
    const run = this.#run
    const next = this.#pending.at(-1)!
    const held = [...run.calls.awaiting('undo')].filter((call) => !this.#suspended.has(call))
    const added = held.findLast(({ kind, wait }) => kind !== 'child' && !wait?.names.length)
    const isLater = ({ isReached, position }: Entry): boolean => !isReached && position >= added!.seen
    this.#endStall()
    const owed = this.#owedValue()
    if (owed !== undefined) run.warn({ kind: 'job-replay-stalled', step: owed.name })
    const blocking = this.#missing.has(next) && run.calls.active > 0 ? this.#blockingSteps() : []
    if (blocking.length > 0) {
      run.warn({ kind: 'job-replay-stalled', step: next.name })
      for (const call of blocking) this.#delivery.passOver(call)
      return
    }
    const mayPass =
      this.#missing.has(next) &&
      !this.#isRejecting &&
      added !== undefined &&
      this.#passed++ < [...run.journal.outcomes().filter(isLater)].length
    if (!mayPass && this.#missing.has(next) && run.calls.active > 0) return
    if (this.#missing.has(next) && !this.#isRejecting) run.warn({ kind: 'job-replay-stalled', step: next.name })
    if (mayPass) this.#delivery.finish(added, { value: undefined })
    else if (this.#missing.has(next) && !this.#isRejecting && run.calls.someAwait('undo')) {
      this.#isRejecting = this.#isStalled = true
      this.#rejectHeld()
      run.setTimer(this, STALL_MS, { kind: 'undo-stalled' })
    } else this.#begin()
    if (this.handlerEnd !== undefined) this.onIdle()
  }

  onUndone(result: Result): void {
    const entry = this.#pending.pop()!
    const { name } = entry
    const [suspended] = this.#suspended
    if (!('error' in result) && this.#isInFinishedTool(this.#found.get(entry)!))
      this.#run.warn({ kind: 'job-undo-unsafe', step: name })
    if ('error' in result && suspended !== undefined && hasReadUnset(result.error)) {
      // The `undo` has read a variable that the suspended function would have set.
      this.#recorder.note('whole undo', suspended, {})
      this.#run.post({ kind: 'interrupt', abort: { kind: 'aborted', error: RESTARTED }, delay: 0 })
    } else if ('error' in result)
      this.#run.post({ kind: 'undo-ended', failure: { step: `${name} (undo)`, error: result.error } })
    else if (this.#missing.has(this.#pending.at(-1)))
      this.#run.post({ kind: 'interrupt', abort: { kind: 'aborted', error: RESTARTED }, delay: 0 })
    else this.#undoNext()
  }

  /** The replay has then either skipped or repeated the rest of that tool, and cannot tell which the `undo` needs. */
  #isInFinishedTool({ outer }: Call): boolean {
    if (outer === undefined) return false
    const isFinished = outer.spec.endsAtUndo !== undefined && this.#outers.get(outer) !== undefined
    return isFinished || this.#isInFinishedTool(outer)
  }

  #endStall(): void {
    this.#isStalled = false
    this.#run.cancelTimer(this)
  }

  #begin(): void {
    this.#run.work = 'undoing'
    this.#endStall()
    this.#rejectHeld()
    this.#undoNext()
  }

  #rejectHeld(): void {
    const run = this.#run
    for (const call of run.calls.awaiting('undo')) run.defer({ kind: 'continue', call, awaited: 'undo' }, 'microtask')
  }

  #undoNext(): void {
    const entry = this.#pending.at(-1)
    const call = entry && this.#found.get(entry)
    if (entry === undefined) this.#run.post({ kind: 'undo-ended' })
    else if (call === undefined) this.onUndone({ error: unreachable(entry, this.handlerEnd?.error) })
    else {
      const entries: (Entry | undefined)[] = [entry]
      for (let at = call.outer; at !== undefined; at = at.outer) entries.push(this.#outers.get(at))
      this.#run.emit({ kind: 'undo', call, entry, positions: entries.flatMap((one) => one?.position ?? []) })
    }
  }
}

/** A variable is read before its declaration, or a member of one that has no value yet. */
function hasReadUnset(error: unknown): boolean {
  return error instanceof ReferenceError || (error instanceof TypeError && /\b(undefined|null)\b/.test(error.message))
}

/** It repeats an error that came during a handover. The handler got that error only here. */
function isCopy({ previous }: Entry): boolean {
  return previous !== undefined && !previous.isRetried && previous.details.lateMs > 0
}

/** The handler's error is the cause, so that a transient one is waited out. */
function unreachable({ name }: Entry, cause: unknown): Error {
  const summary = `Step "${name}" cannot be undone, because the handler did not reach it with an "undo".`
  const advice = "Keep a step's name while jobs that have stored it are unfinished."
  return new Error(`${summary} ${cause === undefined ? advice : `It threw: ${describeThrown(cause)}`}`, { cause })
}
