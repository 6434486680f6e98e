/** The options that say when a replicated job may run, and what it and its steps may use. */

import {
  EACH_TENANT,
  MAX_AMOUNT,
  MAX_RESOURCE_BYTES,
  MAX_RESOURCES,
  MAX_TENANT_BYTES
} from '../../../protocols/replicated-jobs/constants.ts'
import { type Amounts, ON_KEY, type Terms } from '../../../protocols/replicated-jobs/limits.ts'
import { invalidOption, optionError } from '../../base/core/option-errors.ts'
import type { UsedAmounts } from '../step.ts'
import type { SendOptions } from '../types.ts'
import { isDuration } from './options.ts'

const KEYS = ['tenant', 'budget', 'onKey', 'maxDelay'] as const

export function hasTerms({ tenant, budget, onKey, maxDelay }: SendOptions): boolean {
  return tenant !== undefined || budget !== undefined || onKey !== undefined || maxDelay !== undefined
}

/** Undefined if the options ask for nothing but the defaults. Throws `ERR_CONFIG`. */
export function termsOf(options: SendOptions, isReplicated: boolean): Terms | undefined {
  if (!hasTerms(options)) return undefined
  const { tenant, budget, onKey = 'queue', maxDelay, key, rerun } = options
  if (!isReplicated)
    throw invalidOption(KEYS.find((name) => options[name] !== undefined)!, "omitted unless durable is 'replicated'")
  if (tenant !== undefined && (!isName(tenant, MAX_TENANT_BYTES) || tenant === EACH_TENANT))
    throw invalidOption('tenant', `a string of 1 to ${MAX_TENANT_BYTES} bytes, other than '${EACH_TENANT}'`)
  if (!ON_KEY.includes(onKey)) throw invalidOption('onKey', `one of ${ON_KEY.join(', ')}`)
  if (onKey !== 'queue' && key === undefined) throw optionError('onKey', `'${onKey}' needs a key.`)
  if (onKey !== 'queue' && rerun)
    throw optionError('onKey', 'it excludes rerun, because a repeated id affects no other job.')
  if (maxDelay !== undefined && !isDuration(maxDelay)) throw invalidOption('maxDelay', 'a non-negative number of ms')
  if (maxDelay !== undefined && onKey !== 'replace' && onKey !== 'restart')
    throw optionError('maxDelay', "it needs onKey: 'replace' or 'restart'.")
  if ((tenant ?? budget) === undefined && onKey === 'queue') return undefined
  return {
    tenant,
    budget: budget === undefined ? undefined : amountsOf('budget', budget),
    onKey: onKey === 'queue' ? undefined : onKey,
    maxDelay: maxDelay === undefined ? undefined : Math.ceil(maxDelay)
  }
}

/** Sorted by resource. Throws `ERR_CONFIG`. */
export function amountsOf(key: string, amounts: Readonly<Record<string, number>>): Amounts {
  const isObject = Object.prototype.toString.call(amounts) === '[object Object]'
  const entries = isObject ? Object.entries(amounts) : []
  if (!isObject || entries.length > MAX_RESOURCES)
    throw invalidOption(key, `an object with up to ${MAX_RESOURCES} amounts, such as { tokens: 4000 }`)
  for (const [resource, amount] of entries) {
    if (!isName(resource, MAX_RESOURCE_BYTES) || resource === '__proto__')
      throw optionError(key, `the name of a resource must have 1 to ${MAX_RESOURCE_BYTES} bytes, and not be __proto__.`)
    if (typeof amount !== 'number' || !(amount >= 0 && amount <= MAX_AMOUNT))
      throw invalidOption(`${key}.${resource}`, 'a finite, non-negative number')
  }
  return entries.sort(([a], [b]) => (a < b ? -1 : 1))
}

/** A provider may leave out its figures, which must not fail a call that is paid for. Throws `ERR_CONFIG`. */
export function usedAmounts(amounts: UsedAmounts): Amounts {
  const isObject = Object.prototype.toString.call(amounts) === '[object Object]'
  const given = isObject
    ? Object.fromEntries(Object.entries(amounts).filter(([, amount]) => (amount ?? undefined) !== undefined))
    : amounts
  return amountsOf('used', given as Record<string, number>)
}

function isName(text: unknown, maxBytes: number): boolean {
  return typeof text === 'string' && text !== '' && text.isWellFormed() && Buffer.byteLength(text) <= maxBytes
}
