/** Encodes and decodes requests for a relayed path to a peer. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { MAX_PEER_BYTES, MAX_RELAYS, MAX_REQUEST_BYTES } from './constants.ts'

const REQUEST = f.struct({
  target: f.text(MAX_PEER_BYTES),
  /** How many more relays may follow the receiver. */
  ttl: f.integer(0, MAX_RELAYS),
  /** The peers so far, origin first. Prevents loops. */
  path: f.list(f.text(MAX_PEER_BYTES), MAX_RELAYS + 1, 1)
})

/** Requests a relayed path to a peer that the origin cannot dial. */
export type DetourRequest = f.Infer<typeof REQUEST>

const requests = codecOf('detour request', REQUEST)

/** Includes the two-byte length prefix. */
export function encodeRequest(request: DetourRequest): Uint8Array {
  const body = requests.encode(request)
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
    throw f.malformed('detour request', `at most ${MAX_REQUEST_BYTES} bytes, and none after them`)
  return bytes.length < 2 + length ? undefined : requests.decode(bytes.subarray(2))
}
