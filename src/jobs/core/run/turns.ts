/** Releases the turns of a run's orders, one for each order in an event loop iteration. */

import type { Call } from './calls.ts'
import type { Entry } from './journal.ts'
import type { Order, Turn } from './order.ts'
import type { Overlaps } from './overlaps.ts'
import type { Residency } from './residency.ts'
import type { Run } from './run.ts'

export class Turns {
  readonly #run: Run
  readonly #residency: Residency
  readonly #overlaps: Overlaps
  readonly #busy = new Set<Order<Call>>()

  constructor(run: Run, residency: Residency, overlaps: Overlaps) {
    this.#overlaps = overlaps
    this.#run = run
    this.#residency = residency
  }

  /** Whether a caller may be about to get an outcome, or to react to one. */
  get isBusy(): boolean {
    return this.#busy.size > 0
  }

  /** Whether a caller is reacting to a turn. */
  get isReacting(): boolean {
    return this.#busy.values().some(({ hasTurn }) => hasTurn)
  }

  ready(turn: Turn<Call> | undefined): void {
    if (turn === undefined || turn.isReady) return
    turn.isReady = true
    this.start(turn.order, turn.isLatest)
  }

  start(order: Order<Call>, isNow: boolean): void {
    if (order.phase !== 'idle' || this.#run.state === 'ended') return
    order.phase = 'releasing'
    this.#busy.add(order)
    if (isNow) this.#run.post({ kind: 'release', order })
    else this.#releaseLater(order)
  }

  /** A timer may fire between two turns, and its calls are no reaction to the first. */
  #releaseLater(order: Order<Call>): void {
    const run = this.#run
    run.defer({ kind: 'release', order })
    if (run.calls.size > 1 && run.facts.adapter.isInProcess) run.defer({ kind: 'reacted', order })
  }

  /** The caller's calls may have ended a hold. */
  onIterationEnded(order: Order<Call>): void {
    order.iterationEnded()
    if (order.held !== undefined) this.start(order, true)
  }

  onSlot(): void {
    for (const order of this.#busy) if (order.phase === 'awaiting-slot') this.release(order)
  }

  release(order: Order<Call>): void {
    const run = this.#run
    const expired: Entry[] = []
    const turn = order.next(run.now, expired, this.#overlaps)
    if (expired.length > 0) order.heldAt = Number.NEGATIVE_INFINITY
    order.round++
    order.hasTurn = false
    for (const entry of expired)
      if (entry.details.kind === 'race' || this.#overlaps.giveUp(turn!.call, entry))
        run.warn({ kind: 'job-replay-stalled', step: entry.name })
    run.cancelTimer(order)
    if (turn === undefined) {
      const left = (order.held?.until ?? 0) - run.now
      if (left > 0) run.setTimer(order, left, { kind: 'hold-expired', order })
      order.phase = 'idle'
      this.#busy.delete(order)
      run.needsReview = true
    } else if (this.#residency.claim()) {
      order.phase = 'releasing'
      order.remove(turn)
      order.hasTurn = true
      this.#releaseLater(order)
      run.post({ kind: 'turn', turn })
    } else order.phase = 'awaiting-slot'
  }
}
