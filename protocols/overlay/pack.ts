/** The plain subset of MessagePack that membership frames use, so that any MessagePack library can read them. */

import { pack as packAny, unpackControl } from '../envelope/messagepack/messagepack.ts'
import { MeshError } from '../errors.ts'
import { MAX_DEPTH } from './constants.ts'

/** Writes undefined as nil, and returns bytes with a buffer of their own. Throws `ERR_UNREPRESENTABLE`. */
export function pack(value: unknown): Uint8Array {
  return new Uint8Array(packAny(toPlain(value)))
}

/** The result shares no memory with `bytes`. Throws `ERR_MALFORMED`. */
export function unpack(bytes: Uint8Array): unknown {
  return fromPlain(unpackControl(bytes), 0)
}

export const OVERLAY_FORMAT = { pack, unpack }

function toPlain(value: unknown): unknown {
  if (typeof value === 'string') return value.toWellFormed()
  if (value === undefined || value === null) return null
  // -0 would need a tagged form.
  if (value === 0) return 0
  if (typeof value !== 'object' || value instanceof Uint8Array || value instanceof Date) return value
  if (Array.isArray(value)) return value.map(toPlain)
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, toPlain(member)]))
}

/** Checks a decoded value in place. Other languages write large numbers as 64-bit integers, which become numbers. */
function fromPlain(value: unknown, depth: number): unknown {
  if (depth > MAX_DEPTH) throw malformed(`more than ${MAX_DEPTH} levels`)
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : checkBigint(value)
  if (value === undefined) throw malformed('an unsupported extension')
  if (typeof value !== 'object' || value === null || value instanceof Date) return value
  if (value instanceof Uint8Array) return new Uint8Array(value)
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) value[i] = fromPlain(value[i], depth + 1)
    return value
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) throw malformed('a tagged form')
  const members = value as Record<string, unknown>
  for (const key of Object.keys(members)) members[key] = fromPlain(members[key], depth + 1)
  return members
}

function checkBigint(value: bigint): bigint {
  if (value < -(2n ** 63n) || value >= 2n ** 64n) throw malformed('an integer of more than 64 bits')
  return value
}

function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `The overlay frame has ${what}.`)
}
