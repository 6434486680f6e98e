/** Encodes and decodes the datagram key exchange, headers and acknowledgements. */

import { type Cursor, writeVarint } from '../envelope/bytes/varint.ts'
import { codecOf } from '../envelope/control/field-codecs.ts'
import { HEADER_BYTES } from './constants.ts'
import { type Acknowledgement, ANSWER, OFFER } from './messages.ts'

export const { encode: encodeOffer, decode: decodeOffer } = codecOf('datagram offer', OFFER)
export const { encode: encodeAnswer, decode: decodeAnswer } = codecOf('datagram answer', ANSWER)

/** Writes the cleartext header. `out` must hold at least `HEADER_BYTES`. */
export function writeHeader(out: Buffer, session: number, number: number): void {
  out.writeUInt32BE(session, 0)
  out.writeUIntBE(number, 4, 6)
}

/** Returns undefined if the datagram is too short. */
export function readHeader(datagram: Buffer): { session: number; number: number } | undefined {
  if (datagram.length <= HEADER_BYTES) return undefined
  return { session: datagram.readUInt32BE(0), number: datagram.readUIntBE(4, 6) }
}

/** Unit of the encoded ack delay in µs. This is QUIC's default (RFC 9000 §18.2). */
const DELAY_UNIT_US = 8

export function writeAcknowledgement(out: Buffer, start: number, ack: Acknowledgement): number {
  let at = writeVarint(out, start, ack.largest)
  at = writeVarint(out, at, Math.round((ack.delay * 1_000) / DELAY_UNIT_US))
  at = out.writeUInt32BE(ack.recent, at)
  return out.writeUInt32BE(ack.earlier, at)
}

/** Throws `ERR_MALFORMED`. */
export function readAcknowledgement(cursor: Cursor): Acknowledgement {
  const largest = cursor.varint()
  const delay = (cursor.varint() * DELAY_UNIT_US) / 1_000
  return { largest, delay, recent: word(cursor), earlier: word(cursor) }
}

function word(cursor: Cursor): number {
  return ((cursor.byte() << 24) | (cursor.byte() << 16) | (cursor.byte() << 8) | cursor.byte()) >>> 0
}
