/** Encodes and decodes discovery queries and answers. Decoders throw `ERR_MALFORMED`. */

import * as v from 'valibot'
import { checkControl } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { MAX_ANSWER_BYTES, MAX_DEPTH, MAX_DURATION_MS, MAX_FRAME_BYTES, MAX_PATTERNS } from './constants.ts'
import type { AgentDescription, Query } from './messages.ts'

const text = v.exactOptional(v.string())
const document = v.exactOptional(
  v.custom<Record<string, unknown>>(
    (value) => typeof value === 'object' && value !== null && !Array.isArray(value) && isShallow(value, MAX_DEPTH)
  )
)

const QUERY = v.object({
  caller: text,
  external: v.exactOptional(v.boolean()),
  names: v.exactOptional(v.pipe(v.array(v.string()), v.maxLength(MAX_PATTERNS))),
  tag: text,
  type: text,
  digests: v.exactOptional(v.array(v.string())),
  hosting: v.exactOptional(v.boolean())
})

const DESCRIPTION = v.object({
  name: v.pipe(v.string(), v.regex(/^[^\p{Cc}\p{Cs}]{1,255}$/u)),
  description: text,
  instructions: text,
  tags: v.array(v.string()),
  operations: v.array(
    v.object({
      type: v.string(),
      kind: v.picklist(['request', 'stream', 'message']),
      description: text,
      input: document,
      output: document,
      metadata: document,
      idempotent: v.exactOptional(v.boolean()),
      maxDuration: v.exactOptional(v.pipe(v.number(), v.minValue(0), v.maxValue(MAX_DURATION_MS))),
      digest: text,
      validated: v.exactOptional(v.boolean())
    })
  ),
  instances: v.pipe(v.number(), v.safeInteger(), v.minValue(1))
})

export function encodeQuery(query: Query): Uint8Array {
  return Buffer.from(JSON.stringify(query))
}

export function decodeQuery(body: Uint8Array): Query {
  return parse(QUERY, textOf(body, MAX_FRAME_BYTES))
}

/** An answer is the concatenation of its encoded descriptions. */
export function encodeDescription(description: AgentDescription): Uint8Array {
  return Buffer.from(`${JSON.stringify(description)}\n`)
}

export function decodeAnswer(bytes: Uint8Array, decode = decodeDescription): AgentDescription[] {
  return Array.from(textOf(bytes, MAX_ANSWER_BYTES).matchAll(/[^\n]+/g), ([line]) => decode(line))
}

/** Decodes one line of an answer. */
export function decodeDescription(line: string): AgentDescription {
  return parse(DESCRIPTION, line)
}

function textOf(bytes: Uint8Array, limit: number): string {
  if (bytes.length > limit) throw new MeshError('ERR_MALFORMED', `A discovery message exceeds ${limit} bytes.`)
  checkControl(bytes, 'json')
  return new TextDecoder().decode(bytes)
}

function parse<T>(schema: v.GenericSchema<unknown, T>, json: string): T {
  try {
    return v.parse(schema, JSON.parse(json), { abortEarly: true })
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'A discovery message has an invalid field or is nested too deeply.', { cause })
  }
}

function isShallow(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return true
  return depth > 0 && Object.values(value).every((child) => isShallow(child, depth - 1))
}
