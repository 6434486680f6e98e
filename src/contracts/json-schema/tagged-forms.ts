/** The JSON Schemas of the values that JSON can hold only in a tagged form, such as `{ "$date": "…" }`. */

import type { JsonSchema } from '../types.ts'
import { dereferenced, isSchema } from './traverse.ts'

/**
 * The annotation of a schema that also accepts `undefined`. An exported schema keeps it only at the root of an input,
 * where it means that the data may be left out.
 */
export const OPTIONAL = 'x-optional'

/**
 * The annotation at the root of a reply's schema that lacks the type `object` only because it also admits other values,
 * such as `null` for an optional object. A gateway sends such an object without a wrapper.
 */
export const BARE_OBJECT = 'x-bare-object'

/** The annotation at the root of an enforced input whose validator may take `Infinity` for a number, or a list for an object. */
export const LOOSE_TYPES = 'x-loose-types'

const BASE64 = { type: 'string', contentEncoding: 'base64' }
const DATE_TIME = { type: 'string', format: 'date-time' }
const PAIRS = { type: 'array', items: { type: 'array', minItems: 2, maxItems: 2 } }
const NOT_FINITE = { type: 'string', enum: ['NaN', 'Infinity', '-Infinity'] }

/** For each tag, the schema of its value, and the schema of what the HTTP gateway's plain JSON has in its place. */
const FORMS = {
  $date: [DATE_TIME, DATE_TIME],
  $bigint: [{ type: 'string', pattern: '^-?0x[0-9a-f]+$' }, { type: 'integer' }],
  $bytes: [BASE64, BASE64],
  $map: [PAIRS, PAIRS],
  $set: [{ type: 'array' }, { type: 'array' }],
  $typedArray: [
    { type: 'array', minItems: 2, maxItems: 2, description: 'The name of the type, and its bytes as { "$bytes": … }' },
    { type: 'array', items: { type: 'number' } }
  ],
  $number: [NOT_FINITE, NOT_FINITE],
  $undefined: [{ const: true }, { type: 'null' }]
} as const

export type Tag = keyof typeof FORMS

export function taggedForm(tag: Tag): JsonSchema {
  return { type: 'object', properties: { [tag]: FORMS[tag][0] }, required: [tag], additionalProperties: false }
}

/** The tag of a class's instances, if a message can carry them. */
export function tagOfClass(type: unknown): Tag | undefined {
  if (type === Date) return '$date'
  if (type === Map) return '$map'
  if (type === Set) return '$set'
  if (type === Uint8Array || type === Buffer) return '$bytes'
  const isView = typeof type === 'function' && 'BYTES_PER_ELEMENT' in type
  return isView || type === ArrayBuffer || type === DataView ? '$typedArray' : undefined
}

/** The tag that a schema describes, if it is a tagged form. */
export function tagOf({ properties, additionalProperties }: JsonSchema): Tag | undefined {
  if (additionalProperties !== false || !isSchema(properties)) return undefined
  const [key = '', ...others] = Object.keys(properties)
  return others.length === 0 && Object.hasOwn(FORMS, key) ? (key as Tag) : undefined
}

/** Whether a schema, or the named schema that it refers to, has the type `object` and is not a tagged form. */
export function describesObject(schema: JsonSchema | undefined): boolean {
  const target = dereferenced(schema ?? {})
  return target.type === 'object' && tagOf(target) === undefined
}

/** Replaces a tagged form with the schema of the same value in plain JSON. */
export function toPlainForm(schema: JsonSchema): JsonSchema {
  const tag = tagOf(schema)
  if (tag === undefined) return schema
  const { title, description } = schema
  return { title, description, ...FORMS[tag][1] }
}
