/** What a worker tells the sender about a failed run, in addition to its error. */

import * as f from '../envelope/control/fields.ts'
import type { RemoteErrorShape, RetryAdvice } from '../errors.ts'
import type { Hello } from '../framing/messages.ts'
import { MAX_RETRY_AFTER } from './constants.ts'

/** The entry of `Hello.features` by which a sender announces that it reads advice in `nak` and `fail` frames. */
export const RETRY_ADVICE_FEATURE = 'retry-advice'

const delay = f.optional(f.number(0, MAX_RETRY_AFTER))

/** Invalid advice counts as absent, so that the error itself still arrives. */
export const RETRY_ADVICE: f.Field<RetryAdvice | undefined> = f.lenient(
  f.map({
    transient: f.optional(f.flag),
    paid: f.optional(f.flag),
    retryAfter: delay,
    steps: f.optional(f.count),
    maxRetries: f.optional(f.count),
    retryDelay: delay,
    retryFor: f.optional(f.number(0))
  })
)

export function supportsRetryAdvice(hello: Hello | undefined): boolean {
  return Array.isArray(hello?.features) && hello.features.includes(RETRY_ADVICE_FEATURE)
}

/** The error as a worker answers with it. A transient one is `retryable`, also for a peer that reads no advice. */
export function withAdvice(
  shape: RemoteErrorShape,
  thrown: boolean,
  advice: RetryAdvice | undefined,
  isRead = true
): RemoteErrorShape {
  const retryable = shape.retryable || advice?.transient === true
  return { ...shape, retryable, thrown, ...(isRead && advice && { advice }) }
}
