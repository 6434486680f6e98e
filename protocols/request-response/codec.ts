/** Encodes and decodes the `fail`, `more`, `move` and `resume` frames of request-response. */

import { type Cursor, MAX_VARINT, writeVarint } from '../envelope/bytes/varint.ts'
import { pack } from '../envelope/messagepack/messagepack.ts'
import { isDetailsJson } from '../error-details.ts'
import { MeshError, type RemoteErrorShape } from '../errors.ts'
import { RETRY_ADVICE } from '../jobs/retry-advice.ts'
import { arrayToShape, shapeToArray, unpackArray } from '../point-to-point/codec.ts'

export function encodeFail(call: number, error: RemoteErrorShape): Uint8Array {
  const fields = [call, ...shapeToArray(error)]
  if (error.advice !== undefined) return pack([...fields, error.detailsJson ?? null, RETRY_ADVICE.encode(error.advice)])
  return pack(error.detailsJson === undefined ? fields : [...fields, error.detailsJson])
}

export function decodeFail(body: Uint8Array): { call: number; error: RemoteErrorShape } {
  const [call, ...shape] = unpackArray(body, 6, 8)
  if (!Number.isSafeInteger(call)) throw new MeshError('ERR_MALFORMED', 'fail frame has no valid call number')
  const error = arrayToShape(shape, shape[6])
  const detailsJson = shape.length > 6 ? (shape[5] ?? undefined) : shape[5]
  if (detailsJson === undefined) return { call: call as number, error }
  if (!isDetailsJson(detailsJson)) throw new MeshError('ERR_MALFORMED', 'fail frame has invalid details')
  return { call: call as number, error: { ...error, detailsJson } }
}

export interface More {
  call: number
  parts: number
  bytes: number
}

export function encodeMore({ call, parts, bytes }: More): Uint8Array {
  const out = Buffer.allocUnsafe(3 * MAX_VARINT)
  return out.subarray(0, writeVarint(out, writeVarint(out, writeVarint(out, 0, call), parts), bytes))
}

export function decodeMore(cursor: Cursor): More {
  return { call: cursor.varint(), parts: cursor.varint(), bytes: cursor.varint() }
}

export interface Move {
  call: number
  ticket: number
}

export function encodeMove({ call, ticket }: Move): Uint8Array {
  const out = Buffer.allocUnsafe(2 * MAX_VARINT)
  return out.subarray(0, writeVarint(out, writeVarint(out, 0, call), ticket))
}

export function decodeMove(cursor: Cursor): Move {
  return { call: cursor.varint(), ticket: cursor.varint() }
}

/** `parts` and `bytes` are the totals of all `more` frames that the client has sent for the call. */
export interface Resume extends Move, More {}

export function encodeResume({ call, ticket, parts, bytes }: Resume): Uint8Array {
  const out = Buffer.allocUnsafe(4 * MAX_VARINT)
  const end = [call, ticket, parts, bytes].reduce((at, value) => writeVarint(out, at, value), 0)
  return out.subarray(0, end)
}

export function decodeResume(cursor: Cursor): Resume {
  return { ...decodeMove(cursor), parts: cursor.varint(), bytes: cursor.varint() }
}
