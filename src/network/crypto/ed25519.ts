/** Ed25519 without a key import per operation. In `@libp2p/crypto` the import can take longer than the operation. */

import { createPrivateKey, sign } from 'node:crypto'
import type { Ed25519PrivateKey, PublicKey } from '@libp2p/interface'
import { type Sodium, sodiumIfInstalled } from './sodium.ts'

/** Loading libsodium takes as long as it saves in about this many verifications, which a small mesh never reaches. */
const VERIFICATIONS_BEFORE_SODIUM = 200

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

/** libsodium rejects some degenerate keys that Node.js accepts. All nodes must agree, so its rejection is not final. */
export async function verifySignature(key: PublicKey, bytes: Uint8Array, signature: Uint8Array): Promise<boolean> {
  if (++verifications === VERIFICATIONS_BEFORE_SODIUM) sodium = sodiumIfInstalled()
  const isEd25519 = key.type === 'Ed25519' && signature.length === 64
  return (isEd25519 && sodium?.crypto_sign_verify_detached(signature, bytes, key.raw)) || key.verify(bytes, signature)
}
