/** Encodes and decodes requests for a relayed path to a peer. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MAX_PEER_BYTES, MAX_RELAYS, MAX_REQUEST_BYTES } from './constants.ts'

/** Requests a relayed path to a peer that the origin cannot dial. */
export interface DetourRequest {
  target: string
  /** How many more relays may follow the receiver. */
  ttl: number
  /** The peers so far, origin first. Prevents loops. */
  path: readonly string[]
}

const fields = new Fields('detour')

/** Includes the two-byte length prefix. */
export function encodeRequest({ target, ttl, path }: DetourRequest): Uint8Array {
  const body = pack([target, ttl, path])
  const bytes = Buffer.alloc(2 + body.length)
  bytes.writeUInt16BE(body.length)
  bytes.set(body, 2)
  return bytes
}

/** Returns undefined if the request is incomplete. Throws `ERR_MALFORMED`. */
export function decodeRequest(bytes: Uint8Array): DetourRequest | undefined {
  if (bytes.length < 2) return undefined
  const length = bytes[0]! * 256 + bytes[1]!
  if (length > MAX_REQUEST_BYTES || bytes.length > 2 + length)
    throw fields.malformed('one request without trailing bytes')
  if (bytes.length < 2 + length) return undefined
  const [target, ttl, path] = fields.tuple(unpackControl(bytes.subarray(2)), 3)
  const way = fields.list(path, MAX_RELAYS + 1, 'peers').map((peer) => fields.text(peer, MAX_PEER_BYTES))
  if (way.length === 0) throw fields.malformed('an origin')
  return { target: fields.text(target, MAX_PEER_BYTES), ttl: fields.count(ttl, 'a ttl', MAX_RELAYS), path: way }
}
