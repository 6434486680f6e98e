/**
 * Deep equality for compare-and-set. It ignores the order of properties and entries, compares byte arrays by content,
 * and treats numbers like `Object.is`. Object keys and set items are matched by linear search, which is fast if both
 * sides have the same order.
 */
export function equal(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false
  if (isBinary(a) || isBinary(b)) return isBinary(a) && isBinary(b) && equalBinary(a, b)
  if (Array.isArray(a) || Array.isArray(b)) {
    return Array.isArray(a) && Array.isArray(b) && a.length === b.length && a.every((item, i) => equal(item, b[i]))
  }
  if (a instanceof Map || b instanceof Map) return a instanceof Map && b instanceof Map && equalEntries(a, b)
  if (a instanceof Set || b instanceof Set)
    return a instanceof Set && b instanceof Set && equalEntries(keysOf(a), keysOf(b))
  if (isDate(a) || isDate(b)) return isDate(a) && isDate(b) && a.getTime() === b.getTime()
  return equalMembers(a as Record<string, unknown>, b as Record<string, unknown>)
}

interface Moment {
  getTime(): number
}

/** Avoids the global `Date`, which core code may not use. */
function isDate(value: object): value is Moment {
  return Object.prototype.toString.call(value) === '[object Date]'
}

type Binary = ArrayBufferView | ArrayBuffer

function isBinary(value: object): value is Binary {
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer
}

function equalBinary(a: Binary, b: Binary): boolean {
  return Reflect.get(a, Symbol.toStringTag) === Reflect.get(b, Symbol.toStringTag) && equalBytes(bytesOf(a), bytesOf(b))
}

function bytesOf(value: Binary): Uint8Array {
  return ArrayBuffer.isView(value)
    ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
    : new Uint8Array(value)
}

function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false
  return true
}

function equalMembers(a: Record<string, unknown>, b: Record<string, unknown>): boolean {
  const keys = Object.keys(a)
  if (keys.length !== Object.keys(b).length) return false
  return keys.every((key) => Object.hasOwn(b, key) && equal(a[key], b[key]))
}

function equalEntries(a: ReadonlyMap<unknown, unknown>, b: ReadonlyMap<unknown, unknown>): boolean {
  if (a.size !== b.size) return false
  const rest = [...b].filter(([key]) => hasParts(key))
  for (const [key, value] of a) {
    if (!hasParts(key)) {
      if (!b.has(key) || !equal(value, b.get(key))) return false
      continue
    }
    const at = rest.findIndex(([other, its]) => equal(key, other) && equal(value, its))
    if (at < 0) return false
    rest.splice(at, 1)
  }
  return true
}

function keysOf(items: ReadonlySet<unknown>): Map<unknown, true> {
  return new Map(items.values().map((item) => [item, true]))
}

function hasParts(value: unknown): boolean {
  return typeof value === 'object' && value !== null
}
