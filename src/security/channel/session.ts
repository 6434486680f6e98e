/** Session state, transcript hash and key schedule of a secure channel. */

import { createHash, hkdfSync } from 'node:crypto'
import { IV_BYTES, KEY_BYTES, MAC_BYTES, Protection } from '../../../protocols/secure-channel/constants.ts'
import type { KeyCertificate, OwnKey } from '../keys/types.ts'

/** The result of a handshake. */
export interface Session {
  /** The requested `Protection` flags. */
  readonly protection: number
  readonly own: OwnKey
  readonly peer: KeyCertificate
  /** This end opened the channel. */
  readonly opened: boolean
  /** Hash of the handshake, unique to this channel. */
  readonly transcript: Uint8Array
  /** Undefined if the channel uses only signatures. */
  readonly secret: Uint8Array | undefined
}

/** Each direction has its own key, replaced every `RECORDS_PER_KEY` records. */
export interface TrafficKey {
  readonly key: Uint8Array
  readonly iv: Uint8Array
}

const DOMAIN = 'phoenix-mesh secure channel 1'

export function needsSecret(protection: number): boolean {
  return (protection & Protection.encrypted) !== 0 || isAuthenticatedAlone(protection)
}

/** Whether records need an HMAC. Signed or encrypted records do not. */
export function isAuthenticatedAlone(protection: number): boolean {
  return protection === Protection.authenticated
}

/** SHA-256 of the length-prefixed parts. `stream` is the protocol id including the lane. */
export function transcriptOf(
  stream: string,
  opener: string,
  other: string,
  handshakeMessages: readonly Uint8Array[]
): Uint8Array {
  const hash = createHash('sha256')
  const length = Buffer.alloc(4)
  for (const part of [DOMAIN, stream, opener, other, ...handshakeMessages]) {
    const bytes = typeof part === 'string' ? Buffer.from(part) : part
    length.writeUInt32BE(bytes.length)
    hash.update(length).update(bytes)
  }
  return new Uint8Array(hash.digest())
}

/** `fromOpener` selects the direction from initiator to responder. */
export function trafficKey({ secret, transcript }: Session, fromOpener: boolean, generation: number): TrafficKey {
  const info = `${DOMAIN} ${fromOpener ? 'opener' : 'other'} ${generation}`
  const bytes = new Uint8Array(hkdfSync('sha256', secret!, transcript, info, Math.max(KEY_BYTES, MAC_BYTES) + IV_BYTES))
  return { key: bytes.subarray(0, KEY_BYTES), iv: bytes.subarray(KEY_BYTES) }
}
