/** Encodes and decodes calls, replies and the frames that carry them. */

import { packMap } from '../envelope/attributes.ts'
import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { FRAME_BYTES } from './constants.ts'
import { EMPTY, errorOf, isText, malformed, optional, readMap } from './fields.ts'
import type { AnyCall, CallProtocol, Reply } from './messages.ts'

/** A piece of the call or reply with this number. `left` is the number of its bytes that follow in later frames. */
export interface Piece {
  readonly number: number
  readonly left: number
  readonly bytes: Uint8Array
}

export function encodePiece({ number, left, bytes }: Piece): Uint8Array {
  return new ByteWriter(bytes.length + 16).number(number).number(left).raw(bytes).view()
}

/** Throws `ERR_MALFORMED`. */
export function decodePiece(body: Uint8Array): Piece {
  const input = new ByteReader(body)
  const piece = { number: input.number(), left: input.number(), bytes: input.rest() }
  if (piece.bytes.length === 0 || piece.bytes.length > FRAME_BYTES) throw malformed(`1 to ${FRAME_BYTES} bytes`)
  // Tiny pieces would take far more memory than their bytes.
  if (piece.left > 0 && piece.bytes.length < FRAME_BYTES) throw malformed('a full piece before the last')
  return piece
}

export function encodeCall<Call extends AnyCall>(call: Call, body: Uint8Array = EMPTY): Uint8Array {
  const header = packMap({ ...(call as AnyCall) })
  return new ByteWriter(header.length + body.length + 8).bytes(header).raw(body).view()
}

/** `call` is undefined if it is of a later version. The body is a view of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeCall<Call extends AnyCall>(
  { fields }: CallProtocol<Call>,
  bytes: Uint8Array
): { call: Call | undefined; body: Uint8Array } {
  const input = new ByteReader(bytes)
  const header = readMap(input) ?? {}
  const { op, caller } = header
  if (typeof op !== 'string' || !optional(isText)(caller)) throw malformed('an operation')
  if (!Object.hasOwn(fields, op)) return { call: undefined, body: EMPTY }
  // Unknown fields are dropped, so that an open call does not keep them in memory.
  const call: Record<string, unknown> = caller === undefined ? { op } : { op, caller }
  for (const [name, check] of Object.entries(fields[op as Call['op']])) {
    if (!check(header[name])) throw malformed(`a valid "${name}"`)
    if (header[name] !== undefined) call[name] = header[name]
  }
  return { call: call as unknown as Call, body: input.rest() }
}

export function encodeReply(reply: Reply): Uint8Array {
  return pack(reply)
}

/** Byte arrays in the value are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeReply(bytes: Uint8Array): Reply {
  const reply = unpackControl(bytes)
  if (typeof reply !== 'object' || reply === null) throw malformed('a reply')
  const { value, error, leader } = reply as Record<string, unknown>
  if (error === undefined) return { value }
  return { error: errorOf(error), leader: isText(leader) ? (leader as string) : undefined }
}
