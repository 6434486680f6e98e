/** Corrects arktype's export. Its hooks cover only the types that JSON lacks, so the rest is corrected afterwards. */

import type { JsonSchema } from '../types.ts'
import { type ExportSettings, ONLY_UNDEFINED, TAGS } from './corrections.ts'
import { OPTIONAL, type Tag, taggedForm, tagOf, tagOfClass } from './tagged-forms.ts'
import { isSchema, mapChildren, mapSchemas, mapValues } from './traverse.ts'

const formOr = (tag: Tag | undefined, base: JsonSchema): JsonSchema => (tag === undefined ? base : taggedForm(tag))

interface ArktypeFallback {
  readonly base: JsonSchema
  readonly proto?: unknown
  readonly domain?: string
  readonly unit?: unknown
}

export const ARKTYPE_OPTIONS = {
  fallback: {
    date: () => taggedForm('$date'),
    proto: ({ base, proto }: ArktypeFallback) => formOr(tagOfClass(proto), base),
    domain: ({ base, domain }: ArktypeFallback) => formOr(TAGS.get(domain), base),
    unit: ({ base, unit }: ArktypeFallback) =>
      unit === undefined ? { ...ONLY_UNDEFINED } : formOr(TAGS.get(typeof unit), base)
  }
}

interface ArktypeSchema {
  readonly json: unknown
  overlaps(definition: string): boolean
}

/** Arktype leaves `undefined` out of a union. */
export function correctArktype(schema: JsonSchema, validator: ArktypeSchema, settings: ExportSettings): JsonSchema {
  const whole = settings.isEnforced ? correctSubschemas(schema, validator) : schema
  return validator.overlaps('undefined') ? { ...whole, [OPTIONAL]: true } : whole
}

/** Finds the nested unions with `undefined` in arktype's own description. It tells them apart only by their keys. */
function correctSubschemas(schema: JsonSchema, { json }: ArktypeSchema): JsonSchema {
  const keys = new Set<unknown>()
  JSON.stringify(json, function (this: { key?: string }, _, value: unknown) {
    if (value !== json && Array.isArray(value) && value.some((it) => it?.unit === 'undefined')) keys.add(this.key)
    return value
  })
  const mark = (child: unknown, key?: string): unknown =>
    keys.has(key) ? { ...Object(child), [OPTIONAL]: true } : child
  return mapSchemas(schema, ({ format, ...each }) => ({
    // It gives this format to any text that `Date` can parse.
    ...(format !== undefined && format !== 'date-time' && { format }),
    ...mapChildren(each, (child, keyword) => (/items$/i.test(keyword) ? mark(child) : child)),
    ...(isSchema(each.properties) && { properties: mapValues(each.properties, mark) }),
    ...(tagOf(each) === '$date' && taggedForm('$date'))
  }))
}
