/** Encodes and decodes tickets, and the calls to a mesh's issuer. */

import zlib from 'node:zlib'
import { codecOf } from '../envelope/control/field-codecs.ts'
import { MeshError } from '../errors.ts'
import { MAX_REPLY_BYTES, MAX_REQUEST_BYTES, TICKET_PREFIX, TICKET_VERSION } from './constants.ts'
import { type IssuerReply, type IssuerRequest, REPLY, REQUEST, TICKET, type Ticket } from './messages.ts'

const tickets = codecOf('ticket', TICKET)
const requests = codecOf('request to the issuer', REQUEST, { maxBytes: MAX_REQUEST_BYTES })
const replies = codecOf('reply of the issuer', REPLY, { maxBytes: MAX_REPLY_BYTES })

const START = `${TICKET_PREFIX}${TICKET_VERSION}_`
/** The length of the body in 2 bytes, and its CRC-32. */
const HEADER_BYTES = 6
/** What terminals, chat programs and environment files add to a ticket. */
const PADDING = /[\s\p{Cf}"'`‘’“”]/gu

const PROBLEMS = {
  empty: 'The ticket is empty. Pass the output of `phoenix invite` as --join, PHOENIX_JOIN or `join`.',
  invalid: `This is not a ticket, or its beginning is cut off. A ticket comes from \`phoenix invite\` and starts with "${TICKET_PREFIX}".`,
  newer: 'The ticket is from a newer version of phoenix-mesh. Upgrade this host.',
  cut: 'The ticket is cut short. Copy the whole line that `phoenix invite` printed.',
  damaged: 'The ticket is wrong: some of its characters have changed. Copy it again.'
} as const

export function encodeTicket(ticket: Ticket): string {
  const body = tickets.encode(ticket)
  const header = Buffer.alloc(HEADER_BYTES)
  header.writeUInt16BE(body.length)
  header.writeUInt32BE(zlib.crc32(body), 2)
  return START + Buffer.concat([header, body]).toString('base64url')
}

/** Throws `ERR_CONFIG` with `details.reason`. The error holds no part of the text. */
export function decodeTicket(given: string): Ticket {
  const text = given.replace(PADDING, '')
  if (text === '') throw ticketError('empty')
  if (START.startsWith(text)) throw ticketError('cut')
  if (!text.startsWith(START)) throw ticketError(new RegExp(`^${TICKET_PREFIX}\\d+_`).test(text) ? 'newer' : 'invalid')
  const bytes = Buffer.from(text.slice(START.length), 'base64url')
  const body = bytes.subarray(HEADER_BYTES)
  if (body.length === 0) throw ticketError('cut')
  if (zlib.crc32(body) !== bytes.readUInt32BE(2))
    throw ticketError(body.length < bytes.readUInt16BE() ? 'cut' : 'damaged')
  try {
    const ticket = tickets.decode(body)
    // The checksum covers neither the length nor the spare bits of the last character.
    if (body.length === bytes.readUInt16BE() && START + bytes.toString('base64url') === text) return ticket
  } catch {
    // The decoder's error could quote the secret.
  }
  throw ticketError('damaged')
}

function ticketError(reason: keyof typeof PROBLEMS): MeshError {
  return new MeshError('ERR_CONFIG', PROBLEMS[reason], { details: { key: 'join', reason } })
}

export function encodeRequest(request: IssuerRequest): Uint8Array {
  return Uint8Array.from(requests.encode(request))
}

export function encodeReply(reply: IssuerReply): Uint8Array {
  return Uint8Array.from(replies.encode(reply))
}

/** Both throw `ERR_MALFORMED`. */
export const decodeRequest = requests.decode
export const decodeReply = replies.decode
