/** The storage format of a durable message in the outbox. */

import { Cursor, MAX_VARINT, writeText, writeVarint } from '../../../../protocols/envelope/bytes/varint.ts'
import { encodeBehind, type StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'

/** The delivery state stored with a message. */
export interface SendProgress {
  /** Wall-clock ms at which it was accepted. */
  accepted: number
  attempts: number
  uncounted: number
  /** The last receiver and the sequence number there. Undefined and 0 before the first attempt. */
  peer: string | undefined
  number: number
  /** The content digest if the caller supplied an id, or `''`. */
  content: string
  /** Its receivers' consensus group, or `''`. */
  coordinated: string
}

export interface StoredMessage extends SendProgress {
  message: WireMessage
}

const VERSION = 1
/** The version that includes a consensus group. */
const COORDINATED = 2

/** A scratch buffer for the header. It grows as needed and is only used synchronously. */
let head = Buffer.allocUnsafeSlow(1_024)
/** The receiver of the last record, which is usually that of the next. */
let last = { peer: '', bytes: Buffer.alloc(0) }

/**
 * Layout: version byte; varints accepted, attempts, uncounted and number; length-prefixed peer, content and, in version
 * 2, group; then the message with its full header.
 */
export function encodeRecord(
  { accepted, attempts, uncounted, peer = '', number, content, coordinated }: SendProgress,
  draft: Draft
): Uint8Array {
  const bound = 1 + 7 * MAX_VARINT + (peer.length + coordinated.length) * 3 + content.length
  if (bound > head.length) head = Buffer.allocUnsafeSlow(2 * bound)
  head[0] = coordinated === '' ? VERSION : COORDINATED
  let at = writeVarint(head, 1, accepted)
  at = writeVarint(head, at, attempts)
  at = writeVarint(head, at, uncounted)
  at = writeVarint(head, at, number)
  if (peer !== last.peer) last = { peer, bytes: Buffer.from(peer) }
  at = writeVarint(head, at, last.bytes.length)
  head.set(last.bytes, at)
  at += last.bytes.length
  at = writeVarint(head, at, content.length)
  if (content !== '') at += head.write(content, at, 'latin1')
  if (coordinated !== '') at = writeText(head, at, coordinated)
  return encodeBehind(head, at, draft)
}

/** Throws `ERR_CORRUPT`, `ERR_MALFORMED`. */
export function decodeRecord(bytes: Uint8Array, decoder: StandaloneDecoder): StoredMessage {
  const version = bytes[0]
  if (version !== VERSION && version !== COORDINATED)
    throw new MeshError('ERR_CORRUPT', `Unknown outbox record version ${version}.`)
  const cursor = new Cursor().open(bytes)
  cursor.position = 1
  const accepted = cursor.varint()
  const attempts = cursor.varint()
  const uncounted = cursor.varint()
  const number = cursor.varint()
  const peer = Buffer.from(cursor.take(cursor.varint())).toString('utf8') || undefined
  const content = Buffer.from(cursor.take(cursor.varint())).toString('latin1')
  const coordinated = version === VERSION ? '' : Buffer.from(cursor.take(cursor.varint())).toString('utf8')
  const message = decoder.decode(bytes.subarray(cursor.position))
  return { accepted, attempts, uncounted, peer, number, content, coordinated, message }
}
