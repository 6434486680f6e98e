/** Compares the quotas that nodes declare for one rate limit, and derives its timers from them. */

import { TERM } from '../../../protocols/rate-limits/constants.ts'
import type { Bucket, Quota } from '../../../protocols/rate-limits/messages.ts'

/** The longest validity of a grant. The owner waits half as long for a silent peer, which outlasts failure detection. */
const MAX_TERM_MS = 40_000

/** The most tokens that a bucket holds. */
export function sizeOf({ capacity, burst }: Quota): number {
  return capacity + burst
}

export function isSameQuota(a: Quota, b: Quota): boolean {
  return a.capacity === b.capacity && a.refillRate === b.refillRate && a.burst === b.burst
}

/** The largest quota that exceeds neither of the two in initial tokens, bucket size or rate. */
export function lowerQuota(a: Quota, b: Quota): Quota {
  const capacity = Math.min(a.capacity, b.capacity)
  const burst = Math.min(sizeOf(a), sizeOf(b)) - capacity
  return { capacity, refillRate: Math.min(a.refillRate, b.refillRate), burst }
}

/** The time in which an empty bucket fills, in ms. */
export function fillTimeOf(quota: Quota): number {
  return (sizeOf(quota) / quota.refillRate) * 1_000
}

/** The time until all the buckets are full, in ms. */
export function refillTimeOf(buckets: Iterable<Bucket>, { refillRate }: Quota): number {
  let most = 0
  for (const [, used] of buckets) most = Math.max(most, used)
  return (most / refillRate) * 1_000
}

/** How long granted tokens stay valid, in ms. A slow limit's tokens are too scarce to lose to a slow link. */
export function termOf({ refillRate }: Quota): number {
  return Math.min(MAX_TERM_MS, Math.max(TERM, 1_000 / refillRate))
}

/**
 * How long a live peer may leave a frame unanswered before a node goes on without it, in ms. Tokens then cost more, and a
 * slow limit does not soon make up for that, so it waits until membership has decided whether the peer has failed.
 */
export function patienceOf(quota: Quota): number {
  return termOf(quota) / 2
}
