import { cipher } from '../../network/crypto/cipher.ts'

/** ChaCha20-Poly1305 (RFC 8439) for sealed messages. `covered` is associated data of at most 32 bytes. */
export function encrypt(key: Uint8Array, nonce: Uint8Array, plain: Uint8Array, covered: Uint8Array): Uint8Array {
  const sealed = cipher.chaCha20Poly1305Encrypt(plain, nonce, covered, key)
  return sealed instanceof Uint8Array ? sealed : sealed.subarray()
}

/** Returns undefined if authentication fails. */
export function decrypt(
  key: Uint8Array,
  nonce: Uint8Array,
  sealed: Uint8Array,
  covered: Uint8Array
): Uint8Array | undefined {
  try {
    const plain = cipher.chaCha20Poly1305Decrypt(sealed, nonce, covered, key)
    return plain instanceof Uint8Array ? plain : plain.subarray()
  } catch {
    return undefined
  }
}
