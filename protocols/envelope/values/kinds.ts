import { MeshError } from '../../errors.ts'
import { isTypedArray } from './typed-arrays.ts'

/**
 * Defines which values are valid message data and detects the special kinds in a value. Encoders check here first, so
 * that no format silently alters a value.
 *
 * As in JSON, only own enumerable string-keyed properties count. Prototypes, symbols and named properties of arrays are
 * ignored. Getters are evaluated, and an object that is referenced twice is sent twice.
 */

/** Bit flags returned by `survey`. Values without a flag are supported directly by every format. */
export const Kind = {
  undefined: 1,
  bigint: 2,
  date: 4,
  bytes: 8,
  map: 16,
  set: 32,
  notFinite: 64,
  minusZero: 128,
  /** A key that looks like a tag or an escaped tag; see tags.ts. */
  tagLike: 256,
  /** An object with an own `__proto__`, which a MessagePack reader rejects. */
  protoKey: 512,
  /** A string that is not well-formed UTF-16 and so cannot be encoded as UTF-8. */
  loneSurrogate: 1024,
  refused: 2048,
  typedArray: 4096
} as const

/** Maximum nesting depth of data, estimated at ten times the usual depth. It also stops cycles. */
export const MAX_DEPTH = 128
/** Maximum depth that decoders accept. A tagged Map or object takes three levels on the wire. */
export const MAX_WIRE_DEPTH = 3 * MAX_DEPTH + 2

/** The names of the tagged forms in `tags.ts`. */
export const TAG_NAMES = ['undefined', 'bigint', 'date', 'bytes', 'map', 'set', 'number', 'object'] as const
export const TAG_LIKE = new RegExp(`^\\$+(${TAG_NAMES.join('|')})$`)

/** Returns the kinds found in `value`. If `Kind.refused` is set, `refuse` reports the cause. Never throws. */
export function survey(value: unknown): number {
  try {
    return classify(value, 0)
  } catch {
    // A getter or proxy threw, or an object has the prototype of a Date without being one.
    return Kind.refused
  }
}

function classify(value: unknown, depth: number): number {
  switch (typeof value) {
    case 'string':
      return value.isWellFormed() ? 0 : Kind.loneSurrogate
    case 'number':
      if (value === 0) return 1 / value < 0 ? Kind.minusZero : 0
      return value - value === 0 ? 0 : Kind.notFinite
    case 'boolean':
      return 0
    case 'object':
      return value === null ? 0 : classifyObject(value, depth)
    case 'undefined':
      return Kind.undefined
    case 'bigint':
      return Kind.bigint
    default:
      return Kind.refused
  }
}

function classifyObject(value: object, depth: number): number {
  if (depth >= MAX_DEPTH) return Kind.refused
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null)
    return classifyMembers(value as Record<string, unknown>, depth)
  if (prototype === Array.prototype && Array.isArray(value)) return classifyItems(value, depth)
  if (isBytes(value)) return Kind.bytes
  if (prototype === Date.prototype) return Number.isNaN((value as Date).getTime()) ? Kind.refused : Kind.date
  if (prototype === Map.prototype) return Kind.map | classifyAll(flatten(value as Map<unknown, unknown>), depth)
  if (prototype === Set.prototype) return Kind.set | classifyAll(value as Set<unknown>, depth)
  // The wire form of a typed array takes two more levels.
  return isTypedArray(value) && depth + 2 < MAX_DEPTH ? Kind.typedArray : Kind.refused
}

function classifyMembers(value: Record<string, unknown>, depth: number): number {
  let kinds = 0
  // Three times as fast as Object.keys. It also visits inherited enumerable properties, which is harmless.
  for (const key in value) {
    const first = key.charCodeAt(0)
    if (first === 0x24 && TAG_LIKE.test(key)) kinds |= Kind.tagLike
    else if (first === 0x5f && key === '__proto__') kinds |= Kind.protoKey
    if (!key.isWellFormed()) kinds |= Kind.loneSurrogate
    kinds |= classify(value[key], depth + 1)
    if (kinds & Kind.refused) return kinds
  }
  return kinds
}

function classifyItems(value: readonly unknown[], depth: number): number {
  let kinds = 0
  for (let i = 0; i < value.length; i++) {
    const item = value[i]
    if (item === undefined && !(i in value)) return Kind.refused
    kinds |= classify(item, depth + 1)
    if (kinds & Kind.refused) return kinds
  }
  return kinds
}

function classifyAll(values: Iterable<unknown>, depth: number): number {
  let kinds = 0
  for (const value of values) {
    kinds |= classify(value, depth + 1)
    if (kinds & Kind.refused) return kinds
  }
  return kinds
}

function* flatten(map: Map<unknown, unknown>): Iterable<unknown> {
  for (const [key, value] of map) {
    yield key
    yield value
  }
}

/** Accepts Uint8Array and Buffer, which arrives as a Uint8Array. Rejects a freed one, which would pass for empty. */
export function isBytes(value: object): value is Uint8Array {
  const prototype = Object.getPrototypeOf(value)
  if (prototype !== Uint8Array.prototype && prototype !== Buffer.prototype) return false
  return ArrayBuffer.isView(value) && (value.byteLength > 0 || !(value.buffer as ArrayBuffer).detached)
}

/**
 * Throws `ERR_UNREPRESENTABLE` for the first part of `value` with one of the given `kinds`. `details.path` is a
 * JSONPath below `root`. Map entries appear as `[n].key` and `[n].value`, and Set entries as `[n]`.
 */
export function refuse(value: unknown, kinds: number, format: string, root = '$'): never {
  const { path, reason } = locate(value, kinds | Kind.refused, root)
  throw new MeshError('ERR_UNREPRESENTABLE', `${format} cannot carry ${reason} at ${path}`, {
    details: { path, format }
  })
}

interface Fault {
  path: string
  reason: string
}

function locate(value: unknown, kinds: number, root: string): Fault {
  return find(value, kinds, root, []) ?? { path: root, reason: 'a value that changes while it is read' }
}

function find(value: unknown, kinds: number, path: string, above: readonly unknown[]): Fault | undefined {
  if (above.includes(value) && typeof value === 'object' && value !== null) return { path, reason: 'a cycle' }
  if (above.length >= MAX_DEPTH && typeof value === 'object' && value !== null) {
    return { path, reason: `more than ${MAX_DEPTH} levels` }
  }
  try {
    for (const [step, part] of partsOf(value)) {
      const fault = find(part, kinds, path + step, [...above, value])
      if (fault !== undefined) return fault
    }
    return survey(value) & kinds ? { path, reason: describeRefused(value) } : undefined
  } catch {
    return { path, reason: 'a value that throws when it is read' }
  }
}

function* partsOf(value: unknown): Iterable<[step: string, part: unknown]> {
  if (typeof value !== 'object' || value === null || isBytes(value)) return
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Array.prototype) {
    // Stop at the first hole, which is reported for the array itself. A sparse array can have billions.
    for (let i = 0; i < (value as unknown[]).length && i in value; i++) yield [`[${i}]`, (value as unknown[])[i]]
  } else if (prototype === Map.prototype) {
    let i = 0
    for (const [key, item] of value as Map<unknown, unknown>) {
      yield [`[${i}].key`, key]
      yield [`[${i++}].value`, item]
    }
  } else if (prototype === Set.prototype) {
    let i = 0
    for (const item of value as Set<unknown>) yield [`[${i++}]`, item]
  } else if (prototype === Object.prototype || prototype === null) {
    for (const key of Object.keys(value)) yield [stepTo(key), (value as Record<string, unknown>)[key]]
  }
}

/** The JSONPath segment for a property. */
export function stepTo(key: string): string {
  return /^[A-Za-z_][A-Za-z0-9_]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`
}

/** Names a value that cannot be encoded, for an error message. */
export function describeRefused(value: unknown): string {
  if (typeof value === 'string') return 'text with a lone surrogate'
  if (typeof value !== 'object' || value === null) return `a ${typeof value}`
  if (Array.isArray(value) && Object.getPrototypeOf(value) === Array.prototype) return 'an array with holes'
  if (Object.prototype.toString.call(value) === '[object Date]') return 'an invalid Date'
  if (ArrayBuffer.isView(value) && (value.buffer as ArrayBuffer).detached)
    return 'an array that was freed or transferred (use slice() to keep borrowed bytes)'
  const name = (value as { constructor?: { name?: unknown } }).constructor?.name
  if ([Object.prototype, null].includes(Object.getPrototypeOf(value))) return 'a key with a lone surrogate'
  if (Symbol.asyncIterator in value) return 'a stream, which can only be the whole data of a request or a reply,'
  return `an instance of ${typeof name === 'string' && name !== '' ? name : 'a class'}`
}
