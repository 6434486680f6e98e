/** What a worker tells the sender about a failed run, in addition to its error. */

import * as f from '../envelope/control/fields.ts'
import type { RemoteErrorShape, RetryAdvice } from '../errors.ts'
import { MAX_RETRY_AFTER } from './constants.ts'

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

/** The error as a worker answers with it. A transient one is `retryable`. */
export function withAdvice(
  shape: RemoteErrorShape,
  thrown: boolean,
  advice: RetryAdvice | undefined
): RemoteErrorShape {
  const retryable = shape.retryable || advice?.transient === true
  return { ...shape, retryable, thrown, ...(advice && { advice }) }
}
