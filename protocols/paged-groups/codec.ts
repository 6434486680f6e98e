/** Encodes and decodes calls, replies and the frames that carry them. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import * as f from '../envelope/control/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack/messagepack.ts'
import { FRAME_BYTES } from './constants.ts'
import { EMPTY, ERROR, malformed, readMap } from './fields.ts'
import { type AnyCall, type CallProtocol, LINK_CALLS, type LinkCall, type Reply, TEXT } from './messages.ts'

const ANY_CALL = { op: f.string, caller: f.optional(TEXT) }
const UNKNOWN_CALL = f.map(ANY_CALL)
const FAILURE = f.map({ error: ERROR, leader: f.lenient(TEXT), crowded: f.lenient(f.flag) })
const MOVED = f.map({ moved: f.count })

/** Caches the header of each operation by its table. */
const headers = new WeakMap<object, f.Field<AnyCall>>()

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
  const header = pack({ ...call })
  return new ByteWriter(header.length + body.length + 8).bytes(header).raw(body).view()
}

export interface DecodedCall<Call> {
  /** Undefined for a link call, and for an unknown operation. */
  readonly call: Call | undefined
  readonly body: Uint8Array
  readonly linkCall?: LinkCall
}

/** The body is a view of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeCall<Call extends AnyCall>({ fields }: CallProtocol<Call>, bytes: Uint8Array): DecodedCall<Call> {
  const input = new ByteReader(bytes)
  const header = readMap(input) ?? {}
  const { op } = header
  const isKnown = typeof op === 'string' && Object.hasOwn(fields, op)
  if (!isKnown && (op === 'ping' || op === 'pair')) {
    const linkCall = f.parse(headerOf(LINK_CALLS[op]), header, 'control plane call') as LinkCall
    return { call: undefined, body: EMPTY, linkCall }
  }
  // Unknown fields are dropped, so that an open call does not keep them in memory.
  const call = f.parse(isKnown ? headerOf(fields[op as Call['op']]) : UNKNOWN_CALL, header, 'control plane call')
  return isKnown ? { call: call as Call, body: input.rest() } : { call: undefined, body: EMPTY }
}

function headerOf(table: f.Table): f.Field<AnyCall> {
  let header = headers.get(table)
  if (header === undefined) headers.set(table, (header = f.map({ ...ANY_CALL, ...table })))
  return header
}

export function encodeReply(reply: Reply): Uint8Array {
  return pack(reply)
}

/** Byte arrays in the value are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeReply(bytes: Uint8Array): Reply {
  const reply = unpackControl(bytes)
  if (typeof reply !== 'object' || reply === null) throw malformed('a reply')
  const { value, error, moved } = reply as Record<string, unknown>
  if (moved !== undefined) return f.parse(MOVED, reply, 'control plane reply')
  return error === undefined ? { value } : f.parse(FAILURE, reply, 'control plane reply')
}
