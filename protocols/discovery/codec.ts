/** Encodes and decodes discovery queries and answers. Decoders throw `ERR_MALFORMED`. */

import * as f from '../envelope/control/fields.ts'
import { checkControl } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { MAX_ANSWER_BYTES, MAX_DEPTH, MAX_DURATION_MS, MAX_FRAME_BYTES } from './constants.ts'
import { type AgentDescription, QUERY, type Query } from './messages.ts'

const text = f.optional(f.string)
const document = f.optional(f.satisfying(`an object of at most ${MAX_DEPTH} levels`, isDocument))

const OPERATION = f.map({
  type: f.string,
  kind: f.oneOf(['request', 'stream', 'message']),
  description: text,
  input: document,
  output: document,
  metadata: document,
  idempotent: f.optional(f.flag),
  maxDuration: f.optional(f.number(0, MAX_DURATION_MS)),
  maxRetries: f.optional(f.count),
  retryDelay: f.optional(f.number(0, MAX_DURATION_MS)),
  retryFor: f.optional(f.number(0, MAX_DURATION_MS)),
  digest: text,
  validated: f.optional(f.flag)
})

const DESCRIPTION = f.map({
  name: f.matching(/^[^\p{Cc}\p{Cs}]{1,255}$/u),
  description: text,
  instructions: text,
  tags: f.list(f.string),
  operations: f.list(OPERATION),
  instances: f.integer(1)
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
  return parse(DESCRIPTION, line) as AgentDescription
}

function textOf(bytes: Uint8Array, limit: number): string {
  if (bytes.length > limit) throw new MeshError('ERR_MALFORMED', `A discovery message exceeds ${limit} bytes.`)
  checkControl(bytes, 'json')
  return new TextDecoder().decode(bytes)
}

function parse<T>(field: f.Field<T>, json: string): T {
  try {
    return f.parse(field, JSON.parse(json), 'discovery message')
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'A discovery message has an invalid field or is nested too deeply.', { cause })
  }
}

function isDocument(value: unknown): boolean {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && isShallow(value, MAX_DEPTH)
}

function isShallow(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return true
  return depth > 0 && Object.values(value).every((child) => isShallow(child, depth - 1))
}
