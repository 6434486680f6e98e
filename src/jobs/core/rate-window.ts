/** What has been spent under one rate limit. */

/** Amounts within this fraction of the period share an entry. They expire with the latest of them. */
const SLICES = 32

/** Adds amounts that may be fractions, so that three times 0.1 does not exceed 0.3. */
export function sum(a: number, b: number): number {
  const total = Math.min(a + b, Number.MAX_VALUE)
  return Math.max(0, Number.isInteger(total) ? total : Number(total.toPrecision(13)))
}

/**
 * A sliding window. Unlike a token bucket, it allows no more than the rate in any period, so it suits a provider that
 * counts in either way. Times are ms since 1970.
 */
export class RateWindow {
  /** Oldest first. */
  readonly entries: [time: number, amount: number][] = []

  used(now: number, per: number): number {
    return this.entries.reduce((used, [time, amount]) => (time > now - per ? sum(used, amount) : used), 0)
  }

  /** When at most `allowed` will be used. Infinity if that is negative. */
  fallsTo(allowed: number, per: number): number {
    if (allowed < 0) return Number.POSITIVE_INFINITY
    let used = 0
    const last = this.entries.findLast(([, amount]) => (used = sum(used, amount)) > allowed)
    return last === undefined ? 0 : last[0] + per
  }

  isExpired(now: number, per: number): boolean {
    return (this.entries.at(-1)?.[0] ?? 0) <= now - per
  }

  spend(amount: number, now: number, per: number): void {
    const { entries } = this
    while (entries.length > 0 && entries[0]![0] <= now - per) entries.shift()
    const last = entries.at(-1)
    const sliceOf = (time: number): number => Math.floor((time * SLICES) / per)
    if (last === undefined || sliceOf(last[0]) < sliceOf(now)) entries.push([now, amount])
    else entries[entries.length - 1] = [Math.max(last[0], now), sum(last[1], amount)]
  }

  /** Takes back a part of what was spent at the time `at`, or soon after. */
  refund(amount: number, at: number, now: number, per: number): void {
    let left = at > now - per ? amount : 0
    for (const entry of this.entries) {
      const taken = entry[0] < at ? 0 : Math.min(left, entry[1])
      entry[1] = sum(entry[1], -taken)
      left -= taken
    }
  }
}
