import { isDate } from 'node:util/types'
import { invalidOption } from '../base/core/option-errors.ts'
import type { Schedule } from '../delivery/sender/scheduled-send.ts'
import { isDuration } from '../messaging/options.ts'
import type { SendOptions } from '../messaging/types.ts'

/** Validates `delay` and `at`, of which at least one is given. Throws `ERR_CONFIG` naming the option. */
export function scheduleOf({ delay, at, to }: SendOptions, now: number): Schedule {
  const toAll = to === 'all'
  if (at === undefined) {
    if (!isDuration(delay)) throw invalidOption('delay', 'a number of milliseconds from 0 to 2 ** 40 (34 years)')
    return { delay, toAll }
  }
  if (delay !== undefined) throw invalidOption('at', 'omitted when delay is given')
  if (!isDate(at) || !isDuration(Math.max(0, at.getTime() - now)))
    throw invalidOption('at', 'a valid Date at most 34 years ahead')
  return { at: at.getTime(), toAll }
}
