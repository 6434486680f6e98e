/** Adapts the JSON Schemas of an agent's operation to the forms that MCP and its clients require. */

import { isDeepStrictEqual } from 'node:util'
import type { Tool } from '@modelcontextprotocol/server'
import { admitsAll } from '../../../contracts/json-schema/merge.ts'
import { BARE_OBJECT, OPTIONAL, tagOf } from '../../../contracts/json-schema/tagged-forms.ts'
import {
  allSchemas,
  dereferenced,
  isSchema,
  keysOf,
  mapSchemas,
  schemasIn,
  withoutId
} from '../../../contracts/json-schema/traverse.ts'
import type { JsonSchema, OperationDescription } from '../../../contracts/types.ts'
import { TOOL_METADATA } from '../conventions.ts'

/** How a tool's arguments hold the data of a message. */
export interface ArgumentForm {
  /** MCP arguments are always an object, so other data is passed in the argument `input`. */
  readonly wrapsInput: boolean
}

/** Nested unions beyond this many schemas are left in the argument `input`. It bounds the work for a recursive one. */
const MAX_BRANCHES = 256

export function inputOf({ input, metadata }: OperationDescription): ArgumentForm & { schema: JsonSchema } {
  if (input === undefined) return { schema: { type: 'object' }, wrapsInput: false }
  if (metadata?.[TOOL_METADATA] !== undefined && input.type === 'object') return { schema: input, wrapsInput: false }
  const { [OPTIONAL]: optional, ...schema } = withoutId(input)
  if (isObject(schema)) return { schema, wrapsInput: false }
  const flat = asObject(dereferenced(schema), schema, { left: MAX_BRANCHES })
  if (flat !== undefined) return { schema: withoutUnusedDefinitions(flat), wrapsInput: false }
  const required = optional === true || admitsAll(schema) ? [] : ['input']
  const wrapped = nested(schema, '#/properties/input', (input) => ({ type: 'object', properties: { input }, required }))
  return { schema: wrapped, wrapsInput: true }
}

/** The data of the message for a call's arguments, still in JSON. */
export function dataOf({ wrapsInput }: ArgumentForm, args: Record<string, unknown>): unknown {
  return wrapsInput ? args.input : args
}

export function outputOf({ output, kind, metadata }: OperationDescription): JsonSchema | undefined {
  // A hosted tool's schemas are relayed as they are.
  if (output === undefined || metadata?.[TOOL_METADATA] !== undefined) return output
  const schema = mapSchemas(withoutId(output), portableTuple)
  if (kind !== 'stream') return schema
  const { [BARE_OBJECT]: _, ...part } = schema
  return nested(part, '#/items', (items) => ({ type: 'array', items }))
}

/**
 * The definition that a client of one revision gets. A 2025 client gets every result as `{ result }` unless the output
 * schema has the type `object`. For a bare object, its schema therefore admits both the object and a wrapped other value.
 */
export function forRevision(definition: Tool, modern: boolean): Tool {
  if (definition.outputSchema?.[BARE_OBJECT] !== true) return definition
  const { [BARE_OBJECT]: _, ...schema } = definition.outputSchema
  if (modern) return { ...definition, outputSchema: schema }
  const wrapped = { type: 'object', properties: { result: { $ref: '#/anyOf/0' } }, required: ['result'] }
  const outputSchema = nested(schema, '#/anyOf/0', (reply) => ({ type: 'object', anyOf: [reply, wrapped] }))
  return { ...definition, outputSchema }
}

function isObject(schema: JsonSchema): boolean {
  return schema.type === 'object' && tagOf(schema) === undefined
}

/**
 * Gives a union or intersection of objects the type `object` and the properties of all its branches. Model APIs reject
 * `anyOf`, `oneOf` and `allOf` at the root, so these move into a condition that always holds.
 */
function asObject(schema: JsonSchema, root: JsonSchema, budget: { left: number }): JsonSchema | undefined {
  if (isObject(schema)) return schema
  const keyword = ['anyOf', 'oneOf', 'allOf'].find((each) => each in schema)
  if (keyword === undefined || 'type' in schema || 'if' in schema || 'properties' in schema) return undefined
  const { [keyword]: list, ...rest } = schema
  const branches = schemasIn(list).map((branch) =>
    --budget.left < 0 ? undefined : asObject(dereferenced(branch, root), root, budget)
  )
  if (branches.length === 0 || !branches.every((branch) => branch !== undefined)) return undefined
  // A pointer into a branch would no longer resolve.
  if (allSchemas(root).some(({ $ref }) => typeof $ref === 'string' && $ref.startsWith(`#/${keyword}/`)))
    return undefined
  const members = branches.flatMap(({ properties }) => (isSchema(properties) ? Object.entries(properties) : []))
  const properties = Array.from(
    Map.groupBy(members, ([name]) => name),
    ([name, same]) => [name, unionOf(same.map(([, member]) => member))]
  )
  const lists = branches.map(({ required }) => (Array.isArray(required) ? required : []))
  const required = [...new Set(lists.flat())].filter(
    (name) => keyword === 'allOf' || lists.every((names) => names.includes(name))
  )
  const condition = Object.fromEntries([
    ['if', {}],
    ['then', { [keyword]: list }]
  ])
  return { ...rest, type: 'object', properties: Object.fromEntries(properties), required, ...condition }
}

function unionOf(schemas: readonly unknown[]): unknown {
  const distinct = schemas.filter((schema, i) => schemas.findIndex((other) => isDeepStrictEqual(other, schema)) === i)
  return distinct.length === 1 ? distinct[0] : { anyOf: distinct }
}

/** Puts a schema at `pointer` inside another. Its definitions stay at the root, where model APIs look for them. */
function nested(schema: JsonSchema, pointer: string, wrap: (inner: JsonSchema) => JsonSchema): JsonSchema {
  const { $schema, $defs, definitions, ...inner } = mapSchemas(schema, (each) => {
    const { $ref } = each
    const moves = typeof $ref === 'string' && /^#(?:$|\/(?!\$defs\/|definitions\/))/.test($ref)
    return moves ? { ...each, $ref: pointer + $ref.slice(1) } : each
  })
  const kept = Object.entries({ $schema, $defs, definitions }).filter(([, value]) => value !== undefined)
  return { ...wrap(inner), ...Object.fromEntries(kept) }
}

/** Removes the definition that has moved to the root, unless the schema is recursive. */
function withoutUnusedDefinitions(schema: JsonSchema): JsonSchema {
  const { $defs, ...rest } = schema
  const references = allSchemas(schema).flatMap(({ $ref }) => (typeof $ref === 'string' ? $ref : []))
  if (!isSchema($defs) || references.some((reference) => !/^#(?:\/|$)/.test(reference))) return schema
  const names = new Set(references.map((reference) => keysOf(reference)[1]))
  const used = Object.entries($defs).filter(([name]) => names.has(name))
  return used.length === 0 ? rest : { ...rest, $defs: Object.fromEntries(used) }
}

/** The 1.x client validates by draft 7, which ignores `prefixItems` and so applies `items` to every element. */
function portableTuple(schema: JsonSchema): JsonSchema {
  const { items, ...rest } = schema
  const { prefixItems, maxItems } = schema
  if (!Array.isArray(prefixItems) || items === undefined) return schema
  if (items === false) return { ...rest, maxItems: maxItems ?? prefixItems.length }
  return { ...rest, items: { anyOf: [...prefixItems, items] } }
}
