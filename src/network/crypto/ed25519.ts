/** Ed25519 without a key import per operation. In `@libp2p/crypto` the import can take longer than the operation. */

import { createPrivateKey, sign } from 'node:crypto'
import type { Ed25519PrivateKey } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { base58btc } from 'multiformats/bases/base58'
import { type Sodium, sodiumIfInstalled } from './sodium.ts'

/** Loading libsodium takes as long as it saves in about this many verifications, which a small mesh never reaches. */
const VERIFICATIONS_BEFORE_SODIUM = 200
/** An Ed25519 peer ID is this header and the 32 bytes of the key, in base 58. */
const ID_HEADER = Buffer.from('002408011220', 'hex')

let verifications = 0
let sodium: Sodium | undefined

/** Makes `key` sign with a key object that is imported once. */
export function cacheSigningKey(key: Ed25519PrivateKey): void {
  const encode = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64url')
  const jwk = { kty: 'OKP', crv: 'Ed25519', d: encode(key.raw.subarray(0, 32)), x: encode(key.publicKey.raw) }
  const imported = createPrivateKey({ format: 'jwk', key: jwk })
  const value: Ed25519PrivateKey['sign'] = (data, options) => {
    options?.signal?.throwIfAborted()
    return sign(null, data.subarray(), imported)
  }
  Object.defineProperty(key, 'sign', { value, configurable: true, writable: true })
}

/**
 * Whether the key in a peer ID has signed `bytes`. Nothing is kept, because a node checks one record of each member.
 * libsodium rejects some degenerate keys that Node.js accepts. All nodes must agree, so its rejection is not final.
 */
export async function verifySignature(peer: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean> {
  if (++verifications === VERIFICATIONS_BEFORE_SODIUM) sodium = sodiumIfInstalled()
  try {
    const key = sodium && signature.length === 64 ? keyIn(peer) : undefined
    if (key !== undefined && sodium?.crypto_sign_verify_detached(signature, bytes, key)) return true
    return (await peerIdFromString(peer).publicKey?.verify(bytes, signature)) === true
  } catch {
    return false
  }
}

/** Undefined for other kinds of peer ID. */
function keyIn(peer: string): Uint8Array | undefined {
  if (!peer.startsWith('12D3Koo')) return undefined
  const id = Buffer.from(base58btc.baseDecode(peer))
  const isEd25519 = id.length === ID_HEADER.length + 32 && ID_HEADER.equals(id.subarray(0, ID_HEADER.length))
  return isEd25519 ? id.subarray(ID_HEADER.length) : undefined
}
