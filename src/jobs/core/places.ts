/**
 * Enforces the concurrency and rate limits of jobs on the leader.
 *
 * A *place* is a job's permit to run, as in a semaphore. It counts towards every `Bound` that applies to the job,
 * across all workers. A *slot*, in contrast, is part of one worker's `concurrency`. A job is identified by its row in
 * the table.
 */

import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import { type Bound, roomAt } from './limit-table.ts'

export interface PlacesComponents<Waiter> {
  boundsOf(row: number): readonly Bound[]
  /** A bound that the waiter was passed to `wait` for may have capacity now. */
  unblocked(waiter: Waiter): void
  /** A run that `resume` had queued has been given its place. */
  placed(row: number): void
}

/** The use of one bound. `at` is when its rate has room again. */
class Meter<Waiter> implements Due {
  readonly key: string
  at = 0
  slot = -1
  readonly rows = new Set<number>()
  /**
   * The starts that are reserved under the rate but not committed to the table. A job reserves its start with its
   * place, because otherwise all loaded jobs could start at once.
   */
  starts = 0
  waiters: Set<Waiter> | undefined
  /** The runs that want their places back, oldest first. They go ahead of new jobs. */
  returning: Set<number> | undefined

  constructor(key: string) {
    this.key = key
  }
}

interface Place<Waiter> {
  readonly meters: readonly Meter<Waiter>[]
  /** Whether the job has a reservation in the `starts` of its meters. */
  hasToken: boolean
  isUnstarted: boolean
}

/**
 * The concurrency of a bound is the size of a set of rows, and not a counter that could miss a release. A meter exists
 * only while it is used, so an idle tenant costs nothing. Times are ms since 1970.
 */
export class Places<Waiter> {
  /** Called when `poll` has something to do at once. */
  onFreed: () => void = () => {}
  readonly #components: PlacesComponents<Waiter>
  readonly #meters = new Map<string, Meter<Waiter>>()
  readonly #places = new Map<number, Place<Waiter>>()
  readonly #returning = new Map<number, Meter<Waiter>>()
  /** The meters whose waiters may be able to go on, now or at a known time. */
  readonly #due = new DeadlineHeap<Meter<Waiter>>()

  constructor(components: PlacesComponents<Waiter>) {
    this.#components = components
  }

  /** When `poll` has something to do. */
  get wakeAt(): number {
    return this.#due.next
  }

  has(row: number): boolean {
    return this.#places.has(row)
  }

  /** Whether the job has a place that it has not used for a start. */
  mayStart(row: number): boolean {
    return this.#places.get(row)?.isUnstarted === true
  }

  isReturning(row: number): boolean {
    return this.#returning.has(row)
  }

  *waitersFor(row: number): Generator<Waiter> {
    for (const { waiters } of this.#places.get(row)?.meters ?? []) yield* waiters ?? []
  }

  /** Returns the first bound without capacity for a run. Rates apply only if `isStart`, and not to a resumed run. */
  refusal(bounds: readonly Bound[], now: number, isStart: boolean, hasPlace = false): Bound | undefined {
    return bounds.find((bound) => this.isFull(bound, hasPlace) || (isStart && this.#startAt(bound) > now))
  }

  /** A job that `hasPlace` may keep it, unless the bound is exceeded. */
  isFull({ key, concurrency }: Bound, hasPlace = false): boolean {
    const meter = concurrency && this.#meters.get(key)
    if (meter === undefined) return false
    const others = hasPlace ? meter.rows.size - 1 : meter.rows.size + (meter.returning?.size ?? 0)
    return others >= concurrency!.settings!.concurrency!
  }

  #startAt(bound: Bound): number {
    return bound.rate === undefined ? 0 : roomAt(bound, 1 + (this.#meters.get(bound.key)?.starts ?? 0))
  }

  /** `poll` reports the waiter once the bound may have room. */
  wait(bound: Bound, waiter: Waiter, now: number): void {
    const meter = this.#meterOf(bound)
    const at = this.#startAt(bound)
    ;(meter.waiters ??= new Set()).add(waiter)
    if (at > now) this.#wake(meter, at)
  }

  /** Gives the job a place, even beyond the limits. */
  hold(row: number, isUnstarted: boolean, isStart = isUnstarted): void {
    const bounds = this.#places.has(row) ? [] : this.#components.boundsOf(row)
    if (bounds.length === 0) return
    const meters = bounds.map((bound) => this.#meterOf(bound))
    const hasToken = isStart && bounds.some(({ rate }) => rate !== undefined)
    for (const meter of meters) {
      meter.rows.add(row)
      meter.starts += Number(hasToken)
    }
    this.#places.set(row, { meters, isUnstarted, hasToken })
    this.#withdraw(row)
  }

  /**
   * Records that the job has started. If it has reserved a start under a rate, this returns a function that ends the
   * reservation. Call that function once the table counts the start.
   */
  started(row: number): (() => void) | undefined {
    const place = this.#places.size === 0 ? undefined : this.#places.get(row)
    if (!place?.isUnstarted) return undefined
    place.isUnstarted = false
    if (!place.hasToken) return undefined
    place.hasToken = false
    return () => {
      for (const meter of place.meters) this.#freed(meter, 1)
    }
  }

  /**
   * Reacquires the place of a run that released it to wait. If a bound is full, this queues the run and returns false,
   * and `poll` later calls `placed`.
   */
  resume(row: number): boolean {
    const isFull = ({ key, concurrency }: Bound): boolean =>
      (this.#meters.get(key)?.rows.size ?? 0) >= (concurrency?.settings?.concurrency ?? Number.POSITIVE_INFINITY)
    const full = this.#places.has(row) ? undefined : this.#components.boundsOf(row).find(isFull)
    const meter = full && this.#meterOf(full)
    if (meter !== this.#returning.get(row)) this.#withdraw(row)
    if (meter === undefined) this.hold(row, false)
    else {
      ;(meter.returning ??= new Set()).add(row)
      this.#returning.set(row, meter)
    }
    return meter === undefined
  }

  release(row: number): void {
    if (this.#meters.size === 0) return
    const { meters = [], hasToken = false } = this.#places.get(row) ?? {}
    this.#places.delete(row)
    this.#withdraw(row)
    for (const meter of meters) {
      meter.rows.delete(row)
      this.#freed(meter, Number(hasToken))
    }
  }

  clear(): void {
    for (const row of [...this.#places.keys(), ...this.#returning.keys()]) this.release(row)
    for (const meter of this.#meters.values()) this.#freed(meter, 0)
  }

  /** Gives freed capacity to the resuming runs first, and then wakes the waiters. */
  poll(now: number): void {
    const { placed, unblocked } = this.#components
    for (let meter = this.#due.take(now); meter !== undefined; meter = this.#due.take(now)) {
      for (const row of meter.returning ?? []) {
        if (this.resume(row)) placed(row)
        else if (this.#returning.get(row) === meter) break
      }
      const { waiters = [] } = meter
      meter.waiters = undefined
      for (const waiter of waiters) unblocked(waiter)
      this.#deleteIfIdle(meter)
    }
  }

  #withdraw(row: number): void {
    const meter = this.#returning.get(row)
    if (meter === undefined) return
    this.#returning.delete(row)
    meter.returning!.delete(row)
    this.#freed(meter, 0)
  }

  #freed(meter: Meter<Waiter>, starts: number): void {
    meter.starts -= starts
    if (this.#deleteIfIdle(meter) || (meter.waiters === undefined && !meter.returning?.size)) return
    this.#wake(meter, 0)
    this.onFreed()
  }

  #wake(meter: Meter<Waiter>, at: number): void {
    if (at === Number.POSITIVE_INFINITY || (meter.slot >= 0 && meter.at <= at)) return
    this.#due.remove(meter)
    meter.at = at
    this.#due.add(meter)
  }

  #deleteIfIdle(meter: Meter<Waiter>): boolean {
    if (meter.rows.size + meter.starts > 0 || meter.waiters !== undefined || meter.returning?.size) return false
    this.#due.remove(meter)
    if (this.#meters.get(meter.key) === meter) this.#meters.delete(meter.key)
    return true
  }

  #meterOf({ key }: Bound): Meter<Waiter> {
    let meter = this.#meters.get(key)
    if (meter === undefined) this.#meters.set(key, (meter = new Meter(key)))
    return meter
  }
}
