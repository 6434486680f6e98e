/** Exponential backoff, and the retry policy: who sets it, and which delays follow from it. */

import type { RetryStrategy } from '../../../protocols/envelope/message/message.ts'
import type { RetryOptions } from '../../../protocols/errors.ts'
import { MAX_RETRY_AFTER } from '../../../protocols/jobs/constants.ts'
import type { Random } from './machine.ts'

/** Keeps the factor finite, so that a base of 0 never gives NaN. */
const MAX_DOUBLINGS = 30

/** `base`, doubled for each earlier retry, up to `max`. Callers add their own jitter. */
export function backoff(base: number, retries: number, max = Number.POSITIVE_INFINITY): number {
  return Math.min(max, base * 2 ** Math.min(retries, MAX_DOUBLINGS))
}

/** How an item is retried after its handler has failed. Times are in ms. */
export interface RetryPolicy {
  strategy: RetryStrategy
  maxRetries: number
  /** The first and the longest delay. */
  retryDelay?: number | undefined
  maxRetryDelay?: number | undefined
  /** How long transient errors cost no retry. */
  retryFor?: number | undefined
  /**
   * Those of `DEFAULTED_OPTIONS` that the caller has set. The others hold defaults, which a handler may replace. Work that
   * 0.3.0 has stored has no such list, so all of its options count as set.
   */
  explicit?: readonly string[] | undefined
  /** Each delay is a random part of its value, even if `retryDelay` is set. */
  hasFullJitter?: boolean | undefined
}

export const DEFAULTED_OPTIONS = ['maxRetries', 'retryDelay', 'maxRetryDelay'] as const

export const DEFAULT_MAX_RETRIES = 3
const DEFAULT_RETRY_FOR = 3_600_000

/** The first and the longest retry delay of a message. The first is enough for a reset link to reopen. */
export const RETRY_BASE = 100
export const RETRY_MAX = 5_000

/** The first delay of a job or a step, and of any item after a transient error. */
export const PROVIDER_RETRY_BASE = 1_000
/** One attempt after an outage may go to a broken worker, and two such delays still end within two minutes. */
export const TRANSIENT_RETRY_MAX = 45_000

export { MAX_RETRY_AFTER }

/** For an item that has no other sender to keep out of step with. */
export const NO_JITTER: Random = () => 0

/**
 * The policy that applies to an item: the sender's values, then the handler's, then the defaults. Without a `retryFor`
 * in the result, `maxRetries` is a hard limit.
 */
export function effectivePolicy(policy: RetryPolicy, handler: RetryOptions = {}, isDurable = true): RetryPolicy {
  const { maxRetries: fallback, explicit = DEFAULTED_OPTIONS } = policy
  const isOpen = !explicit.includes('maxRetries')
  // A node's own `limits.maxRetries` is as deliberate as an option.
  const isDefault = handler.maxRetries === undefined && fallback === DEFAULT_MAX_RETRIES
  const patience = isOpen ? (handler.retryFor ?? (isDefault ? DEFAULT_RETRY_FOR : undefined)) : undefined
  const limits = {
    maxRetries: (isOpen ? handler.maxRetries : undefined) ?? fallback,
    // The caller of an item that is not durable is waiting for it.
    retryFor: policy.retryFor ?? (isDurable ? patience : 0)
  }
  const { retryDelay } = handler
  if (retryDelay === undefined || explicit.includes('retryDelay')) return { ...policy, ...limits }
  const longest = policy.maxRetryDelay
  const maxRetryDelay = explicit.includes('maxRetryDelay') ? longest : longest && Math.max(longest, retryDelay)
  const delays = { retryDelay, maxRetryDelay, explicit: [...explicit, 'retryDelay'], hasFullJitter: false }
  return { ...policy, ...limits, ...delays }
}

/**
 * The delay after a handler has failed an item `failures` times. By default the exponential strategy uses full jitter,
 * so senders that failed together do not retry together ("Exponential Backoff And Jitter", AWS Architecture Blog, 2015).
 *
 * A `retryDelay` that the caller has set is a lower bound, because it usually answers a rate limit. Jitter then adds up
 * to a quarter.
 */
export function failureDelay(policy: Omit<RetryPolicy, 'maxRetries'>, failures: number, random: Random): number {
  const { strategy, retryDelay: first, maxRetryDelay, hasFullJitter = first === undefined } = policy
  const base = first ?? RETRY_BASE
  const max = maxRetryDelay ?? Math.min(MAX_RETRY_AFTER, Math.max(RETRY_MAX, (base * RETRY_MAX) / RETRY_BASE))
  if (strategy !== 'exponential') return Math.min(max, strategy === 'fixed' ? base : base * failures)
  const delay = backoff(base, failures - 1, max)
  return hasFullJitter ? delay * random() : Math.min(max, delay * (1 + random() / 4))
}

/** The delay after `failures` transient errors in a row. No count bounds them, so it is at least `RETRY_BASE`. */
export function transientDelay(policy: Omit<RetryPolicy, 'maxRetries'>, failures: number, random: Random): number {
  const { strategy, explicit = DEFAULTED_OPTIONS } = policy
  const own = (name: 'retryDelay' | 'maxRetryDelay'): number | undefined =>
    explicit.includes(name) ? policy[name] : undefined
  const retryDelay = Math.max(RETRY_BASE, own('retryDelay') ?? PROVIDER_RETRY_BASE)
  const maxRetryDelay = Math.max(RETRY_BASE, own('maxRetryDelay') ?? Math.max(TRANSIENT_RETRY_MAX, retryDelay))
  return failureDelay({ strategy, retryDelay, maxRetryDelay }, failures, random)
}
