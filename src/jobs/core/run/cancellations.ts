/** Stores that a caller has cancelled its wait for a step or child, as Python's `asyncio.wait_for()` does. */

import { SHOWN_CHARS } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Call, Cancellation } from './calls.ts'
import { CANCELLED } from './order.ts'
import type { Recorder } from './recorder.ts'
import { type Run, TIMER_LEAD_MS } from './run.ts'
import type { SlowReplays } from './slow-replays.ts'
import type { Turns } from './turns.ts'

/**
 * The call goes on, and its outcome is stored as usual. The cancellation is stored as a race, so a replay holds back
 * that outcome and all later ones until the caller has cancelled the call again. The usual bound of a hold applies.
 */
export class Cancellations {
  readonly #run: Run
  readonly #turns: Turns
  readonly #recorder: Recorder
  readonly #slowReplays: SlowReplays

  constructor(run: Run, turns: Turns, recorder: Recorder, slowReplays: SlowReplays) {
    this.#run = run
    this.#turns = turns
    this.#recorder = recorder
    this.#slowReplays = slowReplays
  }

  onCancelled(call: Call, isCrossed: boolean): void {
    const { scope, outcome } = call
    if (call.isOrphan || (!call.isOpen && outcome === undefined)) return
    const seen = Math.min(isCrossed ? scope.seenBefore : scope.seen, outcome?.position ?? scope.seen)
    const isTimed = isCrossed || !call.isOpen || !scope.order.hasTurn
    const cancellation = { call, ordinal: scope.order.calls, seen, isCrossed, isTimed }
    // The call may still await its admission, and further calls may come with the cancellation.
    this.#run.defer({ kind: 'note-cancellation', cancellation }, 'microtask')
  }

  note(cancellation: Cancellation): void {
    const run = this.#run
    const { call, ordinal, seen, isTimed } = cancellation
    const { scope, outcome } = call
    const { order } = scope
    const name = nameOf(call)
    order.cancelled(name)
    run.journal.called(name, name)
    if (order.held !== undefined) this.#turns.start(order, false)
    if (order.hasRace(name, ordinal) || run.isOnlyReplayed(call) || run.isFrozen(call)) return
    // The race of the next call does the same.
    const isCovered = (next: Call): boolean =>
      next.ordinal >= ordinal && next.racedMs !== undefined && next.seen <= seen
    if (scope.open.values().some(isCovered) || scope.waits.values().some(isCovered)) return
    if (outcome === undefined || outcome.position >= run.journal.loaded) {
      scope.key ??= run.keyOf(call.outer?.spec.path ?? '')
      this.#recorder.cancellation(cancellation, name, run.now - Math.max(scope.beganAt, call.beganAt - TIMER_LEAD_MS))
    } else if (isTimed && !order.holdsBack(outcome.position)) this.#slowReplays.onCancelled(call, outcome)
  }
}

function nameOf({ spec, ordinal }: Call): string {
  const room = SHOWN_CHARS - 2 * CANCELLED.length
  return (spec.name.length <= room ? spec.name : `${spec.name.slice(0, room).toWellFormed()} ${ordinal}`) + CANCELLED
}
