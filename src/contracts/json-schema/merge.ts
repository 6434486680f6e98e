/** Merges two exports of one validator: the values that it accepts, and the values that it returns. */

import { isDeepStrictEqual } from 'node:util'
import type { JsonSchema } from '../types.ts'
import { OPTIONAL } from './tagged-forms.ts'
import { isSchema, mapValues } from './traverse.ts'

const ANNOTATIONS = new Set(['$schema', 'title', 'description', 'default', 'examples', 'readOnly', OPTIONAL])
/** Keywords that admit more if their subschemas do. */
const MONOTONIC = new Set(['items', 'prefixItems', 'anyOf', 'allOf', 'properties', 'additionalProperties'])

/** Returns a schema that admits all that either admits. It is a union only where their structures differ. */
export function merge({ $defs: first, ...a }: JsonSchema, { $defs: second, ...b }: JsonSchema): JsonSchema {
  const { $schema, ...merged } = mergeSchemas(a, b) as JsonSchema
  const definitions = { ...(first as JsonSchema), ...(second as JsonSchema) }
  const $defs = mapValues(definitions, (schema, name) => mergeSchemas((first as JsonSchema)?.[name] ?? schema, schema))
  return { $schema, ...merged, ...(Object.keys($defs).length > 0 && { $defs }) }
}

/** Whether a schema has only annotations. */
export function admitsAll(schema: JsonSchema): boolean {
  return Object.keys(schema).every((keyword) => ANNOTATIONS.has(keyword))
}

function mergeSchemas(a: unknown, b: unknown): unknown {
  if (isDeepStrictEqual(a, b)) return a
  if (!isSchema(a) || !isSchema(b)) return a === false ? b : b === false ? a : true
  const annotations = select({ ...a, ...b }, true)
  if (admitsAll(a) || admitsAll(b)) return annotations
  const rules = [select(a, false), select(b, false)] as const
  return { ...annotations, ...(mergeRules(...rules) ?? { anyOf: rules }) }
}

/** Returns undefined if the structures differ. A rule that only one side has is left out. */
function mergeRules(a: JsonSchema, b: JsonSchema): JsonSchema | undefined {
  const shapeOf = ({ type, anyOf, allOf, $ref }: JsonSchema): unknown => [type, $ref, !anyOf, !allOf]
  if (!isDeepStrictEqual(shapeOf(a), shapeOf(b))) return undefined
  const merged: Record<string, unknown> = {}
  for (const keyword of Object.keys({ ...a, ...b })) {
    const [x, y] = [a[keyword], b[keyword]]
    // Without its list of members, a rule for the other members would apply to all.
    if ((x === undefined || y === undefined) && keyword !== 'properties' && keyword !== 'prefixItems') continue
    merged[keyword] = mergeValues(keyword, x, y)
    if (merged[keyword] === undefined) return undefined
  }
  return merged
}

function mergeValues(keyword: string, a: unknown, b: unknown): unknown {
  if (isDeepStrictEqual(a, b)) return a
  if (keyword === 'required') return (a as string[]).filter((key) => (b as string[]).includes(key))
  if (!MONOTONIC.has(keyword) || a === undefined || b === undefined) return undefined
  if (keyword !== 'properties' && !Array.isArray(a)) return mergeSchemas(a, b)
  const [x, y] = [a as JsonSchema, b as JsonSchema]
  if (!isDeepStrictEqual(Object.keys(x).sort(), Object.keys(y).sort())) return undefined
  const merged = mapValues(x, (schema, key) => mergeSchemas(schema, y[key]))
  return Array.isArray(a) ? Object.values(merged) : merged
}

function select(schema: JsonSchema, annotations: boolean): JsonSchema {
  return Object.fromEntries(Object.entries(schema).filter(([keyword]) => ANNOTATIONS.has(keyword) === annotations))
}
