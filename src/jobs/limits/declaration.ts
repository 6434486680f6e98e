/** Validates the arguments of `jobs.limit()`. The client and the leader apply the same rules. */

import {
  EACH_TENANT,
  MAX_AMOUNT,
  MAX_PERIOD_MS,
  MAX_RESOURCE_BYTES,
  MAX_TENANT_BYTES
} from '../../../protocols/replicated-jobs/constants.ts'
import type { Selector, Settings } from '../../../protocols/replicated-jobs/limits.ts'
import { invalidOption, optionError, unknownOption } from '../../base/core/option-errors.ts'
import { checkText } from '../client/filter.ts'
import { selectorOf } from '../core/limit-table.ts'

const MAX_BYTES = { agent: undefined, type: undefined, tenant: MAX_TENANT_BYTES, resource: MAX_RESOURCE_BYTES }
const DEFAULT_PERIOD_MS = 1_000

/** A member that is `undefined` is an error, because the limit would cover more jobs than were meant. Throws `ERR_CONFIG`. */
export function checkSelector(selector: Selector): Selector {
  const example = "an object with an agent, a tenant or a resource, such as { agent: 'writer' }"
  if (typeof selector !== 'object' || selector === null) throw invalidOption('selector', example)
  for (const [key, value] of Object.entries(selector)) {
    if (!Object.hasOwn(MAX_BYTES, key)) throw unknownOption('The selector of a limit', key)
    checkText(key, value, MAX_BYTES[key as keyof Selector])
  }
  const { agent, type, tenant, resource } = selector
  if (type !== undefined && agent === undefined) throw optionError('type', 'a limit for a type needs its agent.')
  if ((agent ?? tenant ?? resource) === undefined) throw invalidOption('selector', example)
  return selectorOf(selector)
}

/** Throws `ERR_CONFIG`. */
export function checkHoldSelector(selector: Selector): Selector {
  if (selector?.type !== undefined) throw optionError('type', 'a hold covers all types of its agent. Leave it out.')
  return checkSelector(selector)
}

/** Throws `ERR_CONFIG`. */
export function checkSettings({ tenant, resource }: Selector, { concurrency, rate, per, weight }: Settings): Settings {
  const isWithin = (value: unknown, min: number, max: number): boolean =>
    typeof value === 'number' && value >= min && value <= max
  if ((concurrency ?? rate ?? weight) === undefined)
    throw optionError('concurrency', 'a limit needs a concurrency, a rate or a weight. To remove it, call unlimit().')
  if (concurrency !== undefined && !(Number.isSafeInteger(concurrency) && concurrency >= 1))
    throw invalidOption('concurrency', 'a positive integer. To stop an agent, call pause()')
  if (resource !== undefined && (concurrency ?? weight) !== undefined)
    throw optionError(weight === undefined ? 'concurrency' : 'weight', 'a limit for a resource has only a rate.')
  if (rate !== undefined && resource === undefined && !(Number.isSafeInteger(rate) && rate >= 1))
    throw invalidOption('rate', 'a positive integer. For fewer jobs, raise "per"')
  if (rate !== undefined && !isWithin(rate, Number.MIN_VALUE, MAX_AMOUNT))
    throw invalidOption('rate', 'a positive number')
  if (per !== undefined && rate === undefined) throw optionError('per', 'it is the period of a rate, which is missing.')
  if (per !== undefined && !(Number.isInteger(per) && isWithin(per, 1, MAX_PERIOD_MS)))
    throw invalidOption('per', `a whole number of ms from 1 to ${MAX_PERIOD_MS} (366 days)`)
  if (weight !== undefined && !isWithin(weight, 0.001, 1_000))
    throw invalidOption('weight', 'a number from 0.001 to 1000')
  if (weight !== undefined && (tenant === undefined || tenant === EACH_TENANT))
    throw optionError('weight', 'only a limit for a named tenant has one.')
  return {
    ...(concurrency && { concurrency }),
    ...(rate && { rate, per: per ?? DEFAULT_PERIOD_MS }),
    ...(weight && { weight })
  }
}

export function describeSelector(selector: Selector): string {
  return Object.entries(selectorOf(selector))
    .map(([key, value]) => `${key} ${JSON.stringify(value)}`)
    .join(', ')
}
