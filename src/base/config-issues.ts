/** Formats validation issues for configuration errors. */

import type * as v from 'valibot'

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
