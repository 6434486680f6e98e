/** The end of a call: its outcome is saved, queued and delivered, or the call is aborted. */

import { type MeshError, RemoteError } from '../../../../protocols/errors.ts'
import type { Abort, Call, Result } from './calls.ts'
import { type Entry, startOf } from './journal.ts'
import type { Recorder } from './recorder.ts'
import type { Residency } from './residency.ts'
import type { Run } from './run.ts'
import type { Turns } from './turns.ts'

/** Enough to empty the queue of a limiter. A loop that catches every error stops after this many. */
const MAX_REJECTIONS = 10_000

export class Delivery {
  /** The errors that were delivered to promises which the handler had not used. */
  readonly unusedErrors: Map<Call, unknown> = new Map()
  readonly #run: Run
  readonly #residency: Residency
  readonly #turns: Turns
  readonly #recorder: Recorder
  #rejections = 0

  constructor(run: Run, residency: Residency, turns: Turns, recorder: Recorder) {
    this.#run = run
    this.#residency = residency
    this.#turns = turns
    this.#recorder = recorder
  }

  /** Gives the outcome its place in the order. Later outcomes wait until `ready` follows. */
  queue(call: Call, outcome: Entry, isLatest = false): void {
    call.outcome = outcome
    call.scope.lastPosition = Math.max(call.scope.lastPosition, outcome.position)
    if (call.spec.forgetsErrors) return
    const turn = call.scope.order.add(call, 'outcome', outcome.position, isLatest)
    turn.isFree =
      call.kind === 'step' && !call.spec.sharesName && call.scope.order.isOutsideRaces(call.spec.name, call.ordinal)
    call.turns.push(turn)
  }

  /** Queues a new outcome, which is ready once the voters have it. */
  save(call: Call, outcome: Entry): void {
    this.queue(call, outcome, outcome.details.kind !== 'error')
    call.needs = outcome.position
    this.#run.await(call, 'voters')
  }

  ready(call: Call): void {
    this.#run.await(call, 'turn')
    if (call.spec.forgetsErrors) this.onTurn(call)
    else for (const turn of call.turns) this.#turns.ready(turn)
  }

  /** Lets the later outcomes go first. `queue` has to follow. */
  passOver(call: Call): void {
    for (const turn of call.turns.splice(0)) this.#turns.ready(turn)
  }

  onTurn(call: Call): void {
    const run = this.#run
    if (run.isFrozen(call)) run.awaitMove(call)
    else if (call.standing === 'lost') run.await(call, 'end')
    else this.#deliver(call, call.outcome!)
  }

  #deliver(call: Call, outcome: Entry): void {
    const run = this.#run
    const { journal } = run
    const { scope, spec, kind } = call
    const isError = outcome.details.kind === 'error'
    if (call.source === 'stored') this.#repeat(call, outcome)
    if (scope.order.heldAt > call.beganAt && call.isLate(run.now)) run.onLateOutcome(outcome)
    run.hasAdvanced ||= outcome.position >= journal.loaded
    if (isError) for (const waiter of run.waits.wanted()) waiter.outlivesError = true
    if (spec.interest?.isRaced) run.emit({ kind: 'decide-races', call, isError })
    if (spec.interest && kind !== 'wait' && this.#needsWinNote(call)) run.emit({ kind: 'watch-races', call, isError })
    const result = this.#resultOf(call, outcome)
    const error = 'error' in result ? result.error : undefined
    // A repeated request for the call would otherwise seem to follow itself.
    if (!run.facts.adapter.callsByName || !scope.hasSettled(outcome)) {
      // A replay repeats the handler's delays, so it restarts the time limit where the first attempt did.
      if (kind === 'child' || !isError) run.emit({ kind: 'advanced', isChild: kind === 'child' })
      const nested = isError ? call.inner?.blame(error)[0]?.source : undefined
      const child = kind === 'child' && error instanceof RemoteError ? error.child : undefined
      scope.lastBeganAt = call.beganAt
      scope.activeAt = run.now
      scope.last = call
      scope.settle(outcome, call, journal.isNew(outcome), error, nested ?? { step: spec.name, child })
    }
    if (spec.unit !== undefined && !scope.lastUnit?.spec.unit?.isErrorSwallowed) scope.lastUnit = call
    if (isError && kind !== 'wait' && spec.interest?.isUnused && run.finishing === undefined)
      this.unusedErrors.set(call, error)
    this.finish(call, result)
  }

  /** A client discards the output of earlier attempts, so a stored outcome repeats its progress. */
  #repeat(call: Call, outcome: Entry): void {
    const { journal, facts } = this.#run
    const { kind, digest, spec, outer } = call
    const { details, isReached } = outcome
    const isUnshown = details.parts.length > 0 && !journal.isUndo && journal.isUnshown(outcome)
    const repeats = !isReached && (isUnshown || !facts.continues)
    outcome.isReached = true
    if (isUnshown) this.#recorder.note(`unshown ${outcome.position}`, call, {}, false)
    if (kind === 'child' && details.digest.length > 0 && Buffer.compare(digest!, details.digest) !== 0)
      this.#run.warn({ kind: 'job-child-mismatch', step: spec.name })
    for (const { step, value } of details.parts) {
      const part = { ...value, step }
      this.#recorder.keepPart(outer, part)
      if (repeats && !this.#recorder.earlierParts?.has(step)) this.#run.emit({ kind: 'repeat-part', part })
    }
  }

  /** Every attempt gets the stored copy of a value. Only the first gets an error itself. */
  #resultOf({ source, result, preview }: Call, outcome: Entry): Result {
    const { env, facts, finality, finalErrors } = this.#run
    const { value, details } = outcome
    if (details.kind === 'reference' || (details.kind === 'error' && source === 'new')) return result!
    if (preview?.entry === outcome) return { value: preview.value }
    try {
      if (details.kind !== 'error') return { value: env.decodeValue(value, details.byteTypes || undefined) }
      const restored = facts.restoreError(value)
      finality.replayed(outcome, restored)
      if (details.isFinal) finalErrors.add(restored.error)
      return { error: restored.error }
    } catch (error) {
      return { error }
    }
  }

  onWon(call: Call, races: readonly number[]): void {
    if (!this.#needsWinNote(call)) return
    for (const ordinal of races) this.#recorder.note(`won ${call.outcome!.position}`, call, { ordinal })
  }

  /**
   * A replay may hold this outcome back for a slow parallel branch, and a timer must not win its races meanwhile. A
   * repeated error is not worth an entry, because it may come with every retry of an outage.
   */
  #needsWinNote({ outcome }: Call): boolean {
    const { journal } = this.#run
    const { position, details, isRepeat } = outcome!
    const isError = details.kind === 'error'
    const mayBeHeld = journal.hasRaces || startOf(outcome!) < position || isError
    return mayBeHeld && !journal.isUndo && !(isError && isRepeat) && journal.notes(`won ${position}`).length === 0
  }

  /** Fails the job once its running steps have finished. Nothing is stored, so a retry goes on with this call. */
  refuse(call: Call, error: MeshError): void {
    const run = this.#run
    // The error of an undo fails only that step.
    if (run.journal.isUndo) {
      this.finish(call, { error })
      return
    }
    run.await(call, 'end')
    call.outer?.makeVoid()
    if (run.finishing !== undefined) return
    run.finalErrors.add((run.refusal = error))
    run.emit({ kind: 'refuse', error })
  }

  /** A step that is executing ends only when its function does. */
  abort(call: Call, abort: Abort): void {
    const run = this.#run
    if (!call.isOpen) return
    if (call.abort === undefined) run.emit({ kind: 'abort-signal', call, error: (call.abort = abort).error })
    if (!call.isRunning || run.isOnlyReplayed(call)) this.finish(call, { error: call.abort.error })
  }

  /** Ends a call that has not begun, or only waits. A running step gets the signal, and its outcome is stored as usual. */
  stop(call: Call, error: unknown): void {
    if (!call.isOpen || call.outcome !== undefined || call.abort !== undefined) return
    call.stopped = { error }
    this.#run.emit({ kind: 'abort-signal', call, error })
    const { isRunning, awaits } = call
    if (!isRunning && awaits !== 'admission' && awaits !== 'move' && awaits !== 'end') this.finish(call, call.stopped)
  }

  /** Closes the call once its caller may continue. A handler that has succeeded must not go on with a lost call. */
  finish(call: Call, result: Result): void {
    const run = this.#run
    call.result = result
    for (const turn of call.turns) this.#turns.ready(turn)
    if (run.state !== 'ended' && (call.standing === 'lost' || (call.abort && this.#strands(call, call.abort))))
      run.await(call, 'end')
    else if (this.#residency.claim()) this.#close(call, result)
    else run.await(call, 'exit')
  }

  #close(call: Call, result: Result): void {
    const run = this.#run
    run.leaveState(call)
    run.calls.close(call, call.abort === undefined ? 'delivered' : 'dropped', run.now)
    if (call.kind === 'child') run.post({ kind: 'waits-changed' })
    run.post({ kind: 'calls-changed' })
    if (call.abort === undefined) run.emit({ kind: 'settle', call, result })
    else this.reject(call, call.abort)
  }

  /** Answers a call that gets no outcome. */
  reject(call: Call, abort: Abort): void {
    const { error } = abort
    this.#rejections++
    const strands = this.#strands(call, abort)
    this.#run.emit({ kind: 'settle', call, result: strands ? undefined : { error } })
    if (strands) this.#run.emit({ kind: 'strand', error })
  }

  /**
   * Whether the call never settles. That also holds for a wait that the handler has left open, whose rejection would
   * often be unhandled. A gateway is not its worker's handler, and has requests to answer.
   */
  #strands(call: Call, abort: Abort): boolean {
    const run = this.#run
    // This worker stays, so its limiters need their permits back.
    if (abort.kind === 'restarted')
      return run.facts.adapter.isInProcess && (call.kind === 'wait' || this.#rejections > MAX_REJECTIONS)
    const isLeftOpen = run.movingSince !== undefined || (call.kind === 'wait' && call.abort !== undefined)
    return !run.facts.adapter.mayChangeNode && (run.isSilent(abort) || (abort.kind === 'finished' && isLeftOpen))
  }
}
