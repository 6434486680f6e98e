/** X25519 for the Noise handshake, computed by Node.js. */

import { createPublicKey, diffieHellman, generateKeyPairSync, type KeyObject } from 'node:crypto'
import type { ICryptoInterface } from '@chainsafe/libp2p-noise'

/** The package passes keys around as bytes. This maps each to its imported form. */
const imported = new WeakMap<object, KeyObject>()

/** Encodes only the public key. Node.js supports that, but its type declarations do not. */
const generate = generateKeyPairSync as unknown as (
  type: 'x25519',
  options: { publicKeyEncoding: { format: 'jwk' } }
) => { publicKey: { x: string }; privateKey: KeyObject }

/** The package's own functions convert each key to DER and back, which takes longer than the agreement. */
export const keyAgreement: Pick<ICryptoInterface, 'generateX25519KeyPair' | 'generateX25519SharedKey'> = {
  generateX25519KeyPair() {
    const { publicKey, privateKey } = generate('x25519', { publicKeyEncoding: { format: 'jwk' } })
    // The package only hands the private key back, so an empty array stands for it.
    const handle = new Uint8Array(0)
    imported.set(handle, privateKey)
    return { publicKey: Uint8Array.from(Buffer.from(publicKey.x, 'base64url')), privateKey: handle }
  },

  generateX25519SharedKey(privateKey, publicKey) {
    // A handshake uses the peer's ephemeral key twice.
    if (!imported.has(publicKey)) {
      const key = { kty: 'OKP', crv: 'X25519', x: Buffer.from(publicKey.subarray()).toString('base64url') }
      imported.set(publicKey, createPublicKey({ format: 'jwk', key }))
    }
    return diffieHellman({ privateKey: imported.get(privateKey)!, publicKey: imported.get(publicKey)! })
  }
}
