/** Compares the quotas that nodes declare for one rate limit. */

import type { Quota } from '../../../protocols/rate-limits/messages.ts'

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
