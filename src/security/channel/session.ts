import { createHash, hkdfSync } from 'node:crypto'
import { IV_BYTES, KEY_BYTES, MAC_BYTES, Protection } from '../../../protocols/secure-channel/constants.ts'
import type { KeyCertificate, OwnKey } from '../keys/types.ts'

/** What both ends of a secure channel know once they have met. */
export interface Session {
  /** `Protection`, as it was asked for. */
  readonly protection: number
  readonly own: OwnKey
  readonly peer: KeyCertificate
  /** This end opened the channel. */
  readonly opened: boolean
  /** The hash of all that was said until then: no other channel has it. */
  readonly transcript: Uint8Array
  /** Undefined where signatures alone protect it. */
  readonly secret: Uint8Array | undefined
}

/** A key of its own for each direction, and after each `RECORDS_PER_KEY` records. */
export interface TrafficKey {
  readonly key: Uint8Array
  readonly iv: Uint8Array
}

const DOMAIN = 'phoenix-mesh secure channel 1'

/** Whether it needs a secret that both agents share. */
export function needsSecret(protection: number): boolean {
  return (protection & Protection.encrypted) !== 0 || isAuthenticatedAlone(protection)
}

/** What is signed or encrypted needs no code beside that. */
export function isAuthenticatedAlone(protection: number): boolean {
  return protection === Protection.authenticated
}

/** SHA-256 of all parts, each behind its length. `stream`: the id of the protocol and lane. */
export function transcriptOf(stream: string, opener: string, other: string, said: readonly Uint8Array[]): Uint8Array {
  const hash = createHash('sha256')
  const length = Buffer.alloc(4)
  for (const part of [DOMAIN, stream, opener, other, ...said]) {
    const bytes = typeof part === 'string' ? Buffer.from(part) : part
    length.writeUInt32BE(bytes.length)
    hash.update(length).update(bytes)
  }
  return new Uint8Array(hash.digest())
}

/** `fromOpener`: of what the end says that opened the channel. */
export function trafficKey({ secret, transcript }: Session, fromOpener: boolean, generation: number): TrafficKey {
  const info = `${DOMAIN} ${fromOpener ? 'opener' : 'other'} ${generation}`
  const bytes = new Uint8Array(hkdfSync('sha256', secret!, transcript, info, Math.max(KEY_BYTES, MAC_BYTES) + IV_BYTES))
  return { key: bytes.subarray(0, KEY_BYTES), iv: bytes.subarray(KEY_BYTES) }
}
