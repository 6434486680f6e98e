/** Exports the JSON Schemas that describe a contract's validators to other programs. */

import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec'
import type { JsonSchema } from '../types.ts'
import { ARKTYPE_OPTIONS, correctArktype } from './arktype.ts'
import type { ExportSettings } from './corrections.ts'
import { admitsAll, merge } from './merge.ts'
import { BARE_OBJECT, LOOSE_TYPES, OPTIONAL, taggedForm, tagOf } from './tagged-forms.ts'
import { isSchema, mapChildren, mapSchemas, schemasIn } from './traverse.ts'
import { valibotOptions } from './valibot.ts'
import { zodOptions } from './zod.ts'

/** MCP clients enforce formats. Their rules for others, such as `uri` and `email`, are stricter than a validator's. */
const REPLY_FORMATS = new Set<unknown>(['date', 'date-time', 'uuid'])
/** A pattern that means the same in Unicode mode: it has no dot, negated class, Unicode escape or surrogate pair. */
const PORTABLE_PATTERN =
  /^(?:\\[^SWDpPu]|\[(?!\^)(?:\\[^SWDpPu]|[^\]\\\u{10000}-\u{10ffff}])*\]|[^\\.[\u{10000}-\u{10ffff}])*$/u

/**
 * The data that a validator is meant for. If `isEnforced`, it is all the data that the validator accepts, such as text
 * for a coerced number. Undefined if it cannot export a schema.
 */
export function inputSchemaOf(validator: StandardSchemaV1, isEnforced = false): JsonSchema | undefined {
  const schema = exported(validator, { side: 'input', isEnforced })
  if (schema === undefined) return undefined
  const loose = isEnforced && validator['~standard'].vendor !== 'zod' && { [LOOSE_TYPES]: true }
  return {
    ...asRoot(spellOutUndefined(schema, isEnforced)),
    ...loose,
    ...(isOptional(schema) && { [OPTIONAL]: true })
  }
}

/**
 * The replies that a validator allows. It never runs on them, so a handler may return either a value that it accepts,
 * such as an object with extra fields, or a value of its result type. Undefined if it cannot export a schema.
 */
export function replySchemaOf(validator: StandardSchemaV1): JsonSchema | undefined {
  const exports = (['input', 'output'] as const).map((side) => exported(validator, { side, isEnforced: true }))
  const sides: JsonSchema[] = exports.filter((schema) => schema !== undefined)
  if (sides.length === 0) return undefined
  const [first, second = first] = sides.map((side) => mapSchemas(side, withoutStricterRules))
  const merged = merge(first!, second!)
  const { $schema, $defs, ...schema } = spellOutUndefined(merged, true)
  // An undefined reply becomes null.
  const root = asRoot(isOptional(merged) ? orElse(schema, { type: 'null' }) : schema)
  const isBare = typeof root.type !== 'string' && returnsBareObject(validator)
  return { $schema, ...root, $defs, ...(isBare && { [BARE_OBJECT]: true }) }
}

/** Gateways take the type `object` at the root to mean a plain object, so a tagged form has its type as a list. */
function asRoot(schema: JsonSchema): JsonSchema {
  return tagOf(schema) === undefined ? schema : { ...schema, type: ['object'] }
}

/** The library's own export decides: a reply is wrapped only if that export has a root type other than `object`. */
function returnsBareObject(validator: StandardSchemaV1): boolean {
  const { jsonSchema, vendor } = validator['~standard'] as StandardSchemaV1.Props & StandardJSONSchemaV1.Props
  const libraryOptions =
    vendor === 'zod' ? { unrepresentable: 'any' } : vendor === 'valibot' ? { errorMode: 'ignore' } : {}
  try {
    return jsonSchema.output({ target: 'draft-2020-12', libraryOptions }).type === 'object'
  } catch {
    return true
  }
}

function exported(validator: StandardSchemaV1, settings: ExportSettings): JsonSchema | undefined {
  const { jsonSchema, vendor } = validator['~standard'] as StandardSchemaV1.Props & Partial<StandardJSONSchemaV1.Props>
  try {
    const libraryOptions = libraryOptionsOf(vendor, settings)
    const schema = jsonSchema?.[settings.side]({ target: 'draft-2020-12', libraryOptions })
    if (schema === undefined) return undefined
    return mapSchemas(vendor === 'arktype' ? correctArktype(schema, validator as never, settings) : schema, compilable)
  } catch {
    return undefined
  }
}

function libraryOptionsOf(vendor: string, settings: ExportSettings): Record<string, unknown> {
  if (vendor === 'zod') return zodOptions(settings)
  if (vendor === 'valibot') return valibotOptions(settings)
  return vendor === 'arktype' ? ARKTYPE_OPTIONS : {}
}

/** Removes what a client's validator would fail to compile. It reads patterns in Unicode mode. */
function compilable({ id: _, ...schema }: JsonSchema): JsonSchema {
  try {
    new RegExp(String(schema.pattern ?? ''), 'u')
    return schema
  } catch {
    const { pattern: _, ...rest } = schema
    return rest
  }
}

/** Removes or widens the exported rules that no JSON Schema validator applies as the contract does. */
export function widened({ oneOf, ...schema }: Record<string, unknown>): JsonSchema {
  const { format, pattern } = schema
  // Zod exports a pattern for these, but validates with a parser that accepts more.
  if (format === 'ipv6' || format === 'cidrv6') delete schema.pattern
  // An e-mail address may have a pattern of the user's own.
  if (format === 'email' && typeof pattern === 'string') delete schema.format
  // A validator takes the first branch that fits, although several may.
  return { ...schema, ...(oneOf !== undefined && { anyOf: oneOf }) }
}

/** Removes or widens the rules by which a client would reject a reply that the validator accepts. */
function withoutStricterRules(given: JsonSchema): JsonSchema {
  const { format, multipleOf, pattern, minLength, ...schema } = widened(given)
  return {
    ...schema,
    ...(typeof pattern === 'string' && PORTABLE_PATTERN.test(pattern) && { pattern }),
    // Clients count code points, and most validators count UTF-16 units.
    ...(typeof minLength === 'number' && { minLength: Math.ceil(minLength / 2) }),
    ...(REPLY_FORMATS.has(format) && { format }),
    // In floating-point arithmetic, 0.07 is not a multiple of 0.01.
    ...(Number.isInteger(multipleOf) && { multipleOf })
  }
}

/**
 * Replaces the `OPTIONAL` annotations with what JSON has in place of `undefined`: nothing for a property, and a tagged
 * form in a list. The caller deals with the root.
 */
function spellOutUndefined({ [OPTIONAL]: _, ...schema }: JsonSchema, isEnforced: boolean): JsonSchema {
  const result = mapChildren(schema, (child, keyword) => {
    const spelled = spellOutUndefined(child, isEnforced)
    const isItem = keyword === 'items' || keyword === 'prefixItems'
    return isItem && isOptional(child) ? orElse(spelled, taggedForm('$undefined')) : spelled
  })
  const { required, properties, prefixItems, minItems } = schema
  const isAlwaysSent = (property: unknown): boolean =>
    !isSchema(property) || !(isOptional(property) || admitsAll(property))
  if (isEnforced && Array.isArray(prefixItems) && minItems === prefixItems.length)
    return { ...result, minItems: prefixItems.findLastIndex(isAlwaysSent) + 1 }
  if (!isEnforced || !Array.isArray(required)) return result
  return {
    ...result,
    required: required.filter((key) => isAlwaysSent(Object(properties)[key] ?? schema.additionalProperties))
  }
}

function isOptional(schema: JsonSchema): boolean {
  return schema[OPTIONAL] === true || schemasIn(schema.anyOf).some(isOptional)
}

function orElse(schema: JsonSchema, alternative: JsonSchema): JsonSchema {
  return admitsAll(schema) ? schema : { anyOf: [schema, alternative] }
}
