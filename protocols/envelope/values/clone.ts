/** Deep-copies message data for delivery within one node. */

import { copyFrom } from '../bytes/copy.ts'
import { isBytes, Kind, survey } from './kinds.ts'
import { plainForm } from './plain-form.ts'
import { copyTypedArray, isTypedArray } from './typed-arrays.ts'

/** Kinds that cannot be serialised. Local sends reject them too, so that they behave like remote sends. */
const REFUSED = Kind.refused | Kind.loneSurrogate

/**
 * Deep-copies message data, with the same result as a round trip over the wire. Three times as fast as the more general
 * `structuredClone`. Throws `ERR_UNREPRESENTABLE` with `details.path`.
 */
export function cloneData(value: unknown): unknown {
  if (survey(value) & REFUSED) return cloneData(plainForm(value, REFUSED, 'a message'))
  return copy(value)
}

function copy(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(copy)
  if (Object.getPrototypeOf(value) === Object.prototype) return copyMembers(value as Record<string, unknown>)
  // Small arrays come from a slab, like those received from the network.
  if (isBytes(value)) return copyFrom(value, 0)
  if (value instanceof Date) return new Date(value.getTime())
  if (value instanceof Map) return new Map(Array.from(value, ([key, item]) => [copy(key), copy(item)]))
  if (value instanceof Set) return new Set(Array.from(value, copy))
  if (isTypedArray(value)) return copyTypedArray(value)
  return copyMembers(value as Record<string, unknown>)
}

function copyMembers(value: Record<string, unknown>): Record<string, unknown> {
  const result: Record<string, unknown> = {}
  for (const key of Object.keys(value)) {
    if (key === '__proto__') Object.defineProperty(result, key, { value: copy(value[key]), ...OWN })
    else result[key] = copy(value[key])
  }
  return result
}

const OWN = { enumerable: true, configurable: true, writable: true } as const
