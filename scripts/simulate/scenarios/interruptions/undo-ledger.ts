/**
 * Records the steps that have an `undo`, and checks these guarantees:
 *
 * - If a job fails for good or is cancelled, each of its stored steps is undone. Otherwise none is.
 * - The functions run one at a time, latest step first, and no step runs once they have begun.
 * - An `undo` is called again only if it has failed or was in flight at a crash, and then with the same key.
 * - A step that returns after the end of its job is undone at most once, by the worker that ran it.
 * - So is a call that returns after its timeout. Its idempotency key is then never used again.
 */

import type { JobRecord } from '../../../../src/index.ts'
import type { MainLedger, ObservedAttempt, ObservedJob } from './observed.ts'
import type { PaidStep, Undo } from './program.ts'

/** A moment of the run. `order` also tells apart those with the same time. */
interface Moment {
  readonly at: number
  readonly order: number
}

/** The last call of a step that has an `undo`. */
interface Booking {
  readonly undo: Undo
  readonly attempt: ObservedAttempt
  readonly paid: Moment
  returned?: Moment
  /** When its value was sent to another gateway. */
  resentAt?: number
  /** It has returned too late to be stored, and was undone by its own attempt. */
  isUnstored?: boolean
  /** The last call of its `undo`. `count` is without those that repeat a call that was lost in a crash. */
  call?: { readonly attempt: ObservedAttempt; readonly key: string; readonly count: number; hasEnded: boolean }
}

/** The calls with one idempotency key that have returned after their timeout. */
interface LateCalls {
  readonly path: string
  /** The attempts of those that are not undone. */
  readonly pending: ObservedAttempt[]
  isUndone: boolean
}

export class UndoLedger {
  readonly #ledger: MainLedger
  readonly #bookings = new Map<string, Booking>()
  /** The path that each idempotency key was used for. */
  readonly #keys = new Map<string, string>()
  /** For each job, the step whose `undo` has begun last. */
  readonly #latest = new Map<ObservedJob, Booking>()
  /** By idempotency key. */
  readonly #late = new Map<unknown, LateCalls>()
  #order = 0

  constructor(ledger: MainLedger) {
    this.#ledger = ledger
  }

  paid(attempt: ObservedAttempt, { undo }: PaidStep, path: string, key: string): void {
    this.#ledger.must(!this.#latest.has(attempt.job), 'no step runs once the undo has begun', path)
    this.#ledger.must(!this.#late.get(key)?.isUndone, 'a step that was undone gets a new idempotency key', path)
    this.#keys.set(key, path)
    if (undo !== undefined) this.#bookings.set(path, { undo, attempt, paid: this.#now() })
  }

  returned(attempt: ObservedAttempt, path: string): void {
    const booking = this.#bookings.get(path)
    if (booking?.attempt === attempt) booking.returned = this.#now()
  }

  /** A gateway that takes the job over gets all values at the same time that the handler has not had yet. */
  resent(job: string): void {
    for (const [path, booking] of this.#bookings) {
      const isPending = booking.attempt.job.data.path === job && this.#ledger.outcomes.get(path)?.isError !== false
      if (isPending && booking.returned !== undefined) booking.resentAt = this.#ledger.now()
    }
  }

  returnedLate(attempt: ObservedAttempt, path: string, key: string): void {
    if (!this.#bookings.has(path)) return
    if (!this.#late.has(key)) this.#late.set(key, { path, pending: [], isUndone: false })
    this.#late.get(key)!.pending.push(attempt)
  }

  hasReturnedLate(key: unknown): boolean {
    return this.#late.has(key)
  }

  undoneLate(attempt: ObservedAttempt, path: string, key: unknown): void {
    const late = this.#late.get(key)!
    const index = late.pending.indexOf(attempt)
    this.#ledger.note(`${attempt.process} undoes the late ${path}`)
    this.#ledger.must(late.path === path && index >= 0, 'a late call is undone once, by its own worker', path)
    late.pending.splice(index, 1)
    late.isUndone = true
  }

  /** The step has got a new key, so no retry covers the late calls with this one. */
  replaced(key: string): void {
    const { path, pending, isUndone } = this.#late.get(key)!
    this.#ledger.must(
      isUndone || pending.some(({ isLost }) => isLost),
      'a late call is undone before its step gets a new key',
      path
    )
  }

  /** Returns whether the call fails. */
  begun(attempt: ObservedAttempt, path: string, value: unknown, key: string): boolean {
    const ledger = this.#ledger
    const booking = this.#bookings.get(path)
    const isOwn = booking?.returned !== undefined && !booking.isUnstored && value === path
    ledger.mustUnlessRenumbered(isOwn, 'an undo gets the value of its step', path, { value })
    if (!isOwn) return false
    const { call: last, undo } = booking
    const latest = this.#latest.get(attempt.job)
    const hasFailed = last !== undefined && last.count <= undo.failures
    const isRetry = hasFailed && last.hasEnded && attempt.job.data.program.maxRetries > 0
    const mayRepeat = latest === booking && (isRetry || last!.attempt.isLost)
    ledger.must(last === undefined || mayRepeat, 'only an undo in flight at a crash repeats, or a failed one', path)
    const hasOwnKey = last === undefined ? !this.#keys.has(key) : last.key === key
    ledger.must(hasOwnKey, 'an undo has an idempotency key of its own, and keeps it', path)
    if (latest !== undefined && latest !== booking) {
      ledger.must(latest.call!.hasEnded, 'one undo runs at a time', path)
      ledger.must(!precedes(latest, booking), 'steps are undone in reverse order', path)
    }
    const count = (last?.count ?? 0) + Number(last === undefined || isRetry)
    booking.call = { attempt, key, count, hasEnded: false }
    this.#keys.set(key, path)
    this.#latest.set(attempt.job, booking)
    ledger.note(`${attempt.process} undoes ${path}${count <= undo.failures ? ', which will fail' : ''}`)
    ledger.onEvent?.(attempt, true)
    return count <= undo.failures
  }

  /** The step has returned after the end of its job, perhaps also after its timeout. */
  unstored(attempt: ObservedAttempt, path: string, value: unknown): void {
    const ledger = this.#ledger
    const booking = this.#bookings.get(path)!
    ledger.note(`${attempt.process} undoes the unstored ${path}`)
    ledger.must(value === path, 'an undo gets the value of its step', path, { value })
    if (booking.attempt !== attempt) return
    ledger.must(!booking.isUnstored && booking.call === undefined, 'a step that is not stored is undone once', path)
    booking.isUnstored = true
  }

  ended(attempt: ObservedAttempt, path: string): void {
    const call = this.#bookings.get(path)?.call
    if (call?.attempt === attempt) call.hasEnded = true
  }

  /** Call once the job has ended. A step is certain to be stored once a handler has had its value. */
  checkRecord(job: ObservedJob, { state, undo }: JobRecord): void {
    const ledger = this.#ledger
    const { path: id, program } = job.data
    const failures = undo?.failures.map(({ step, error }) => `${step}: ${error.message}`) ?? []
    let givenUp = 0
    for (const [path, booking] of this.#bookings) {
      const { attempt, call } = booking
      if (attempt.job !== job) continue
      const hasFailed = call !== undefined && call.count <= booking.undo.failures
      const isUndone = call?.hasEnded === true && (!hasFailed || program.maxRetries === 0)
      givenUp += Number(hasFailed)
      if (state === 'succeeded') ledger.must(call === undefined, 'a job that succeeds undoes nothing', path)
      else if (call !== undefined || ledger.outcomes.get(path)?.isError === false)
        ledger.mustUnlessRenumbered(isUndone, 'every stored step is undone', path, { state, failures })
    }
    const isShown = this.#latest.has(job) ? undo?.outcome === state : undo === undefined
    const details = { state, outcome: undo?.outcome, failures, givenUp }
    ledger.must(isShown && failures.length === givenUp, 'the record shows the undo and its failures', id, details)
  }

  /** The path of a call of the job that has returned late, and was neither undone nor repeated. */
  owedLateCall(job: ObservedJob): string | undefined {
    return this.#late.values().find(({ path, pending, isUndone }) => {
      const isCovered = isUndone || this.#bookings.get(path)!.returned !== undefined
      return !isCovered && pending.every((attempt) => attempt.job === job && !attempt.isLost)
    })?.path
  }

  #now(): Moment {
    return { at: this.#ledger.now(), order: this.#order++ }
  }
}

/** Of overlapping steps that return or are sent again at the same time, either may be stored first. */
function precedes(a: Booking, b: Booking): boolean {
  return (a.resentAt ?? a.returned!.at) < b.returned!.at || a.returned!.order < b.paid.order
}
