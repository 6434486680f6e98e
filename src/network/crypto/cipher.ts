/** ChaCha20-Poly1305: WebAssembly for small messages and node:crypto for larger ones. */

import {
  type Cipheriv,
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  type Decipheriv,
  type KeyObject
} from 'node:crypto'
import type { ICryptoInterface } from '@chainsafe/libp2p-noise'
import { asCrypto } from '@chainsafe/libp2p-noise/crypto'
import { Uint8ArrayList } from 'uint8arraylist'

/** Noise depends on an older Uint8ArrayList. The versions recognise each other through a shared symbol. */
type Bytes = Parameters<ICryptoInterface['chaCha20Poly1305Encrypt']>[0]

export const ALGORITHM = 'chacha20-poly1305'
export const TAG_BYTES = 16
export const OPTIONS = { authTagLength: TAG_BYTES }
/** Up to this size, concatenating chunks is cheaper than one cipher call per chunk. */
const MAX_CONCAT_BYTES = 16_384

/** Cached for the lifetime of the connection's key. */
const keyObjects = new WeakMap<Uint8Array, KeyObject>()

/** From about this size, node:crypto is faster than WebAssembly. */
export const MIN_NATIVE_BYTES = 512

/**
 * The Noise package switches at 1,200 bytes because creating a native cipher from raw key bytes takes about 12 µs. With
 * a cached KeyObject it takes about 3 µs, so the native cipher pays off earlier.
 */
export const cipher: Pick<ICryptoInterface, 'chaCha20Poly1305Encrypt' | 'chaCha20Poly1305Decrypt'> = {
  chaCha20Poly1305Encrypt(plaintext, nonce, ad, k) {
    if (plaintext.byteLength < MIN_NATIVE_BYTES) return asCrypto.chaCha20Poly1305Encrypt(plaintext, nonce, ad, k)
    const sealing = createCipheriv(ALGORITHM, keyObject(k), nonce, OPTIONS)
    if (ad.length > 0) sealing.setAAD(ad, { plaintextLength: plaintext.byteLength })
    const sealed = update(sealing, plaintext)
    sealing.final()
    sealed.append(sealing.getAuthTag())
    return sealed as unknown as Bytes
  },

  chaCha20Poly1305Decrypt(ciphertext, nonce, ad, k) {
    if (ciphertext.byteLength < MIN_NATIVE_BYTES) return asCrypto.chaCha20Poly1305Decrypt(ciphertext, nonce, ad, k)
    const end = ciphertext.byteLength - TAG_BYTES
    const decipher = createDecipheriv(ALGORITHM, keyObject(k), nonce, OPTIONS)
    if (ad.length > 0) decipher.setAAD(ad, { plaintextLength: end })
    decipher.setAuthTag(ciphertext.subarray(end))
    const sealed = ciphertext instanceof Uint8Array ? ciphertext.subarray(0, end) : ciphertext.sublist(0, end)
    const opened = update(decipher, sealed)
    decipher.final()
    return opened as unknown as Bytes
  }
}

function update(cipher: Cipheriv | Decipheriv, bytes: Bytes): Uint8ArrayList {
  const updated = new Uint8ArrayList()
  if (bytes instanceof Uint8Array || bytes.byteLength <= MAX_CONCAT_BYTES)
    updated.append(cipher.update(bytes.subarray()))
  else for (const piece of bytes) updated.append(cipher.update(piece))
  return updated
}

function keyObject(key: Uint8Array): KeyObject {
  let made = keyObjects.get(key)
  if (made === undefined) {
    made = createSecretKey(key)
    keyObjects.set(key, made)
  }
  return made
}
