/** Traverses JSON Schemas and follows their references. Values such as `const` and `default` are never entered. */

import type { JsonSchema } from '../types.ts'

/** Keywords whose value is a schema or a list of schemas, in draft 7 or 2020-12. */
const SUBSCHEMAS = new Set([
  ...['allOf', 'anyOf', 'oneOf', 'not', 'if', 'then', 'else', 'contentSchema'],
  ...['items', 'prefixItems', 'additionalItems', 'unevaluatedItems', 'contains'],
  ...['additionalProperties', 'unevaluatedProperties', 'propertyNames']
])
/** Keywords whose value maps names to schemas. */
const SCHEMA_MAPS = new Set([
  'properties',
  'patternProperties',
  'dependentSchemas',
  'dependencies',
  '$defs',
  'definitions'
])
/** Ends a chain of references that leads back to itself. */
const MAX_REFERENCE_CHAIN = 16

/** False for the schemas `true` and `false`, which have no keywords. */
export function isSchema(value: unknown): value is JsonSchema {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** The schemas in the value of a keyword such as `anyOf`. */
export function schemasIn(list: unknown): JsonSchema[] {
  return Array.isArray(list) ? list.filter(isSchema) : []
}

/** Returns a copy in which each direct subschema is replaced. */
export function mapChildren(schema: JsonSchema, replace: (child: JsonSchema, keyword: string) => unknown): JsonSchema {
  return mapValues(schema, (value, keyword) => {
    const one = (child: unknown): unknown => (isSchema(child) ? replace(child, keyword) : child)
    if (SUBSCHEMAS.has(keyword)) return Array.isArray(value) ? value.map(one) : one(value)
    return SCHEMA_MAPS.has(keyword) && isSchema(value) ? mapValues(value, one) : value
  })
}

/** Returns a copy in which the schema and every subschema is replaced, the innermost first. */
export function mapSchemas(schema: JsonSchema, replace: (each: JsonSchema) => JsonSchema): JsonSchema {
  return replace(mapChildren(schema, (child) => mapSchemas(child, replace)))
}

/** The schema and all its subschemas. */
export function allSchemas(schema: JsonSchema): JsonSchema[] {
  const all: JsonSchema[] = []
  const visit = (each: JsonSchema): void => {
    all.push(each)
    mapChildren(each, visit)
  }
  visit(schema)
  return all
}

/** The target of a reference within `root`: a JSON Pointer, an anchor or an `$id`. */
export function targetOf(reference: unknown, root: JsonSchema): JsonSchema | undefined {
  if (typeof reference !== 'string') return undefined
  if (!/^#(?:\/|$)/.test(reference)) {
    return allSchemas(root).find(
      ({ $id, $anchor }) => $id === reference || (typeof $anchor === 'string' && `#${$anchor}` === reference)
    )
  }
  let target: unknown = root
  for (const key of keysOf(reference)) {
    const isMember = typeof target === 'object' && target !== null && Object.hasOwn(target, key)
    target = isMember ? (target as JsonSchema)[key] : undefined
  }
  return isSchema(target) ? target : undefined
}

/** The keys of a JSON Pointer in a URI fragment. Exporters do not all percent-encode them. */
export function keysOf(pointer: string): string[] {
  const decoded = (key: string): string => {
    try {
      return decodeURIComponent(key)
    } catch {
      return key
    }
  }
  const keys = pointer.split('/').slice(1)
  return keys.map((key) => decoded(key).replaceAll('~1', '/').replaceAll('~0', '~'))
}

/** Replaces a reference at the top of `schema` with the keywords of its target. */
export function dereferenced(schema: JsonSchema, root: JsonSchema = schema): JsonSchema {
  let current = schema
  for (let i = 0; i < MAX_REFERENCE_CHAIN; i++) {
    const { $ref, ...own } = current
    const target = targetOf($ref, root)
    // Both sets of constraints apply, so they cannot share one object if each has properties.
    if (target === undefined || ('properties' in own && 'properties' in target)) break
    const { $id: _id, $anchor: _anchor, ...keywords } = target
    current = { ...keywords, ...own }
  }
  return current
}

/** Removes the root's `$id`, by which clients cache validators, and makes the references that use it relative. */
export function withoutId(schema: JsonSchema): JsonSchema {
  const { $id, ...rest } = schema
  if (typeof $id !== 'string') return schema
  const base = $id.replace(/#$/, '')
  return mapSchemas(rest, (each) => {
    const { $ref } = each
    const isOwn = typeof $ref === 'string' && ($ref === base || $ref.startsWith(`${base}#`))
    return isOwn ? { ...each, $ref: $ref.slice(base.length) || '#' } : each
  })
}

/** Rewrites the tuples of earlier drafts, and removes the declaration of the dialect. */
export function toDraft2020(schema: JsonSchema): JsonSchema {
  return mapSchemas(schema, ({ $schema: _dialect, ...each }) => {
    if (!Array.isArray(each.items)) return each
    const { items, additionalItems, ...rest } = each
    return { ...rest, prefixItems: items, ...(additionalItems !== undefined && { items: additionalItems }) }
  })
}

export function mapValues(
  object: Readonly<Record<string, unknown>>,
  replace: (value: unknown, key: string) => unknown
): Record<string, unknown> {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, replace(value, key)]))
}
