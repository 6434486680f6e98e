/** Keeps the order of overlapping calls when a replay makes one of them later than the first attempt did. */

import type { Call } from './calls.ts'
import { type AwaitedCall, PATIENCE_MS, type Turn } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'

/** For a value that shows no sign of a race. It may hold the limiter's permit that the awaited call needs. */
const SHORT_PATIENCE_MS = 5_000

/**
 * A call that follows I/O is stored as a race. But I/O that was not needed at first, such as opening a cached
 * connection, leaves no entry. So an outcome also waits for the calls that had ended while its own call was open.
 */
export class Overlaps {
  readonly #run: Run
  readonly #recorder: Recorder

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  /** The stored call that has to begin before this turn. A new call may be its replacement, and so ends the wait. */
  awaitedBy({ call, purpose, at }: Turn<Call>): AwaitedCall | undefined {
    const { journal, facts } = this.#run
    const { scope, outcome } = call
    const began = purpose === 'wait' ? call.needs : at - (purpose === 'outcome' ? outcome!.details.ordinal : 0)
    if (began === at || began >= journal.loaded || journal.isUndo || facts.adapter.callsByName) return undefined
    if (purpose === 'outcome' && call.kind === 'wait' && call.source === 'new') return undefined
    const ms = patienceOf(call)
    const from = Math.max(began, scope.seen, journal.notes(`skipped ${ms}`).at(-1)?.position ?? 0)
    const entry = journal.missedBetween(from, at, scope.name, purpose === 'wait')
    if (entry === undefined) return undefined
    if (![...scope.open, ...scope.waits].some((other) => this.#isNew(other))) return { entry, ms }
    this.giveUp(call)
    return undefined
  }

  /** Neither this run nor a later one waits as long again for the calls that are stored by now. */
  giveUp(call: Call): void {
    this.#recorder.note(`skipped ${patienceOf(call)}`, call, {}, false)
  }

  #isNew({ key, awaits, scope, spec, ordinal }: Call): boolean {
    const { journal } = this.#run
    if (awaits === 'hold' || scope.order.hasRace(spec.name, ordinal)) return false
    const outcome = journal.outcomeOf(key)
    const first = journal.timerOf(key) ?? journal.childOf(key) ?? outcome
    return first === undefined || first.position >= journal.loaded || outcome?.isRetried === true
  }
}

/** An error may race for the rejection of a `Promise.all()`. */
function patienceOf({ kind, spec, outcome }: Call): number {
  return kind === 'wait' || spec.interest?.isRaced || outcome?.details.kind === 'error'
    ? PATIENCE_MS
    : SHORT_PATIENCE_MS
}
