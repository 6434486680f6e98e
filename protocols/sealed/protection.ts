/** Encodes and decodes the signature and seal of a standalone message. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import { pack } from '../envelope/messagepack/messagepack.ts'
import { CONTEXT, MAX_PROTECTION_BYTES, NONCE_BYTES } from './constants.ts'
import { PROTECTION } from './messages.ts'

const protections = codecOf('protection', PROTECTION, { maxBytes: MAX_PROTECTION_BYTES })

export const { encode: encodeProtection, decode: decodeProtection } = protections

/** The context signed with a Merkle root: the sender and the time. */
export function contextOf(peer: string, agent: string, time: number): Uint8Array {
  return pack([CONTEXT, peer, agent, time])
}

/** Builds a unique nonce from the time and message number, which also authenticates both. */
export function nonceOf(time: number, number: number): Uint8Array {
  const nonce = Buffer.allocUnsafe(NONCE_BYTES)
  nonce.writeUIntBE(time, 0, 6)
  nonce.writeUIntBE(number, 6, 6)
  return nonce
}
