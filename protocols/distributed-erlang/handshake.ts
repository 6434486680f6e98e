/** Encodes and decodes the messages of the Erlang distribution handshake. */

import { MeshError } from '../errors.ts'
import type { HandshakeMessage, Identity } from './messages.ts'

const Tag = { name: 0x4e, status: 0x73, reply: 0x72, acknowledgement: 0x61 } as const

/** Encodes an Erlang handshake message with its length prefix: 16 bits over TCP, 32 over TLS. */
export function encodeHandshake(message: HandshakeMessage, lengthBytes: 2 | 4): Uint8Array {
  const body = bodyOf(message)
  const head = Buffer.alloc(lengthBytes)
  head.writeUIntBE(body.length, 0, lengthBytes)
  return Buffer.concat([head, body])
}

function bodyOf(message: HandshakeMessage): Buffer {
  switch (message.kind) {
    case 'name':
      return Buffer.concat([Buffer.of(Tag.name), long(message.flags), word(message.creation), named(message)])
    case 'challenge': {
      const { flags, challenge, creation } = message
      return Buffer.concat([Buffer.of(Tag.name), long(flags), word(challenge), word(creation), named(message)])
    }
    case 'status':
      return Buffer.from(`s${message.status}`, 'latin1')
    case 'reply':
      return Buffer.concat([Buffer.of(Tag.reply), word(message.challenge), message.digest])
    case 'acknowledgement':
      return Buffer.concat([Buffer.of(Tag.acknowledgement), message.digest])
  }
}

function word(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

function long(value: bigint): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64BE(value)
  return bytes
}

function named({ node }: Identity): Buffer {
  const text = Buffer.from(node)
  const head = Buffer.alloc(2)
  head.writeUInt16BE(text.length)
  return Buffer.concat([head, text])
}

/**
 * Decodes a message without its prefix. `challenged` means that we dialled, so the peer's name includes a challenge.
 */
export function decodeHandshake(body: Buffer, challenged: boolean): HandshakeMessage {
  switch (body[0]) {
    case Tag.name:
      return challenged
        ? { kind: 'challenge', challenge: body.readUInt32BE(expect(body, 19, 9)), ...identity(body, 13) }
        : { kind: 'name', ...identity(body, 9) }
    case Tag.status:
      return { kind: 'status', status: body.toString('latin1', 1) }
    case Tag.reply:
      return { kind: 'reply', challenge: body.readUInt32BE(expect(body, 21, 1)), digest: body.subarray(5, 21) }
    case Tag.acknowledgement:
      return { kind: 'acknowledgement', digest: body.subarray(expect(body, 17, 1), 17) }
    default:
      throw new MeshError(
        'ERR_PROTOCOL',
        'Unknown handshake message. The peer must use handshake version 6 (OTP 23 or later).'
      )
  }
}

/** Ignores bytes after the name, which are reserved for later versions. */
function identity(body: Buffer, creation: number): Identity {
  const name = expect(body, creation + 6, creation + 6)
  const length = body.readUInt16BE(name - 2)
  expect(body, name + length, 0)
  return {
    flags: body.readBigUInt64BE(1),
    creation: body.readUInt32BE(creation),
    node: body.toString('utf8', name, name + length)
  }
}

/** Checks the minimum length and returns `at`. */
function expect(body: Buffer, length: number, at: number): number {
  if (body.length < length) throw new MeshError('ERR_PROTOCOL', 'truncated handshake message')
  return at
}
