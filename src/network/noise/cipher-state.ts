import { createCipheriv, createDecipheriv, createSecretKey, type KeyObject } from 'node:crypto'
import { ChaCha20Poly1305, newInstance } from '@chainsafe/as-chacha20poly1305'
import { MeshError } from '../../../protocols/errors.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'
import { ALGORITHM, MIN_NATIVE_BYTES, OPTIONS, TAG_BYTES } from '../crypto/cipher.ts'

const NO_DATA = new Uint8Array(0)
/** A small message is decrypted in place only if its plaintext then keeps no more than this alive. */
const MAX_SHARED_BYTES = 1_024

const webAssembly = new ChaCha20Poly1305(newInstance())

/** Noise's CipherState for one direction: a key, and a message counter as the nonce. */
export class CipherState {
  readonly #key: Uint8Array
  /** Four zero bytes and the counter as 64 bits, little-endian. No connection lasts long enough to exhaust it. */
  readonly #nonce = new Uint8Array(new ArrayBuffer(12))
  #keyObject: KeyObject | undefined

  constructor(key: Uint8Array) {
    this.#key = key
  }

  /** Encrypts in place. `message` holds the plaintext, followed by room for the tag. */
  encrypt(message: Uint8Array): void {
    const plaintext = message.subarray(0, message.length - TAG_BYTES)
    if (plaintext.length < MIN_NATIVE_BYTES) webAssembly.seal(this.#key, this.#nonce, plaintext, NO_DATA, message)
    else this.#encryptNatively(plaintext, message)
    this.#advance()
  }

  /** May overwrite `message`. Throws `ERR_MALFORMED` unless it is authentic. */
  decrypt(message: Uint8Array): Uint8Array {
    const size = message.length - TAG_BYTES
    const plaintext = size < MIN_NATIVE_BYTES ? this.#decryptSmall(message, size) : this.#decryptNatively(message, size)
    if (plaintext === null)
      throw new MeshError('ERR_MALFORMED', `A Noise message of ${message.length} bytes failed authentication.`)
    this.#advance()
    return plaintext
  }

  #decryptSmall(message: Uint8Array, size: number): Uint8Array | null {
    if (size < 0) return null
    const target = message.buffer.byteLength <= MAX_SHARED_BYTES ? message.subarray(0, size) : undefined
    return webAssembly.open(this.#key, this.#nonce, message, NO_DATA, target)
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
  }
}
