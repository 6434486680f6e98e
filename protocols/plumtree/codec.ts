/** Encodes and decodes Plumtree broadcast frames. */

import { isUtf8 } from 'node:buffer'
import nodeCrypto from 'node:crypto'
import { MeshError } from '../errors.ts'
import {
  ID_BYTES,
  MAX_ANNOUNCEMENTS,
  MAX_CHANNEL_BYTES,
  MAX_CHANNELS,
  MAX_HOPS,
  MAX_PAYLOAD_BYTES
} from './constants.ts'
import type { Announcement, Offer } from './messages.ts'

const ENTRY_BYTES = ID_BYTES + 1

/** The body can be shared by all eager neighbours. */
export function encodeGossip(channel: string, payload: Uint8Array, hops: number): Uint8Array {
  const length = Buffer.byteLength(channel)
  if (length > MAX_CHANNEL_BYTES)
    throw new MeshError('ERR_LIMIT', `the channel name exceeds ${MAX_CHANNEL_BYTES} bytes`)
  const body = Buffer.allocUnsafeSlow(2 + length + payload.length)
  body[0] = hops
  body[1] = length
  body.write(channel, 2)
  body.set(payload, 2 + length)
  return body
}

/** A view of a gossip frame's body. The first byte is the hop count. */
export class Gossip {
  readonly body: Uint8Array

  /** Throws `ERR_MALFORMED`. */
  constructor(body: Uint8Array) {
    this.body = body
    const payload = body.length - 2 - (body[1] ?? 0)
    if (payload < 1 || payload > MAX_PAYLOAD_BYTES || body[0] === 0) throw malformed('a payload')
  }

  get hops(): number {
    return this.body[0]!
  }

  /** Throws `ERR_MALFORMED`. */
  get channel(): string {
    return readName(this.body.subarray(2, 2 + this.body[1]!))
  }

  get payload(): Uint8Array {
    return this.body.subarray(2 + this.body[1]!)
  }

  get id(): string {
    return idOf(this.payload)
  }
}

/** Returns the first 16 bytes of the payload's SHA-256 as latin1. A relay cannot substitute a payload under that id. */
export function idOf(payload: Uint8Array): string {
  return nodeCrypto.hash('sha256', payload, 'binary').slice(0, ID_BYTES)
}

function readId(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, ID_BYTES).toString('latin1')
}

export function encodeHave(items: readonly Announcement[]): Uint8Array {
  const body = Buffer.allocUnsafe(items.length * ENTRY_BYTES)
  for (const [i, { id, hops }] of items.entries()) {
    body[i * ENTRY_BYTES] = Math.min(hops, MAX_HOPS)
    body.write(id, i * ENTRY_BYTES + 1, 'latin1')
  }
  return body
}

/** Throws `ERR_MALFORMED`. */
export function decodeHave(body: Uint8Array): Announcement[] {
  const count = body.length / ENTRY_BYTES
  if (!Number.isInteger(count) || count === 0 || count > MAX_ANNOUNCEMENTS) throw malformed('an announcement')
  return Array.from({ length: count }, (_, i) => ({
    hops: body[i * ENTRY_BYTES]!,
    id: readId(body.subarray(i * ENTRY_BYTES + 1))
  }))
}

export function encodeGraft(id: string | undefined): Uint8Array {
  return id === undefined ? NOTHING : Buffer.from(id, 'latin1')
}

/** Throws `ERR_MALFORMED`. */
export function decodeGraft(body: Uint8Array): string | undefined {
  if (body.length !== 0 && body.length !== ID_BYTES) throw malformed('a graft')
  return body.length === 0 ? undefined : readId(body)
}

export function encodeChannels(channels: readonly string[] | undefined): Uint8Array {
  if (channels === undefined) return NOTHING
  const names = channels.flatMap((channel) => [Buffer.of(Buffer.byteLength(channel)), Buffer.from(channel)])
  return Buffer.concat([Buffer.of(channels.length), ...names])
}

/** Throws `ERR_MALFORMED`. */
export function decodeChannels(body: Uint8Array): string[] | undefined {
  if (body.length === 0) return undefined
  const channels: string[] = []
  let at = 1
  while (at < body.length && channels.length < MAX_CHANNELS) {
    const end = at + 1 + body[at]!
    channels.push(readName(body.subarray(at + 1, end)))
    at = end
  }
  if (at !== body.length || channels.length !== body[0]) throw malformed('a list of channels')
  return channels
}

export function encodeOffer({ id, channel }: Offer): Uint8Array {
  return Buffer.concat([Buffer.from(id, 'latin1'), Buffer.from(channel)])
}

/** Throws `ERR_MALFORMED`. */
export function decodeOffer(body: Uint8Array): Offer {
  if (body.length < ID_BYTES || body.length > ID_BYTES + MAX_CHANNEL_BYTES) throw malformed('an offer')
  return { id: readId(body), channel: readName(body.subarray(ID_BYTES)) }
}

/** Invalid UTF-8 would grow when it is encoded again, and the next node would blame this one for the length. */
function readName(bytes: Uint8Array): string {
  if (!isUtf8(bytes)) throw malformed('a channel name')
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()
}

const NOTHING = new Uint8Array(0)

function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `plumtree frame: ${what} expected`)
}
