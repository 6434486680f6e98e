/** Encodes and decodes the two fixed-size messages that move a resumable stream to a new libp2p stream. */

import { MeshError } from '../errors.ts'
import { TICKET_BYTES } from './constants.ts'

export const RESUME_REQUEST_BYTES = TICKET_BYTES + 16
export const RESUME_ANSWER_BYTES = 9

export interface ResumeRequest {
  /** In hexadecimal. */
  readonly ticket: string
  readonly attempt: number
  /** The data bytes that the requester has received. */
  readonly received: number
}

export function encodeResumeRequest({ ticket, attempt, received }: ResumeRequest): Uint8Array {
  const out = Buffer.alloc(RESUME_REQUEST_BYTES)
  out.write(ticket, 'hex')
  out.writeBigUInt64BE(BigInt(received), out.writeBigUInt64BE(BigInt(attempt), TICKET_BYTES))
  return out
}

export function decodeResumeRequest(bytes: Uint8Array): ResumeRequest {
  const body = sized(bytes, RESUME_REQUEST_BYTES)
  const ticket = body.toString('hex', 0, TICKET_BYTES)
  return { ticket, attempt: readCount(body, TICKET_BYTES), received: readCount(body, TICKET_BYTES + 8) }
}

/** `received` is undefined if the ticket is unknown. */
export function encodeResumeAnswer(received: number | undefined): Uint8Array {
  const out = Buffer.alloc(RESUME_ANSWER_BYTES)
  if (received !== undefined) out.writeBigUInt64BE(BigInt(received), out.writeUInt8(1))
  return out
}

export function decodeResumeAnswer(bytes: Uint8Array): number | undefined {
  const body = sized(bytes, RESUME_ANSWER_BYTES)
  return body[0] === 1 ? readCount(body, 1) : undefined
}

function sized(bytes: Uint8Array, length: number): Buffer {
  if (bytes.length === length) return Buffer.from(bytes)
  throw new MeshError('ERR_MALFORMED', `A resume message has ${bytes.length} bytes instead of ${length}.`)
}

function readCount(body: Buffer, at: number): number {
  const count = Number(body.readBigUInt64BE(at))
  if (Number.isSafeInteger(count)) return count
  throw new MeshError('ERR_MALFORMED', 'A number in a resume message exceeds 2^53 - 1.')
}
