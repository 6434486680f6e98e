/**
 * What the corrections for zod, valibot and arktype share. Without corrections, the libraries fail on a `Date` or describe
 * it as any value, and export some rules that they do not enforce.
 */

import { toJson } from '../../../protocols/envelope/json/json.ts'
import type { JsonSchema } from '../types.ts'
import { OPTIONAL, type Tag, taggedForm } from './tagged-forms.ts'

/** A schema that a library's hook changes in place. */
export type Draft = Record<string | symbol, unknown>

export interface ExportSettings {
  /** Whether to export the validator's input or its result. */
  readonly side: 'input' | 'output'
  /** A schema that is used to refuse data must admit all that the validator does. Others name the intended type. */
  readonly isEnforced: boolean
}

/** Both zod and valibot use these names for their types. */
export const TAGS = new Map<unknown, Tag>([
  ['date', '$date'],
  ['bigint', '$bigint'],
  ['map', '$map'],
  ['set', '$set'],
  ['nan', '$number']
])
export const ONLY_UNDEFINED = { [OPTIONAL]: true, ...taggedForm('$undefined') }
/** A JSON Schema pattern has no flags, and matches less without these. */
export const WIDENING_FLAGS = /[imsv]/
/** Text that `trim()` changes. The rules after it still apply to all other text. */
export const UNTRIMMED = { pattern: '^\\s|\\s$' }

/** Replaces the rules of a schema, and keeps its name and description. */
export function replace(json: Draft, rules: JsonSchema): void {
  for (const key of Object.keys(json)) if (!['id', 'title', 'description'].includes(key)) delete json[key]
  Object.assign(json, rules)
}

export function setDefault(json: Draft, value: unknown): void {
  try {
    json.default = toJson(value).value
  } catch {
    delete json.default
  }
}
