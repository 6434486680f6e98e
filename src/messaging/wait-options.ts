/** The arguments and the result of `ctx.sleep()` and `ctx.waitFor()`. */

import { isDate } from 'node:util/types'
import type { Payload } from '../../protocols/envelope/message/message.ts'
import { MAX_AWAITED, MAX_NOTIFICATION_NAME_BYTES } from '../../protocols/replicated-jobs/constants.ts'
import { invalidOption, unknownOption } from '../base/core/option-errors.ts'

/** What `jobs.notify()` has sent. */
export interface JobNotification<Name extends string = string, Data = Payload> {
  readonly name: Name
  readonly data: Data
}

/** Options of `ctx.sleep()`. */
export interface SleepOptions {
  /** Drops the wait, which then takes no notification and rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined
}

/** Options of `ctx.waitFor()`. */
export interface WaitForOptions extends SleepOptions {
  /** How long to wait in ms, or until when. Default: until a notification arrives. */
  readonly timeout?: number | Date | undefined
}

/** A longer duration is most likely a time since 1970. */
const MAX_WAIT_MS = 10 * 366 * 86_400_000

/** A negative duration is valid, because a replay may compute it from a deadline that has passed. Throws `ERR_CONFIG`. */
export function checkWaitTime(key: string, time: unknown, now: number): void {
  const ms = isDate(time) ? time.getTime() - now : time
  if (typeof ms !== 'number' || !(ms <= MAX_WAIT_MS))
    throw invalidOption(key, 'a duration in ms or a valid Date, at most ten years ahead')
}

/** When a wait that begins `now` ends, in ms since 1970. */
export function deadlineOf(time: number | Date, now: number): number {
  return Math.max(0, Math.ceil(typeof time === 'number' ? now + Math.max(0, time) : time.getTime()))
}

/** `more` are the options beside `signal`. Throws `ERR_CONFIG`. */
export function checkWaitOptions(call: string, options: SleepOptions, ...more: readonly string[]): void {
  if (typeof options !== 'object' || options === null || isDate(options) || 'aborted' in options)
    throw invalidOption('options', `an object, such as { ${more.length > 0 ? 'timeout: 60_000' : 'signal'} }`)
  const key = Object.keys(options).find((name) => name !== 'signal' && !more.includes(name))
  if (key !== undefined) throw unknownOption(call, key)
  if (options.signal !== undefined && typeof options.signal?.addEventListener !== 'function')
    throw invalidOption('signal', 'an AbortSignal')
}

/** Returns the timeout, or undefined if there is none. Throws `ERR_CONFIG`. */
export function timeoutOf(options: WaitForOptions, now: number): number | Date | undefined {
  checkWaitOptions('ctx.waitFor()', options, 'timeout')
  const { timeout } = options
  if (timeout === undefined || timeout === Number.POSITIVE_INFINITY) return undefined
  checkWaitTime('timeout', timeout, now)
  return timeout
}

/** Throws `ERR_CONFIG`. */
export function notificationNames(given: string | readonly string[]): string[] {
  const names: unknown[] = Array.isArray(given) ? [...new Set(given)] : [given]
  if (names.length === 0 || names.length > MAX_AWAITED)
    throw invalidOption('names', `a name, or a list of 1 to ${MAX_AWAITED} names`)
  for (const name of names) checkNotificationName(name)
  return names as string[]
}

export const NOTIFICATION_NAME = `the name of a notification: 1 to ${MAX_NOTIFICATION_NAME_BYTES} bytes, and not "*"`

export function isNotificationName(name: unknown): boolean {
  const isText = typeof name === 'string' && name !== '' && name !== '*' && name.isWellFormed()
  return isText && Buffer.byteLength(name) <= MAX_NOTIFICATION_NAME_BYTES
}

/** Throws `ERR_CONFIG`. */
export function checkNotificationName(name: unknown): void {
  if (!isNotificationName(name)) throw invalidOption('name', NOTIFICATION_NAME)
}
