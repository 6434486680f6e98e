/** Fuzz targets for the JSON Schemas that other nodes advertise. */

import { MeshError } from '../../../protocols/errors.ts'
import { describesObject } from '../../../src/contracts/json-schema/tagged-forms.ts'
import { allSchemas, dereferenced, isSchema } from '../../../src/contracts/json-schema/traverse.ts'
import type { JsonSchema } from '../../../src/contracts/types.ts'
import { SchemaComponents } from '../../../src/gateways/http2/openapi/openapi-schemas.ts'
import { inputOf, outputOf } from '../../../src/gateways/mcp/catalog/tool-schemas.ts'
import { type Target, target } from './target.ts'

function schemaIn(input: Uint8Array): JsonSchema {
  try {
    const json: unknown = JSON.parse(Buffer.from(input).toString())
    if (isSchema(json)) return json
  } catch {}
  throw new MeshError('ERR_MALFORMED', 'The input is not a JSON object.')
}

/** Runs every traversal that a gateway applies to a schema. None may throw or loop, whatever the keywords hold. */
function traverse(input: Uint8Array): unknown {
  const schema = schemaIn(input)
  const operation = { type: 'a', kind: 'stream', input: schema, output: schema } as const
  return [
    allSchemas(schema).map((each) => dereferenced(each, schema)),
    describesObject(schema),
    inputOf(operation),
    outputOf(operation),
    new SchemaComponents({}).add(schema, 'a')
  ]
}

const SEEDS = [
  { $ref: '#/$defs/a~1b', $defs: { 'a/b': { type: 'object', properties: { next: { $ref: '#' } } } } },
  { $id: 'urn:a', anyOf: [{ $ref: 'urn:a' }, { $ref: '#b' }], definitions: { b: { $anchor: 'b', type: 'object' } } },
  { oneOf: [{ type: 'object', properties: { a: true }, required: ['a'] }, { type: 'object' }] },
  { items: [{ $ref: '#/%' }, { prefixItems: [{}], items: false }], additionalItems: { $ref: '#/items/1' } },
  { $ref: '#', properties: null, allOf: 1, required: {} },
  // These objects cannot be converted to text.
  { anyOf: [{ type: 'object', properties: { a: { $ref: { toString: 1 } } } }] },
  { $ref: '#a', not: { $anchor: { toString: 1 } } }
]

export const schemas: readonly Target[] = [
  target({ name: 'JSON Schema', read: traverse, inputs: SEEDS.map((seed) => Buffer.from(JSON.stringify(seed))) })
]
