import { createRequire } from 'node:module'

/** The part of `sodium-native` that is used. The package has no type declarations. */
export interface Sodium {
  readonly crypto_stream_xor_STATEBYTES: number
  crypto_stream_xor_init(state: Uint8Array, nonce: Uint8Array, key: Uint8Array): void
  crypto_stream_xor_update(state: Uint8Array, output: Uint8Array, input: Uint8Array): void
  crypto_sign_verify_detached(signature: Uint8Array, message: Uint8Array, publicKey: Uint8Array): boolean
  crypto_aead_chacha20poly1305_ietf_encrypt(
    output: Uint8Array,
    input: Uint8Array,
    associated: null,
    unused: null,
    nonce: Uint8Array,
    key: Uint8Array
  ): number
  /** Throws unless the input is authentic. */
  crypto_aead_chacha20poly1305_ietf_decrypt(
    output: Uint8Array,
    unused: null,
    input: Uint8Array,
    associated: null,
    nonce: Uint8Array,
    key: Uint8Array
  ): number
}

let loaded: Sodium | undefined

/** Returns libsodium if this process has already paid for loading it. */
export function sodiumIfLoaded(): Sodium | undefined {
  return loaded
}

/** Loads libsodium. Throws if the optional package is not installed, or has no binary for this system. */
export function loadSodium(): Sodium {
  const require = createRequire(import.meta.url)
  return (loaded ??= require('sodium-native') as Sodium)
}

let isMissing = false

/** Like `loadSodium`, for callers that have an alternative. */
export function sodiumIfInstalled(): Sodium | undefined {
  try {
    return isMissing ? undefined : loadSodium()
  } catch {
    isMissing = true
    return undefined
  }
}
