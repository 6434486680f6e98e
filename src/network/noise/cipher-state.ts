import { createCipheriv, createDecipheriv, createSecretKey, type KeyObject } from 'node:crypto'
import { ChaCha20Poly1305, newInstance } from '@chainsafe/as-chacha20poly1305'
import { MeshError } from '../../../protocols/errors.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'
import { ALGORITHM, MIN_NATIVE_BYTES, OPTIONS, TAG_BYTES } from '../crypto/cipher.ts'
import { type Sodium, sodiumIfInstalled } from '../crypto/sodium.ts'

const NO_DATA = new Uint8Array(0)
/** libsodium takes milliseconds to load, which a short-lived process would not regain. */
export const MESSAGES_BEFORE_SODIUM = 256
/** libsodium has the lowest cost for each message, and node:crypto for each byte. */
const MAX_SODIUM_BYTES = 8_192

const webAssembly = new ChaCha20Poly1305(newInstance())

/** Noise's CipherState for one direction: a key, and a message counter as the nonce. */
export class CipherState {
  readonly #key: Uint8Array
  /** Four zero bytes and the counter as 64 bits, little-endian. No connection lasts long enough to exhaust it. */
  readonly #nonce = new Uint8Array(new ArrayBuffer(12))
  #keyObject: KeyObject | undefined
  #sodium: Sodium | undefined
  #untilSodium = MESSAGES_BEFORE_SODIUM

  constructor(key: Uint8Array, sodium?: Sodium) {
    this.#sodium = sodium
    this.#key = key
  }

  /** Encrypts in place. `message` holds the plaintext, followed by room for the tag. */
  encrypt(message: Uint8Array): void {
    const plaintext = message.subarray(0, message.length - TAG_BYTES)
    if (this.#sodium !== undefined && plaintext.length <= MAX_SODIUM_BYTES)
      this.#sodium.crypto_aead_chacha20poly1305_ietf_encrypt(message, plaintext, null, null, this.#nonce, this.#key)
    else if (plaintext.length < MIN_NATIVE_BYTES) webAssembly.seal(this.#key, this.#nonce, plaintext, NO_DATA, message)
    else this.#encryptNatively(plaintext, message)
    this.#advance()
  }

  /** Returns the plaintext in a buffer of its own. Throws `ERR_MALFORMED` unless the message is authentic. */
  decrypt(message: Uint8Array): Uint8Array {
    const plaintext = this.#open(message, message.length - TAG_BYTES)
    if (plaintext === null)
      throw new MeshError('ERR_MALFORMED', `A Noise message of ${message.length} bytes failed authentication.`)
    this.#advance()
    return plaintext
  }

  #open(message: Uint8Array, size: number): Uint8Array | null {
    if (size < 0) return null
    if (this.#sodium !== undefined && size <= MAX_SODIUM_BYTES)
      return this.#decryptWithSodium(this.#sodium, message, size)
    if (size < MIN_NATIVE_BYTES) return webAssembly.open(this.#key, this.#nonce, message, NO_DATA)
    return this.#decryptNatively(message, size)
  }

  #decryptWithSodium(sodium: Sodium, message: Uint8Array, size: number): Uint8Array | null {
    const plaintext = new Uint8Array(new ArrayBuffer(size))
    try {
      sodium.crypto_aead_chacha20poly1305_ietf_decrypt(plaintext, null, message, null, this.#nonce, this.#key)
    } catch {
      return null
    }
    return plaintext
  }

  #encryptNatively(plaintext: Uint8Array, message: Uint8Array): void {
    const cipher = createCipheriv(ALGORITHM, this.#nativeKey(), this.#nonce, OPTIONS)
    const ciphertext = cipher.update(plaintext)
    cipher.final()
    message.set(ciphertext)
    message.set(cipher.getAuthTag(), plaintext.length)
    releaseBuffer(ciphertext)
  }

  #decryptNatively(message: Uint8Array, size: number): Uint8Array | null {
    const decipher = createDecipheriv(ALGORITHM, this.#nativeKey(), this.#nonce, OPTIONS)
    decipher.setAuthTag(message.subarray(size))
    const plaintext = decipher.update(message.subarray(0, size))
    try {
      decipher.final()
    } catch {
      return null
    }
    return new Uint8Array(plaintext.buffer, plaintext.byteOffset, size)
  }

  #nativeKey(): KeyObject {
    return (this.#keyObject ??= createSecretKey(this.#key))
  }

  /** Increments the nonce with carry. */
  #advance(): void {
    const nonce = this.#nonce
    for (let i = 4; ++nonce[i]! === 256; i++);
    if (this.#untilSodium > 0 && --this.#untilSodium === 0) this.#sodium = sodiumIfInstalled()
  }
}
