import { MeshError } from '../../errors.ts'
import { isBytes, Kind, MAX_WIRE_DEPTH, TAG_LIKE, type TAG_NAMES } from './kinds.ts'
import { isTypedArray, readTypedArray, TYPED_ARRAY_KEY, tagTypedArray } from './typed-arrays.ts'

/**
 * Tagged forms represent values that a format does not support natively. Each is an object with a single key:
 *
 *     {"$bytes": base64}  {"$bigint": "-0xff"}  {"$date": ISO 8601}  {"$map": [[key, value], …]}  {"$set": [value, …]}
 *     {"$undefined": true}  {"$number": "NaN" | "Infinity" | "-Infinity" | "-0"}  {"$object": [[key, value], …]}
 *
 * User data of the same shape is escaped with another `$`, so `{"$set": 1}` is sent as `{"$$set": 1}`. Other keys, such
 * as `$ref`, are left alone.
 */

type Tag = (typeof TAG_NAMES)[number]

/** Returns a copy of `value` with the given `kinds` in tagged form. `value` must have passed `survey`. */
export function lift(value: unknown, kinds: number): unknown {
  switch (typeof value) {
    case 'number': {
      const odd = Object.is(value, -0) ? kinds & Kind.minusZero : Number.isFinite(value) ? 0 : kinds & Kind.notFinite
      return odd ? { $number: Object.is(value, -0) ? '-0' : String(value) } : value
    }
    case 'bigint':
      return kinds & Kind.bigint ? { $bigint: hex(value) } : value
    case 'undefined':
      return kinds & Kind.undefined ? { $undefined: true } : value
    case 'object':
      return value === null ? null : liftObject(value, kinds)
    default:
      return value
  }
}

function liftObject(value: object, kinds: number): unknown {
  if (Array.isArray(value)) return value.map((item) => lift(item, kinds))
  if (isBytes(value)) return kinds & Kind.bytes ? { $bytes: base64(value) } : value
  if (value instanceof Date) return kinds & Kind.date ? { $date: value.toISOString() } : value
  if (value instanceof Map) return { $map: Array.from(value, ([key, item]) => [lift(key, kinds), lift(item, kinds)]) }
  if (value instanceof Set) return { $set: Array.from(value, (item) => lift(item, kinds)) }
  return liftMembers(isTypedArray(value) ? tagTypedArray(value) : (value as Record<string, unknown>), kinds)
}

function liftMembers(value: Record<string, unknown>, kinds: number): unknown {
  const keys = Object.keys(value)
  if (kinds & Kind.protoKey && keys.includes('__proto__')) {
    return { $object: keys.map((key) => [key, lift(value[key], kinds)]) }
  }
  if (keys.length === 1 && TAG_LIKE.test(keys[0]!)) return { [`$${keys[0]}`]: lift(value[keys[0]!], kinds) }
  const copy: Record<string, unknown> = {}
  for (const key of keys) {
    const member = lift(value[key], kinds)
    if (key === '__proto__') Object.defineProperty(copy, key, { value: member, ...OWN })
    else copy[key] = member
  }
  return copy
}

const OWN = { enumerable: true, configurable: true, writable: true } as const

/**
 * Decodes tagged forms in place, so `value` must come straight from a decoder. Throws `ERR_MALFORMED` for an invalid
 * tagged form or nesting beyond `MAX_WIRE_DEPTH`.
 */
export function lower(value: unknown, depth = 0): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (depth > MAX_WIRE_DEPTH) throw malformed(`more than ${MAX_WIRE_DEPTH} levels`)
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) value[i] = lower(value[i], depth + 1)
    return value
  }
  if (isBytes(value) || value instanceof Date) return value
  return lowerMembers(value as Record<string, unknown>, depth)
}

function lowerMembers(value: Record<string, unknown>, depth: number): unknown {
  const keys = Object.keys(value)
  for (const key of keys) {
    const before = value[key]
    const after = lower(before, depth + 1)
    // Safe for `__proto__` too, because JSON.parse creates it as an own property.
    if (after !== before) value[key] = after
  }
  const only = keys[0]
  if (keys.length !== 1 || only!.charCodeAt(0) !== 0x24) return value
  return only === TYPED_ARRAY_KEY ? (readTypedArray(value[only]) ?? value) : lowerTagged(only!, value[only!])
}

/** Decodes the object `{ [key]: body }`, whose key starts with `$` and whose body is decoded. Throws `ERR_MALFORMED`. */
export function lowerTagged(key: string, body: unknown): unknown {
  if (!TAG_LIKE.test(key)) return { [key]: body }
  return key.charCodeAt(1) === 0x24 ? { [key.slice(1)]: body } : READERS[key.slice(1) as Tag](body)
}

const NUMBERS: Record<string, number> = { NaN: NaN, Infinity: Infinity, '-Infinity': -Infinity, '-0': -0 }

const READERS: Record<Tag, (body: unknown) => unknown> = {
  undefined: (body) => (body === true ? undefined : fail('undefined')),
  bigint: (body) => (typeof body === 'string' && /^-?0x[0-9a-f]+$/.test(body) ? fromHex(body) : fail('bigint')),
  date(body) {
    const date = new Date(typeof body === 'string' ? body : NaN)
    return !Number.isNaN(date.getTime()) && date.toISOString() === body ? date : fail('date')
  },
  bytes: (body) => (typeof body === 'string' ? fromBase64(body) : undefined) ?? fail('bytes'),
  map: (body) => new Map(pairs('map', body)),
  set: (body) => (Array.isArray(body) ? new Set(body) : fail('set')),
  number: (body) => (typeof body === 'string' && Object.hasOwn(NUMBERS, body) ? NUMBERS[body] : fail('number')),
  object(body) {
    const entries = pairs('object', body)
    return entries.every(([key]) => typeof key === 'string') ? Object.fromEntries(entries) : fail('object')
  }
}

function pairs(tag: Tag, body: unknown): [unknown, unknown][] {
  if (Array.isArray(body) && body.every((pair) => Array.isArray(pair) && pair.length === 2)) return body
  return fail(tag)
}

function fail(tag: Tag): never {
  throw malformed(`an invalid $${tag} value`)
}

/** Throws `ERR_MALFORMED` if the value nests deeper than `MAX_WIRE_DEPTH`. */
export function checkDepth(value: unknown, depth = 0): void {
  if (typeof value !== 'object' || value === null) return
  if (depth > MAX_WIRE_DEPTH) throw malformed(`more than ${MAX_WIRE_DEPTH} levels`)
  for (const part of Array.isArray(value) ? value : Object.values(value)) checkDepth(part, depth + 1)
}

function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `the data has ${what}`)
}

/** Bigints use hexadecimal because parsing decimal takes superlinear time, which a hostile peer could exploit. */
function hex(value: bigint): string {
  return value < 0n ? `-0x${(-value).toString(16)}` : `0x${value.toString(16)}`
}

function fromHex(text: string): bigint {
  return text[0] === '-' ? -BigInt(text.slice(1)) : BigInt(text)
}

/** RFC 4648 §4, padded. */
export function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64')
}

/** Returns undefined unless the text is canonical, padded base64. */
export function fromBase64(text: string): Uint8Array | undefined {
  const bytes = Buffer.from(text, 'base64')
  return bytes.toString('base64') === text ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length) : undefined
}
