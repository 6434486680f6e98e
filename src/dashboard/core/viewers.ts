const VISIBLE_LEASE_MS = 15_000
/** Browsers run the timers of a background tab as rarely as once a minute. */
const HIDDEN_LEASE_MS = 90_000
/** Covers a reload, which would otherwise restart the reports and lose the list of traces. */
const LEAVE_GRACE_MS = 3_000
const MAX_VIEWERS = 256

/** Lease table of the open pages. The mesh sends reports only while a lease is valid. */
export class Viewers {
  /** Expiry times, least recently renewed first. */
  readonly #leases = new Map<string, number>()

  renew(viewer: string, hidden: boolean, now: number): void {
    this.#leases.delete(viewer)
    this.#leases.set(viewer, now + (hidden ? HIDDEN_LEASE_MS : VISIBLE_LEASE_MS))
    if (this.#leases.size > MAX_VIEWERS) this.#leases.delete(this.#leases.keys().next().value!)
  }

  leave(viewer: string, now: number): void {
    if (this.#leases.has(viewer)) this.#leases.set(viewer, now + LEAVE_GRACE_MS)
  }

  anyAt(now: number): boolean {
    for (const [viewer, expiry] of this.#leases) if (expiry <= now) this.#leases.delete(viewer)
    return this.#leases.size > 0
  }
}
