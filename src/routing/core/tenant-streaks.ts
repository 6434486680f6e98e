/** Keeps the failures of a pool's tenants apart, until several tenants fail in a row. Part of `OutlierDetector`. */

import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { type FailedRun, FailureStreak } from './failure-streak.ts'

/** Stands for the streak of the whole pool. No tenant has this name. */
export const ALL_TENANTS = '*'

const MAX_TENANTS = 16_384

/**
 * Each tenant that has failed has a streak of its own, and items without a tenant share one. The pool's *wide* streak
 * counts tenants in place of items, and any tenant's success ends it.
 *
 * Invariant: a wide streak holds a tenant without failures only if enough such tenants have just failed. Tenants that
 * have been failing for a while therefore share their probes, and hold nobody else. Times are monotonic ms.
 */
export class TenantStreaks<Worker> {
  /** The least recent failure comes first. */
  readonly #own = new BoundedMap<string, FailureStreak<Worker>>(MAX_TENANTS)
  #wide: FailureStreak<Worker> | undefined
  /** The tenants in the wide streak that had no failures before it. */
  #newcomers = 0

  get isEmpty(): boolean {
    return this.#own.size === 0 && this.#wide === undefined
  }

  /** The open streaks in which a result of the tenant counts. */
  of(tenant: string, now: number): FailureStreak<Worker>[] {
    return [this.#own.get(tenant), this.#wide].filter((one): one is FailureStreak<Worker> => one?.isOpen(now) === true)
  }

  /** The tenant's open streak. */
  own(tenant: string, now: number): FailureStreak<Worker> | undefined {
    const streak = this.#own.get(tenant)
    return streak?.isOpen(now) ? streak : undefined
  }

  isWidelyHeld(tenant: string, now: number): boolean {
    if (!this.#wide?.isFailing(now)) return false
    return tenant === ALL_TENANTS || this.#newcomers >= this.#wide.threshold || this.own(tenant, now) !== undefined
  }

  /** The failing streak that holds the tenant's items, if any. */
  holding(tenant: string, now: number): FailureStreak<Worker> | undefined {
    if (this.isWidelyHeld(tenant, now)) return this.#wide
    const own = this.#own.get(tenant)
    return own?.isFailing(now) ? own : undefined
  }

  /** Returns true if a streak begins to count as failing. */
  failed(tenant: string, item: unknown, run: FailedRun<Worker>, now: number): boolean {
    if (!this.#wide?.isOpen(now)) [this.#wide, this.#newcomers] = [new FailureStreak(), 0]
    let own = this.#own.get(tenant)
    if (!own?.isOpen(now)) {
      own = new FailureStreak()
      this.#newcomers++
    }
    this.#own.touch(tenant, own)
    return [own.failed(item, run, now), this.#wide.failed(tenant, run, now)].includes(true)
  }

  /** Deletes the tenant's streak if that is over, and the oldest ones that are. */
  sweep(tenant: string, now: number): void {
    if (this.#own.get(tenant)?.isOpen(now) === false) this.#own.delete(tenant)
    if (this.#wide?.isOpen(now) === false) this.#wide = undefined
    for (const [name, streak] of this.#own) {
      if (streak.isOpen(now)) return
      this.#own.delete(name)
    }
  }

  forget(worker: Worker): void {
    for (const streak of [...this.#own.values(), this.#wide]) {
      streak?.workers.delete(worker)
      streak?.probed.delete(worker)
    }
  }
}
