/** Validates the options of `receive()` and `handle()`. */

import { invalidOption, unknownOption } from '../../base/core/option-errors.ts'
import { isDuration, RETRY_OPTIONS } from '../../messaging/options/options.ts'
import type { ErrorClass } from '../../messaging/step.ts'
import type { HandlerOptions } from '../types.ts'

const OPTIONS: readonly string[] = ['concurrency', 'delivery', 'maxDuration', 'borrow', 'errors', ...RETRY_OPTIONS]

/** Throws `ERR_CONFIG`. */
export function isExactlyOnce({ delivery }: HandlerOptions): boolean {
  if (delivery === undefined || delivery === 'exactly-once') return delivery !== undefined
  throw invalidOption('delivery', "'exactly-once' or omitted. Other guarantees are chosen by the sender")
}

/** Throws `ERR_CONFIG`. */
export function borrows({ borrow = false }: HandlerOptions): boolean {
  if (typeof borrow === 'boolean') return borrow
  throw invalidOption('borrow', 'true or false')
}

/** Throws `ERR_CONFIG`. */
export function errorClassesOf({ errors = [] }: HandlerOptions): readonly ErrorClass[] {
  const isErrorClass = (one: unknown): boolean => typeof one === 'function' && typeof one.prototype === 'object'
  if (Array.isArray(errors) && errors.every(isErrorClass)) return [...errors]
  throw invalidOption('errors', 'an array of error classes, such as [OpenAI.RateLimitError]')
}

/** Returns the handler's concurrency, and rejects unknown handler options. */
export function concurrencyOf(options: HandlerOptions, fallback: number): number {
  const { concurrency = fallback } = options
  const key = Object.keys(options).find((name) => !OPTIONS.includes(name))
  if (key !== undefined) throw unknownOption('A handler', key)
  if (!Number.isInteger(concurrency) || concurrency < 1) throw invalidOption('concurrency', 'a positive integer')
  return concurrency
}

/** Throws `ERR_CONFIG`. */
export function maxDurationOf({ maxDuration }: HandlerOptions): number | undefined {
  if (maxDuration === undefined || maxDuration === Infinity || (isDuration(maxDuration) && maxDuration > 0))
    return maxDuration
  throw invalidOption('maxDuration', 'a positive number of ms, or Infinity')
}
