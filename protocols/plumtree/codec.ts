/** Encodes and decodes Plumtree broadcast frames. */

import nodeCrypto from 'node:crypto'
import { MeshError } from '../errors.ts'
import { ID_BYTES, MAX_ANNOUNCEMENTS, MAX_CHANNEL_BYTES, MAX_HOPS, MAX_PAYLOAD_BYTES } from './constants.ts'
import type { Announcement } from './messages.ts'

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

  get channel(): string {
    return Buffer.from(this.body.buffer, this.body.byteOffset + 2, this.body[1]!).toString()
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

const NOTHING = new Uint8Array(0)

function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `plumtree frame: ${what} expected`)
}
