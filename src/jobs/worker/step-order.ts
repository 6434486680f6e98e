/** Keeps the order of a caller's outcomes the same in every attempt. */

import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import { type Clock, MAX_TIMER_MS, type Timer } from '../../base/ports.ts'
import { SHOWN_CHARS } from '../../messaging/step.ts'

/** The timer that won a race starts again in a replay, so a hold must last slightly longer than that timer. */
const HOLD_MARGIN_MS = 1_000
/** How much slower than before a replay may be in reaching a stored call. Changed code may never reach it. */
export const PATIENCE_MS = 60_000

/** A name that is cut short has lost its number. */
export function raceId(name: string, ordinal: number): string {
  return name.length < SHOWN_CHARS ? name : `${name} ${ordinal}`
}

export interface StepOrderHost {
  readonly clock: Clock
  /** Calls back once the handler has made its next calls. */
  endOfIteration(callback: () => void): void
  /** Resolves once the run has its slot again. Undefined if it has it now. */
  reclaimSlot(): Promise<void> | undefined
  /** The order has begun or ceased to release outcomes. */
  releasing(order: StepOrder, isReleasing: boolean): void
  stalled(step: string): void
}

/** `at` is the outcome's position. */
interface Outcome extends Due {
  isReady: boolean
  resolve(): void
}

/** Holds back the outcomes from the position `at` on, until the call with this `ordinal` begins or `ms` have passed. */
interface Hold extends Due {
  readonly name: string
  readonly ordinal: number
  readonly ms: number
}

/**
 * Gives the handler, or an outer step, one outcome in each event loop iteration, in the order in which they were
 * stored. Parallel branches of a later attempt then make their next calls in the order of the first, and get the same
 * numbers.
 */
export class StepOrder {
  /** The calls that have begun. */
  calls = 0
  /** Changes with each outcome, and at the end of each iteration that has a call. */
  round = 0
  readonly #host: StepOrderHost
  readonly #outcomes = new DeadlineHeap<Outcome>()
  readonly #holds = new DeadlineHeap<Hold>()
  /** Set while a hold keeps back the next outcome. `since` is in monotonic ms. */
  #held: { readonly since: number; readonly timer: Timer } | undefined
  readonly #called = new Set<string>()
  #path: 'same' | 'doubtful' | 'changed' = 'same'
  #isReleasing = false
  /** The next outcome waits for the run's slot, so no call can be a reaction to it. */
  #awaitsSlot = false
  /** The caller has made a call in this iteration. */
  #isCalling = false

  constructor(host: StepOrderHost) {
    this.#host = host
  }

  /**
   * Records a call. Returns false if timing may decide its place: it follows neither a call nor an outcome of this
   * iteration.
   */
  called(id: string): boolean {
    this.#called.add(id)
    this.calls++
    if (this.#isCalling || (this.#isReleasing && !this.#awaitsSlot)) return true
    this.#isCalling = true
    this.#host.endOfIteration(() => {
      this.#isCalling = false
      this.round++
      if (this.#held !== undefined) this.#start(true)
    })
    return false
  }

  /**
   * In an earlier attempt, the call with this `ordinal` began after `ms`, and before the outcomes from `position` on.
   */
  hold(position: number, name: string, ordinal: number, ms: number): void {
    this.#holds.add({ at: position, slot: -1, name, ordinal, ms })
  }

  /**
   * Resolves when the caller may have the outcome, and not before `ready`. Unless it `isLatest`, it first waits for the
   * other calls of the iteration, whose outcomes may be earlier.
   */
  wait(position: number, isLatest: boolean, ready?: Promise<unknown>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const outcome = { at: position, slot: -1, isReady: ready === undefined, resolve }
    const onReady = (): void => {
      outcome.isReady = true
      this.#start(isLatest)
    }
    this.#outcomes.add(outcome)
    if (ready === undefined) this.#start(false)
    else ready.then(onReady, onReady)
    return promise
  }

  /** Resolves when the caller has had all outcomes so far. One that is stored right then is certain to be its next. */
  whenEmpty(): Promise<void> {
    return this.wait(Number.MAX_SAFE_INTEGER, false)
  }

  /** The caller has made a call that no earlier attempt has stored. If it `isTimed`, it may have given up on a held one. */
  calledAnew(isTimed: boolean): void {
    const hold = this.#holds.first
    if (this.#path === 'same') this.#path = 'doubtful'
    if (isTimed && this.#held && hold && this.#host.clock.monotonic() > this.#held.since + hold.ms + HOLD_MARGIN_MS)
      this.#host.stalled(hold.name)
  }

  /** Ends every wait, because the attempt is over. */
  stop(): void {
    this.#held?.timer.cancel()
    this.#held = undefined
    while (this.#outcomes.size > 0) this.#outcomes.take(Number.POSITIVE_INFINITY)!.resolve()
  }

  #start(isNow: boolean): void {
    if (this.#isReleasing) return
    this.#isReleasing = true
    this.#host.releasing(this, true)
    if (isNow) this.#release()
    else this.#host.endOfIteration(this.#release)
  }

  readonly #release = (): void => {
    const next = this.#outcomes.first
    this.round++
    this.#awaitsSlot = false
    if (next?.isReady !== true || this.#isHeld(next)) {
      this.#isReleasing = false
      this.#host.releasing(this, false)
      return
    }
    const slot = this.#host.reclaimSlot()
    this.#awaitsSlot = slot !== undefined
    if (slot !== undefined) return void slot.then(this.#release)
    this.#outcomes.remove(next)
    next.resolve()
    this.#host.endOfIteration(this.#release)
  }

  #isHeld({ at }: Outcome): boolean {
    if (this.#holds.size === 0) return false
    const { clock } = this.#host
    const now = clock.monotonic()
    let since = this.#held?.since ?? now
    this.#held?.timer.cancel()
    this.#held = undefined
    for (let hold = this.#holds.first; hold !== undefined && hold.at <= at; hold = this.#holds.first) {
      const path = hold.ordinal < this.calls ? this.#path : 'same'
      const left = since + (path === 'same' ? hold.ms : 0) + PATIENCE_MS - now
      if (path === 'changed' || this.#called.has(raceId(hold.name, hold.ordinal))) {
        this.#holds.remove(hold)
        since = now
      } else if (left <= 0) {
        this.#holds.remove(hold)
        this.#path = 'changed'
        this.#host.stalled(hold.name)
      } else {
        this.#held = { since, timer: clock.after(Math.min(left, MAX_TIMER_MS), () => this.#start(true)) }
        return true
      }
    }
    return false
  }
}
