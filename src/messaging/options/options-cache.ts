/** Bounded cache of values derived from send options, such as message templates. */

import { WorkingSetCache } from '../../base/core/collections/working-set-cache.ts'
import type { GuaranteeOptions, SendOptions } from '../types.ts'

/** Beyond these limits the oldest entries are evicted and must be recomputed. */
const MAX_ENTRIES_PER_KEY = 32
const MAX_KEYS = 16_384

/** The options of a call that was given none. Hot paths recognise it and skip their checks. */
export const NO_OPTIONS: Record<string, never> = Object.freeze({})

interface Entry<Value> {
  readonly options: SendOptions
  readonly value: Value
}

/** Compares options by value, so passing a new object literal on each call still hits the cache. */
export class OptionsCache<Value> {
  readonly #entries = new WorkingSetCache<Entry<Value>[]>(MAX_KEYS)

  get(key: string, options: SendOptions): Value | undefined {
    const entries = this.#entries.get(key)
    if (entries !== undefined) {
      for (const { options: known, value } of entries) if (sameOptions(known, options)) return value
    }
    return undefined
  }

  set(key: string, options: SendOptions, value: Value): void {
    const entries = this.#entries.get(key)
    const entry = { options: copyOptions(options), value }
    if (entries === undefined) {
      this.#entries.set(key, [entry])
    } else {
      if (entries.length >= MAX_ENTRIES_PER_KEY) entries.shift()
      entries.push(entry)
    }
  }
}

/** Copies the options, because the caller may modify them later. */
export function copyOptions(options: SendOptions): SendOptions {
  const { guarantee } = options
  return guarantee === undefined ? { ...options } : { ...options, guarantee: { ...guarantee } }
}

/** Compares the options that affect a template. */
export function sameOptions(a: SendOptions, b: SendOptions): boolean {
  return (
    a.type === b.type &&
    a.delivery === b.delivery &&
    a.priority === b.priority &&
    a.subject === b.subject &&
    a.ordering === b.ordering &&
    a.group === b.group &&
    a.consistency === b.consistency &&
    a.latency === b.latency &&
    a.maxRetries === b.maxRetries &&
    a.retryStrategy === b.retryStrategy &&
    a.retryDelay === b.retryDelay &&
    a.retryFor === b.retryFor &&
    a.maxRetryDelay === b.maxRetryDelay &&
    a.datacontenttype === b.datacontenttype &&
    a.dataschema === b.dataschema &&
    a.durable === b.durable &&
    a.acknowledgmentRequired === b.acknowledgmentRequired &&
    a.duplicateDetection === b.duplicateDetection &&
    a.delegation === b.delegation &&
    a.sign === b.sign &&
    a.authenticate === b.authenticate &&
    a.encrypt === b.encrypt &&
    (a.guarantee === b.guarantee || sameGuarantee(a.guarantee, b.guarantee))
  )
}

function sameGuarantee(a: GuaranteeOptions | undefined, b: GuaranteeOptions | undefined): boolean {
  if (a === undefined || b === undefined || b === null) return false
  const names = Object.keys(b) as (keyof GuaranteeOptions)[]
  return names.length === Object.keys(a).length && names.every((name) => a[name] === b[name])
}
