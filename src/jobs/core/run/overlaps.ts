/** Keeps the order of overlapping calls when a replay makes one of them later than the first attempt did. */

import type { Call } from './calls.ts'
import { type Entry, startOf } from './journal.ts'
import { type AwaitedCall, PATIENCE_MS, type Turn } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'
import { MAX_SLOW_REPLAYS, type SlowReplays } from './slow-replays.ts'

/** For a value that shows no sign of a race. It may hold the limiter's permit that the awaited call needs. */
const SHORT_PATIENCE_MS = 5_000

/**
 * A call that follows I/O is stored as a race. But I/O that was not needed at first, such as opening a cached
 * connection, leaves no entry. So an outcome also waits for the calls that had ended while its own call was open.
 */
export class Overlaps {
  readonly #run: Run
  readonly #recorder: Recorder
  readonly #slowReplays: SlowReplays

  constructor(run: Run, recorder: Recorder, slowReplays: SlowReplays) {
    this.#run = run
    this.#recorder = recorder
    this.#slowReplays = slowReplays
  }

  /** The stored call that has to begin before this turn. */
  awaitedBy(turn: Turn<Call>): AwaitedCall | undefined {
    const { journal, facts } = this.#run
    if (journal.loaded === 0 || facts.adapter.callsByName || turn.call.isInUnit) return undefined
    // The replay for an undo needs only the outcomes before the step to undo.
    if (journal.isUndo && (this.#run.work === 'undoing' || turn.at > journal.horizon)) return undefined
    const entry = this.#earlierError(turn) ?? this.#overlapped(turn)
    return entry && { entry, ms: patienceOf(turn.call) }
  }

  /** The first error rejects a `Promise.all()`, so errors keep their order even if their calls did not overlap. */
  #earlierError({ call, purpose, at }: Turn<Call>): Entry | undefined {
    if (purpose !== 'outcome' || call.outcome!.details.kind !== 'error') return undefined
    const { scope } = call
    const error = this.#missed(call, scope.errorsUpTo, at).find(({ details }) => details.kind === 'error')
    scope.errorsUpTo = Math.max(scope.errorsUpTo, error?.position ?? at)
    return error
  }

  /** An open call that the job had not made by then may be a replacement, and so ends the wait. */
  #overlapped({ call, purpose, at }: Turn<Call>): Entry | undefined {
    const { scope, outcome, kind, source } = call
    if (purpose !== 'wait' && (purpose !== 'outcome' || (kind === 'wait' && source === 'new'))) return undefined
    const began = purpose === 'wait' ? call.needs : startOf(outcome!)
    const counts = ({ details }: Entry): boolean => details.kind !== 'timer' || purpose === 'wait'
    const entry = began < at ? this.#missed(call, Math.max(began, scope.seen), at).find(counts) : undefined
    if (entry === undefined) return undefined
    const isReplacement = (other: Call): boolean => this.#beganAfter(other, Math.min(at, this.#run.journal.loaded - 1))
    return scope.open.values().some(isReplacement) || scope.waits.values().some(isReplacement) ? undefined : entry
  }

  #missed(call: Call, from: number, to: number): IteratorObject<Entry> {
    const { journal } = this.#run
    const skipped = journal.notes(`skipped ${patienceOf(call)}`).at(-1)?.position ?? 0
    // A retry must not take the path for which the job has failed.
    const hasFailedJob = (position: number): boolean => journal.notes(`slow ${position}`).length >= MAX_SLOW_REPLAYS
    return journal
      .missedBetween(from, to, call.scope.name)
      .filter(({ position }) => position >= skipped || (hasFailedJob(position) && skipped < journal.loaded))
  }

  /**
   * Returns false if the replay starts again instead. Otherwise neither this run nor a later one waits as long again for
   * the calls that are stored by now.
   */
  giveUp(call: Call, awaited: Entry): boolean {
    const areErrors = call.outcome?.details.kind === 'error' && awaited.details.kind === 'error'
    if (areErrors && this.#slowReplays.onErrorOverdue(call, awaited)) return false
    this.#recorder.note(`skipped ${patienceOf(call)}`, call, {}, false)
    return true
  }

  #beganAfter({ key, awaits, scope, spec, ordinal }: Call, position: number): boolean {
    const { journal } = this.#run
    if (awaits === 'hold' || scope.order.hasRace(spec.name, ordinal)) return false
    let first = journal.timerOf(key) ?? journal.childOf(key) ?? journal.outcomeOf(key)
    while (first?.previous !== undefined) first = first.previous
    return first === undefined || startOf(first) > position
  }
}

function patienceOf({ kind, spec, outcome }: Call): number {
  return kind === 'wait' || spec.interest?.isRaced || outcome?.details.kind === 'error'
    ? PATIENCE_MS
    : SHORT_PATIENCE_MS
}
