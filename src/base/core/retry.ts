/** Exponential backoff, and the retry delays of unacknowledged messages. */

import type { RetryStrategy } from '../../../protocols/envelope/message/message.ts'
import type { Random } from './machine.ts'

/** Keeps the factor finite, so that a base of 0 never gives NaN. */
const MAX_DOUBLINGS = 30

/** `base`, doubled for each earlier retry, up to `max`. Callers add their own jitter. */
export function backoff(base: number, retries: number, max = Number.POSITIVE_INFINITY): number {
  return Math.min(max, base * 2 ** Math.min(retries, MAX_DOUBLINGS))
}

/** How an unacknowledged message is retried. */
export interface RetryPolicy {
  strategy: RetryStrategy
  maxRetries: number
  /** The first and the longest delay in ms, if the caller has set them. */
  retryDelay?: number | undefined
  maxRetryDelay?: number | undefined
}

export const DEFAULT_MAX_RETRIES = 3

/** The first and the longest retry delay, in ms. The first is enough for a reset link to reopen. */
export const RETRY_BASE = 100
export const RETRY_MAX = 5_000

/** The longest retry delay that a handler may request, in ms. */
export const MAX_RETRY_AFTER = 86_400_000

/**
 * The delay in ms after a job's handler has failed it `failures` times. By default the exponential strategy uses full
 * jitter, so senders that failed together do not retry together ("Exponential Backoff And Jitter", AWS Architecture
 * Blog, 2015).
 *
 * A `retryDelay` that the caller has set is a lower bound, because it usually answers a rate limit. Jitter then adds up
 * to a quarter.
 */
export function failureDelay(policy: RetryPolicy, failures: number, random: Random): number {
  const { strategy, retryDelay: first, maxRetryDelay } = policy
  const base = first ?? RETRY_BASE
  const max = maxRetryDelay ?? Math.min(MAX_RETRY_AFTER, Math.max(RETRY_MAX, (base * RETRY_MAX) / RETRY_BASE))
  if (strategy !== 'exponential') return Math.min(max, strategy === 'fixed' ? base : base * failures)
  const delay = backoff(base, failures - 1, max)
  return first === undefined ? delay * random() : Math.min(max, delay * (1 + random() / 4))
}
