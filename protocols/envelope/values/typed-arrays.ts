/**
 * Typed arrays travel in every format as `{ $typedArray: [type name, little-endian bytes] }`. That is ordinary data to
 * a runtime without typed arrays, which can still store and forward it without loss.
 */

import { endianness } from 'node:os'
import { isArrayBuffer, isDataView } from 'node:util/types'

export const TYPED_ARRAY_KEY = '$typedArray'

/** Includes `DataView` and `ArrayBuffer`. Excludes `Uint8Array`, which every format carries as bytes. */
type TypedArray = ArrayBufferView | ArrayBuffer

interface ViewType {
  new (buffer: ArrayBuffer): ArrayBufferView
  readonly BYTES_PER_ELEMENT?: number
}

/** `Float16Array` is missing because Node.js 22 could not decode it. */
const VIEWS = new Map<unknown, ViewType>(
  Object.entries({
    Int8Array,
    Uint8ClampedArray,
    Int16Array,
    Uint16Array,
    Int32Array,
    Uint32Array,
    Float32Array,
    Float64Array,
    BigInt64Array,
    BigUint64Array,
    DataView
  })
)
const BIG_ENDIAN = endianness() === 'BE'

/** Accepts values of any realm. Rejects subclasses, and a detached buffer, which would pass for an empty one. */
export function isTypedArray(value: object): value is TypedArray {
  // The property test spares plain objects a call into native code.
  if (!ArrayBuffer.isView(value)) return 'detached' in value && isArrayBuffer(value) && !value.detached
  return (
    VIEWS.has(nameOf(value)) && value.constructor?.name === nameOf(value) && !(value.buffer as ArrayBuffer).detached
  )
}

/** Returns the wire form. It may share memory with `value`. */
export function tagTypedArray(value: TypedArray): { [TYPED_ARRAY_KEY]: [string, Uint8Array] } {
  const name = nameOf(value)
  const bytes = ArrayBuffer.isView(value)
    ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
    : new Uint8Array(value)
  return { [TYPED_ARRAY_KEY]: [name, BIG_ENDIAN ? reverseElements(bytes.slice(), widthOf(name)) : bytes] }
}

/** Builds a typed array with its own buffer from the tag's value. Returns undefined if the value has another shape. */
export function readTypedArray(body: unknown): TypedArray | undefined {
  if (!Array.isArray(body) || body.length !== 2) return undefined
  const [name, bytes] = body
  const View = VIEWS.get(name)
  if (View === undefined && name !== 'ArrayBuffer') return undefined
  if (!(bytes instanceof Uint8Array) || bytes.length % widthOf(name) !== 0) return undefined
  const copy = new Uint8Array(bytes)
  if (BIG_ENDIAN) reverseElements(copy, widthOf(name))
  return View === undefined ? copy.buffer : new View(copy.buffer)
}

export function copyTypedArray(value: TypedArray): TypedArray {
  return readTypedArray(tagTypedArray(value)[TYPED_ARRAY_KEY])!
}

/** The elements as a list. A `DataView` or `ArrayBuffer` gives its bytes. */
export function elementsOf(value: TypedArray): (number | bigint)[] {
  const untyped = isArrayBuffer(value) || isDataView(value)
  return Array.from(untyped ? tagTypedArray(value)[TYPED_ARRAY_KEY][1] : (value as Float64Array))
}

function nameOf(value: TypedArray): string {
  return (value as Float64Array)[Symbol.toStringTag]
}

function widthOf(name: string): number {
  return VIEWS.get(name)?.BYTES_PER_ELEMENT ?? 1
}

function reverseElements(bytes: Uint8Array, width: number): Uint8Array {
  for (let at = 0; at < bytes.length; at += width) bytes.subarray(at, at + width).reverse()
  return bytes
}
