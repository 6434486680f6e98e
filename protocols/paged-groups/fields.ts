/** Fields that the codecs of paged groups share. */

import type { ByteReader } from '../envelope/bytes/bytes.ts'
import * as f from '../envelope/control/fields.ts'
import { unpackControl } from '../envelope/messagepack/messagepack.ts'
import { isDetailsJson } from '../error-details.ts'
import type { MeshError, RemoteErrorShape } from '../errors.ts'
import { MAX_ERROR_CHARS } from './constants.ts'

export const EMPTY: Uint8Array = new Uint8Array(0)

/** Bytes of an encoded map of a call, an error or setbacks. */
const MAX_MAP_BYTES = 131_072

const CHILD = f.lenient(f.map({ agent: f.string, id: f.string }))

export function malformed(expected: string): MeshError {
  return f.malformed('control plane message', expected)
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
  detailsJson,
  child
}: RemoteErrorShape): RemoteErrorShape {
  const cut = (text: string): string => text.slice(0, MAX_ERROR_CHARS).toWellFormed()
  return {
    name: cut(name),
    code: cut(code),
    message: cut(message),
    retryable: retryable === true,
    thrown: thrown === true,
    ...(isDetailsJson(detailsJson) && { detailsJson }),
    ...(CHILD.decode(child) && { child: { agent: cut(child!.agent), id: cut(child!.id) } })
  }
}

const ERROR_TEXTS = f.passthrough(f.map({ name: f.string, code: f.string, message: f.string }))

/** `boundedError` gives its other members valid values. */
export const ERROR = f.normalize(ERROR_TEXTS, (error) => boundedError(error as RemoteErrorShape))
