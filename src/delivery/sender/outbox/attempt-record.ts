import { ByteReader, ByteWriter } from '../../../../protocols/envelope/bytes/bytes.ts'
import { MeshError } from '../../../../protocols/errors.ts'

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
  const writer = new ByteWriter()
  for (const value of [VERSION, attempts, uncounted, crashes, number, sequence]) writer.number(value)
  return writer.text(peer).text(coordinated).finish()
}

/** Throws `ERR_CORRUPT` or `ERR_MALFORMED`. */
export function decodeAttemptState(bytes: Uint8Array): AttemptState {
  if (bytes[0] !== VERSION) throw new MeshError('ERR_CORRUPT', `Unknown attempt record version ${bytes[0]}.`)
  const from = new ByteReader(bytes.subarray(1))
  return {
    attempts: from.number(),
    uncounted: from.number(),
    crashes: from.number(),
    number: from.number(),
    sequence: from.number(),
    peer: from.text(bytes.length) || undefined,
    coordinated: from.text(bytes.length)
  }
}
