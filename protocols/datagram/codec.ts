/** Encodes and decodes the datagram key exchange, headers and acknowledgements. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { type Cursor, writeVarint } from '../envelope/varint.ts'
import { HEADER_BYTES, KEY_BYTES, MAX_ADDRESSES } from './constants.ts'
import type { Acknowledgement, Answer, Endpoint, Offer } from './messages.ts'

const fields = new Fields('datagram')
const MAX_SESSION = 0xffff_ffff
/** Fits the longest DNS name. */
const MAX_ADDRESS = 253

export function encodeOffer({ session, key }: Offer): Uint8Array {
  return pack([session, key])
}

/** Throws `ERR_MALFORMED`. */
export function decodeOffer(body: Uint8Array): Offer {
  const [session, key] = fields.tuple(unpackControl(body), 2)
  return { session: sessionOf(session), key: keyOf(key) }
}

export function encodeAnswer({ session, key, offered, addresses }: Answer): Uint8Array {
  return pack([session, key, offered, addresses.map(({ address, port }) => [address, port])])
}

/** Throws `ERR_MALFORMED`. */
export function decodeAnswer(body: Uint8Array): Answer {
  const [session, key, offered, addresses] = fields.tuple(unpackControl(body), 4)
  return {
    session: sessionOf(session),
    key: keyOf(key),
    offered: sessionOf(offered),
    addresses: fields.list(addresses, MAX_ADDRESSES, 'addresses').map(endpointOf)
  }
}

function sessionOf(value: unknown): number {
  return fields.count(value, 'a session', MAX_SESSION)
}

function keyOf(value: unknown): Uint8Array {
  const key = fields.bytes(value, KEY_BYTES)
  if (key.length !== KEY_BYTES) throw fields.malformed(`a key of ${KEY_BYTES} bytes`)
  return key.slice()
}

function endpointOf(value: unknown): Endpoint {
  const [address, port] = fields.tuple(value, 2)
  if (port === 0) throw fields.malformed('a port')
  return { address: fields.text(address, MAX_ADDRESS), port: fields.count(port, 'a port', 0xffff) }
}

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
