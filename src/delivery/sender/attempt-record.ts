import { Cursor, MAX_VARINT, writeText, writeVarint } from '../../../protocols/envelope/varint.ts'
import { MeshError } from '../../../protocols/errors.ts'

/** The part of a stored message that changes between attempts. It overrides the same fields of the outbox record. */
export interface AttemptState {
  attempts: number
  uncounted: number
  /** How many receivers died while they handled the message. */
  crashes: number
  /** The last receiver and the message's number there; undefined and 0 before the first attempt. */
  peer: string | undefined
  number: number
  /** The consensus group in which its receivers record handled messages, or ''. */
  coordinated: string
  /** Its position in total order, or 0. */
  sequence: number
}

const VERSION = 1

/** Layout: version byte; varints attempts, uncounted, crashes, number, sequence; length-prefixed peer and group. */
export function encodeAttemptState(state: AttemptState): Uint8Array {
  const { attempts, uncounted, crashes, number, sequence, peer = '', coordinated } = state
  const bytes = Buffer.allocUnsafe(1 + 7 * MAX_VARINT + 3 * (peer.length + coordinated.length))
  bytes[0] = VERSION
  let at = 1
  for (const value of [attempts, uncounted, crashes, number, sequence]) at = writeVarint(bytes, at, value)
  at = writeText(bytes, at, peer)
  return bytes.subarray(0, writeText(bytes, at, coordinated))
}

/** Throws `ERR_CORRUPT` or `ERR_MALFORMED`. */
export function decodeAttemptState(bytes: Uint8Array): AttemptState {
  if (bytes[0] !== VERSION) throw new MeshError('ERR_CORRUPT', `Unknown attempt record version ${bytes[0]}.`)
  const cursor = new Cursor().open(bytes)
  cursor.position = 1
  const text = (): string => Buffer.from(cursor.take(cursor.varint())).toString('utf8')
  return {
    attempts: cursor.varint(),
    uncounted: cursor.varint(),
    crashes: cursor.varint(),
    number: cursor.varint(),
    sequence: cursor.varint(),
    peer: text() || undefined,
    coordinated: text()
  }
}
