/** Corrects valibot's export through its hooks, which are called for each schema and each action of a pipe. */

import type { JsonSchema } from '../types.ts'
import {
  type Draft,
  type ExportSettings,
  ONLY_UNDEFINED,
  replace,
  setDefault,
  TAGS,
  UNTRIMMED,
  WIDENING_FLAGS
} from './corrections.ts'
import { OPTIONAL, taggedForm, tagOfClass } from './tagged-forms.ts'

/** Holds the rules that applied before valibot changed the value. Later rules say nothing about the input. */
const BEFORE_CHANGE = Symbol()

interface ValibotItem {
  readonly kind: string
  readonly type: string
  readonly class?: unknown
  readonly literal?: unknown
  readonly requirement?: { flags?: string }
  readonly entries?: Record<string, unknown>
}

/** The transformations that keep the type of their input. */
const KEEPS_TYPE = /^(?:trim|to_(?:lower|upper|min|max)_|normalize|brand|flavor|readonly|(?:filter|sort)_items)/

const isFallback = (schema: unknown): boolean => 'fallback' in Object(schema) && '~run' in Object(schema)

export function valibotOptions({ side, isEnforced }: ExportSettings): Record<string, unknown> {
  return {
    errorMode: 'ignore',
    overrideSchema({ valibotSchema, jsonSchema }: { valibotSchema: ValibotItem; jsonSchema: Draft }): JsonSchema {
      const { type, literal } = valibotSchema
      const tag = TAGS.get(typeof literal === 'bigint' ? 'bigint' : type) ?? tagOfClass(valibotSchema.class)
      // This hook is not called for a pipe, so only its parent can see that it has a fallback.
      if (isEnforced && [valibotSchema, ...Object.values(valibotSchema).flat()].some(isFallback)) return {}
      for (const [key, entry] of Object.entries(valibotSchema.entries ?? {}))
        if (isEnforced && isFallback(entry)) Object.assign(jsonSchema.properties ?? {}, { [key]: {} })
      if (tag !== undefined) return taggedForm(tag)
      if (type === 'undefined' || type === 'void') return ONLY_UNDEFINED
      if ('default' in jsonSchema) setDefault(jsonSchema, jsonSchema.default)
      if (['optional', 'nullish', 'undefinedable'].includes(type)) jsonSchema[OPTIONAL] = true
      // Later actions see the default in place of null, and an object without its unknown keys.
      if (isEnforced && side === 'input' && ('default' in jsonSchema || type === 'object'))
        jsonSchema[BEFORE_CHANGE] = { ...jsonSchema }
      return jsonSchema
    },
    overrideAction({ valibotAction, jsonSchema }: { valibotAction: ValibotItem; jsonSchema: Draft }): JsonSchema {
      const { kind, type, requirement } = valibotAction
      if (side === 'output' && kind === 'transformation' && !KEEPS_TYPE.test(type)) replace(jsonSchema, {})
      if (WIDENING_FLAGS.test(requirement?.flags ?? '')) delete jsonSchema.pattern
      // The formats of JSON Schema require a time zone, and a day that the month has.
      if ((isEnforced ? /^iso_/ : /^iso_(?:date_time|time(?!stamp))/).test(type)) delete jsonSchema.format
      if (isEnforced && side === 'input' && kind !== 'metadata') skipRulesAfterChange(valibotAction, jsonSchema)
      return jsonSchema
    }
  }
}

/** Call after each action of a pipe. While only `trim` has changed the value, later rules move to `else`. */
function skipRulesAfterChange({ kind, type }: ValibotItem, json: Draft): void {
  const before = json[BEFORE_CHANGE] as Draft | undefined
  const { if: _, else: later, ...rules } = json
  if (kind === 'transformation' && !/^(?:brand|flavor|readonly)$/.test(type))
    json[BEFORE_CHANGE] = { ...json, ...(type === 'trim' && before === undefined && { if: UNTRIMMED }) }
  else if (before?.if && !before.else) replace(json, { ...before, else: { ...Object(later), ...rules } })
  else if (before !== undefined) replace(json, before)
}
