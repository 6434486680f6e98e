/** Keeps a call from running if only the slowness of a replay may have caused it, and then starts the replay again. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Call } from './calls.ts'
import type { Delivery } from './delivery.ts'
import type { Entry } from './journal.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'

const MAX_SLOW_REPLAYS = 3
/** How long a handler outside this node gets to make its other stored calls. It is short, because a wrong guess costs one replay. */
const CATCH_UP_MS = 5_000

const REPLAYED_AGAIN = new MeshError(
  'ERR_POSTPONED',
  'A timer has expired because the replay was slow, so it starts again.'
)

/**
 * A stored outcome can be late for two reasons: a hold keeps it back, or its round trip to a handler outside this node is
 * slow. One of the handler's timers, which that outcome had beaten, may fire meanwhile and lead to a new call.
 */
export class SlowReplays {
  readonly #run: Run
  readonly #recorder: Recorder
  readonly #delivery: Delivery
  /** The calls that await a `hold`, each with its race. */
  readonly #suspects = new Map<Call, Entry>()

  constructor(run: Run, recorder: Recorder, delivery: Delivery) {
    this.#run = run
    this.#recorder = recorder
    this.#delivery = delivery
  }

  /** Delays a new call if such a timer may have caused it. Returns whether it did. */
  delay(call: Call): boolean {
    const run = this.#run
    const { journal } = run
    const { scope, key } = call
    if (journal.outcomeOf(key) || journal.timerOf(key) || scope.order.hasRace(call.spec.name, call.ordinal))
      return false
    const race = scope.order.leftPath(run.now)
    if (!call.dependsOnTiming || run.facts.adapter.callsByName || journal.isUndo) return false
    if (race !== undefined && journal.missedWaits().some(({ position }) => position > race.position)) {
      this.#suspects.set(call, race)
      run.await(call, 'hold', PATIENCE_MS)
    } else if (this.#overtakesOutcome(call) && this.#missedAfter(call)) run.await(call, 'catch-up', CATCH_UP_MS)
    return call.awaits !== 'admission'
  }

  #overtakesOutcome({ spec, scope, key }: Call): boolean {
    if (spec.timing === undefined || this.#run.journal.childOf(key) !== undefined) return false
    return spec.timing === 'crossed' || [...scope.open, ...scope.waits].some(({ source }) => source === 'stored')
  }

  #missedAfter({ seen, scope }: Call): Entry | undefined {
    const { journal } = this.#run
    const [first] = journal.uncalledBetween(seen, journal.loaded, scope.name)
    return first
  }

  onCallsChanged(): void {
    const run = this.#run
    if (run.calls.someAwait('catch-up'))
      for (const call of run.calls.awaiting('catch-up'))
        if (this.#missedAfter(call) === undefined) run.post({ kind: 'continue', call, awaited: 'catch-up' })
    if (!run.calls.someAwait('hold')) return
    const slow = this.#suspects
      .entries()
      .find(
        ([{ awaits, scope }, race]) =>
          awaits === 'hold' &&
          (race.details.kind === 'race' ? scope.order.hasReached(race) : run.journal.isCalled(race, scope.name))
      )
    if (slow !== undefined) this.#onHoldEnded(...slow)
  }

  /** The call's wait is over. Returns whether it may run. Changed code never catches up, so one further replay is enough. */
  release(call: Call): boolean {
    const run = this.#run
    const missed = call.awaits === 'catch-up' ? this.#missedAfter(call) : undefined
    this.#suspects.delete(call)
    if (missed === undefined) return true
    const isFree = run.facts.mayRestart && run.state === 'running' && run.calls.active === 0 && !run.hasOwnWork()
    const mayRun = !isFree || run.journal.notes(`slow ${missed.position}`).length > 0 || this.#count(call, missed) === 0
    if (mayRun) run.warn({ kind: 'job-replay-stalled', step: missed.name })
    else this.#restart(call)
    return mayRun
  }

  /** The awaited call has come, so the code has not changed. The next replay may be quicker, with its connections open. */
  #onHoldEnded(call: Call, race: Entry): void {
    this.#suspects.clear()
    if (this.#count(call, race) % MAX_SLOW_REPLAYS === 0 || !this.#run.facts.mayRestart)
      this.#delivery.refuse(call, tooSlow(call, race))
    else this.#restart(call)
  }

  /** Notes this replay, and returns how many have been too slow for the entry. That is 0 if the journal takes no notes. */
  #count(call: Call, { position }: Entry): number {
    this.#recorder.note(`slow ${position}`, call, {})
    return this.#run.journal.notes(`slow ${position}`).length
  }

  #restart(call: Call): void {
    this.#run.await(call, 'end')
    this.#run.post({ kind: 'interrupt', abort: { kind: 'left', error: REPLAYED_AGAIN }, delay: 0 })
  }
}

function tooSlow({ spec }: Call, race: Entry): MeshError {
  const problem = `The job's replays were so slow in reaching "${race.name}" that they began "${spec.name}", which it had not called before its wait.`
  return new MeshError(
    'ERR_REPLAY_DIVERGED',
    `${problem} Replace plain timers with ctx.sleep() or a step's "timeout", and then retry the job. Its steps are kept.`
  )
}
