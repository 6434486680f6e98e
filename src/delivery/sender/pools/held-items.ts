/** Holds the items of a failing party, and releases them: one at a time as probes, and the rest once a probe has succeeded. */

import type { Clock, Timer } from '../../../base/ports.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import { PROBE_INTERVAL_MS, PROBE_POLL_MS, type ProbeCandidate } from '../../../routing/core/failure-streak.ts'
import type { Party } from '../../../routing/core/outlier-detector.ts'
import type { Route, Router } from '../../../routing/core/router.ts'
import { ALL_TENANTS } from '../../../routing/core/tenant-streaks.ts'
import { Backlog, type BacklogEntry } from '../../core/backlog.ts'
import { type JobsWaitingEvent, jobsWaiting, ofTenant } from '../../events.ts'

/**
 * After an outage, each review releases this many times the items of the last: about 50 in the first half second, and
 * 1,000 within two seconds. A provider that is not back yet then fails the pool again after a few calls.
 */
const RELEASE_GROWTH = 1.1

export interface HeldItem extends BacklogEntry, ProbeCandidate {
  origin?: string
  release(isProbe: boolean): void
}

export interface HeldItemsComponents {
  readonly clock: Clock
  readonly router: Router
  readonly emit: (event: JobsWaitingEvent) => void
}

/** The items of one agent, type and party. */
interface Hold {
  readonly key: string
  readonly template: Template
  readonly party: Party
  readonly items: Backlog<HeldItem>
  /** When to raise the event, in monotonic ms. */
  reportAt: number
  /** How many items the next review releases if the pool has recovered. */
  batch: number
  timer: Timer | undefined
}

/** The router's `OutlierDetector` makes the decisions. A hold lasts while its party is failing, and until it is empty. */
export class HeldItems {
  readonly #components: HeldItemsComponents
  readonly #holds = new Map<string, Hold>()
  #stopped = false

  constructor(components: HeldItemsComponents) {
    this.#components = components
  }

  /** Whether an item has to be added. It must not overtake the items that are about to be released. */
  applies(route: Route, party: Party, isReleased = false): boolean {
    if (!isReleased && this.#holds.size > 0 && this.#holds.has(keyOf(route, party))) return true
    const { router, clock } = this.#components
    const outliers = router.outliersOf(route)
    return outliers?.hasFailures === true && outliers.isFailing(clock.monotonic(), party) && !this.#stopped
  }

  add(template: Template, { tenant = '', isResumed }: Party, item: HeldItem): void {
    const { router, clock } = this.#components
    const isWide = router.outliersOf(template)?.isWidelyHeld(clock.monotonic(), { tenant, isResumed })
    const party = { tenant: isWide ? ALL_TENANTS : tenant, isResumed }
    const key = keyOf(template, party)
    // A tenant with many keys must not take the probes of the others.
    if (isWide) item.origin = tenant
    let hold = this.#holds.get(key)
    if (hold === undefined) {
      const reportAt = clock.monotonic() + PROBE_INTERVAL_MS
      this.#holds.set(
        key,
        (hold = { key, template, party, items: new Backlog(), reportAt, batch: Infinity, timer: undefined })
      )
      this.#reviewLater(hold)
    }
    hold.items.add(item)
  }

  *backlogs(): Iterable<[agent: string, items: number, reason: 'failing']> {
    for (const [agent, holds] of Map.groupBy(this.#holds.values(), ({ template }) => template.name))
      yield [agent, holds.reduce((count, { items }) => count + items.count(), 0), 'failing']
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
    const { template, party, items } = hold
    const now = clock.monotonic()
    const outliers = router.outliersOf(template)
    // Its items join the hold of all tenants.
    if (party.tenant !== ALL_TENANTS && outliers?.isWidelyHeld(now, party)) return void this.#end(hold)
    if (!outliers?.isFailing(now, party)) {
      if (items.count() <= hold.batch) this.#end(hold)
      else this.#releaseBatch(hold)
      return
    }
    hold.batch = outliers.failingFor(now, party) < PROBE_INTERVAL_MS ? Infinity : 1
    this.#reviewLater(hold)
    if (items.first() === undefined) return
    if (now >= hold.reportAt) {
      hold.reportAt = Number.POSITIVE_INFINITY
      const event = jobsWaiting(template, 'failing', items.count())
      emit(party.tenant && party.tenant !== ALL_TENANTS ? ofTenant(event, party.tenant) : event)
    }
    const probe = router.nextProbe(template, now, () => items.values(), party)
    if (probe !== undefined) items.take(1, (item) => item === probe)[0]!.release(true)
  }

  #releaseBatch(hold: Hold): void {
    const { router, clock } = this.#components
    const { template, party, items, batch } = hold
    const outliers = party.tenant === ALL_TENANTS ? router.outliersOf(template) : undefined
    const now = clock.monotonic()
    // The tenants that have not failed must not wait behind the backlogs of those that have.
    const first = outliers
      ? items.take(batch, ({ origin }) => !outliers.hasFailed(now, { ...party, tenant: origin }))
      : []
    this.#reviewLater(hold)
    for (const item of [...first, ...items.take(batch - first.length, () => true)]) if (!item.gone) item.release(false)
    hold.batch = Math.ceil(hold.batch * RELEASE_GROWTH)
  }

  #end({ key, timer, items }: Hold): void {
    timer?.cancel()
    this.#holds.delete(key)
    for (const item of items.take(Infinity, () => true)) if (!item.gone) item.release(false)
  }
}

function keyOf({ name, operation }: Route, { tenant = '', isResumed = false }: Party): string {
  return `${name}\0${operation.type}\0${isResumed}\0${tenant}`
}
