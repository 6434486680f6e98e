/** Fields that the codecs of paged groups share. */

import type { ByteReader } from '../envelope/bytes.ts'
import { unpackControl } from '../envelope/messagepack.ts'
import { isDetailsJson } from '../error-details.ts'
import { MeshError, type RemoteErrorShape } from '../errors.ts'
import { MAX_ERROR_CHARS, MAX_TEXT_BYTES } from './constants.ts'
import type { Check } from './messages.ts'

export const EMPTY: Uint8Array = new Uint8Array(0)

/** Bytes of an encoded map of a call, an error or setbacks. */
const MAX_MAP_BYTES = 131_072

export function malformed(expected: string): MeshError {
  return new MeshError('ERR_MALFORMED', `control plane: ${expected} expected`)
}

/** Reads a length-prefixed MessagePack map. An empty field gives undefined. */
export function readMap(input: ByteReader): Record<string, unknown> | undefined {
  const length = input.number(MAX_MAP_BYTES)
  if (length === 0) return undefined
  const map = unpackControl(input.raw(length))
  if (typeof map !== 'object' || map === null || Object.getPrototypeOf(map) !== Object.prototype)
    throw malformed('a map')
  return map as Record<string, unknown>
}

/** Cuts an error's texts to their limit. */
export function boundedError({
  name,
  code,
  message,
  retryable,
  thrown,
  detailsJson
}: RemoteErrorShape): RemoteErrorShape {
  const cut = (text: string): string => text.slice(0, MAX_ERROR_CHARS).toWellFormed()
  return {
    name: cut(name),
    code: cut(code),
    message: cut(message),
    retryable: retryable === true,
    thrown: thrown === true,
    ...(isDetailsJson(detailsJson) && { detailsJson })
  }
}

/** Validates a decoded error. Throws `ERR_MALFORMED`. */
export function errorOf(value: unknown): RemoteErrorShape {
  const shape = value as RemoteErrorShape | null | undefined
  if (![shape?.name, shape?.code, shape?.message].every((text) => typeof text === 'string')) throw malformed('an error')
  return boundedError(shape!)
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

export const isText: Check = (value) => typeof value === 'string' && Buffer.byteLength(value) <= MAX_TEXT_BYTES
export const isFlag: Check = (value) => typeof value === 'boolean'
export const optional =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value)
export const counts =
  (min: number, max: number): Check =>
  (value) =>
    Array.isArray(value) && value.length >= min && value.length <= max && value.every(isCount)
