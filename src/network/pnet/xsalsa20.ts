/** The XSalsa20 stream cipher of libsodium. Node.js has none, and WebAssembly takes several times as long. */

import { loadSodium } from '../crypto/sodium.ts'

/** Encrypts or decrypts in place. Each call continues the key stream. */
export type StreamCipher = (bytes: Uint8Array) => void
export type CipherFactory = (nonce: Uint8Array) => StreamCipher

/** Throws if the optional package is not installed, or has no binary for this system. */
export function loadXSalsa20(key: Uint8Array): CipherFactory {
  const sodium = loadSodium()
  return (nonce) => {
    const state = Buffer.alloc(sodium.crypto_stream_xor_STATEBYTES)
    sodium.crypto_stream_xor_init(state, nonce, key)
    return (bytes) => sodium.crypto_stream_xor_update(state, bytes, bytes)
  }
}
