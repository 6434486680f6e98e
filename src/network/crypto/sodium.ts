import { createRequire } from 'node:module'

/** The part of `sodium-native` that is used. The package has no type declarations. */
export interface Sodium {
  readonly crypto_stream_xor_STATEBYTES: number
  crypto_stream_xor_init(state: Uint8Array, nonce: Uint8Array, key: Uint8Array): void
  crypto_stream_xor_update(state: Uint8Array, output: Uint8Array, input: Uint8Array): void
  crypto_sign_verify_detached(signature: Uint8Array, message: Uint8Array, publicKey: Uint8Array): boolean
}

/** Loads libsodium. Throws if the optional package is not installed, or has no binary for this system. */
export function loadSodium(): Sodium {
  const require = createRequire(import.meta.url)
  return require('sodium-native')
}
