/** The schemas that options share, and the formatting of their issues for configuration errors. */

import * as v from 'valibot'

/** The longest delay of a Node.js timer, in ms. */
export const MAX_TIMER = 2 ** 31 - 1

export const flag = v.boolean('must be true or false')

/** An option whose `unit` is milliseconds or bytes also accepts text with a unit, such as `'30s'`. */
export function whole(unit: string, min: number, max: number): v.GenericSchema<number> {
  const rule = `must be a whole number${unit && ` of ${unit}`} from ${min} to ${max}`
  return v.pipe(v.number(rule), v.integer(rule), v.minValue(min, rule), v.maxValue(max, rule))
}

export function nonEmpty(rule: string): v.GenericSchema<string> {
  return v.pipe(v.string(rule), v.minLength(1, rule))
}

/** Formats an issue's path, such as `limits.messageBytes` or `listen[1]`. The root is `''`. */
export function keyOf(issue: v.BaseIssue<unknown>): string {
  let key = ''
  for (const { key: step } of issue.path ?? []) {
    if (typeof step === 'number') key += `[${step}]`
    else key += key === '' ? String(step) : `.${String(step)}`
  }
  return key
}

export function rejectedValueSuffix(input: unknown): string {
  if (input === undefined || typeof input === 'object' || typeof input === 'function') return ''
  const text = typeof input === 'string' ? JSON.stringify(input) : String(input)
  return `, not ${text.length > 80 ? `${text.slice(0, 80)}…` : text}`
}
