/** Holds the items of a failing pool, and releases them: one at a time as probes, and the rest once a probe has succeeded. */

import type { Clock, Timer } from '../../../base/ports.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import { PROBE_INTERVAL_MS, PROBE_POLL_MS, type ProbeCandidate } from '../../../routing/core/failure-streak.ts'
import type { Route, Router } from '../../../routing/core/router.ts'
import { Backlog, type BacklogEntry } from '../../core/backlog.ts'
import { type JobsWaitingEvent, jobsWaiting } from '../../events.ts'

/**
 * After an outage, each review releases this many times the items of the last: about 50 in the first half second, and
 * 1,000 within two seconds. A provider that is not back yet then fails the pool again after a few calls.
 */
const RELEASE_GROWTH = 1.1

export interface HeldItem extends BacklogEntry, ProbeCandidate {
  release(isProbe: boolean): void
}

export interface HeldItemsComponents {
  readonly clock: Clock
  readonly router: Router
  readonly emit: (event: JobsWaitingEvent) => void
}

/** The items of one agent and type. */
interface Hold {
  readonly key: string
  readonly template: Template
  readonly items: Backlog<HeldItem>
  /** When to raise the event, in monotonic ms. */
  reportAt: number
  /** How many items the next review releases if the pool has recovered. */
  batch: number
  timer: Timer | undefined
}

/** The router's `OutlierDetector` makes the decisions. A hold lasts while its pool is failing, and until it is empty. */
export class HeldItems {
  readonly #components: HeldItemsComponents
  readonly #holds = new Map<string, Hold>()
  #stopped = false

  constructor(components: HeldItemsComponents) {
    this.#components = components
  }

  /** Whether an item has to be added. It must not overtake the items that are about to be released. */
  applies(route: Route, isReleased = false): boolean {
    if (!isReleased && this.#holds.size > 0 && this.#holds.has(keyOf(route))) return true
    const { router, clock } = this.#components
    const outliers = router.outliersOf(route)
    return outliers?.hasStreak === true && outliers.isFailing(clock.monotonic()) && !this.#stopped
  }

  add(template: Template, item: HeldItem): void {
    const key = keyOf(template)
    let hold = this.#holds.get(key)
    if (hold === undefined) {
      const reportAt = this.#components.clock.monotonic() + PROBE_INTERVAL_MS
      this.#holds.set(
        key,
        (hold = { key, template, items: new Backlog(), reportAt, batch: Infinity, timer: undefined })
      )
      this.#reviewLater(hold)
    }
    hold.items.add(item)
  }

  *backlogs(): Iterable<[agent: string, items: number, reason: 'failing']> {
    for (const { template, items } of this.#holds.values()) yield [template.name, items.count(), 'failing']
  }

  /** Releases all items, so that their owners fail them. */
  stop(): void {
    this.#stopped = true
    for (const hold of this.#holds.values()) this.#end(hold)
  }

  #reviewLater(hold: Hold): void {
    hold.timer = this.#components.clock.after(PROBE_POLL_MS, () => this.#review(hold))
  }

  #review(hold: Hold): void {
    const { clock, router, emit } = this.#components
    const { template, items } = hold
    const now = clock.monotonic()
    const outliers = router.outliersOf(template)
    if (!outliers?.isFailing(now)) {
      if (items.count() <= hold.batch) this.#end(hold)
      else this.#releaseBatch(hold)
      return
    }
    hold.batch = outliers.failingFor(now) < PROBE_INTERVAL_MS ? Infinity : 1
    this.#reviewLater(hold)
    if (items.first() === undefined) return
    if (now >= hold.reportAt) {
      hold.reportAt = Number.POSITIVE_INFINITY
      emit(jobsWaiting(template, 'failing', items.count()))
    }
    const probe = router.nextProbe(template, now, () => items.values())
    if (probe !== undefined) items.take(1, (item) => item === probe)[0]!.release(true)
  }

  #releaseBatch(hold: Hold): void {
    this.#reviewLater(hold)
    for (const item of hold.items.take(hold.batch, () => true)) if (!item.gone) item.release(false)
    hold.batch = Math.ceil(hold.batch * RELEASE_GROWTH)
  }

  #end({ key, timer, items }: Hold): void {
    timer?.cancel()
    this.#holds.delete(key)
    for (const item of items.take(Infinity, () => true)) if (!item.gone) item.release(false)
  }
}

function keyOf({ name, operation }: Route): string {
  return `${name}\0${operation.type}`
}
