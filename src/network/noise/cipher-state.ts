import { createCipheriv, createDecipheriv, createSecretKey, type KeyObject } from 'node:crypto'
import { asCrypto } from '@chainsafe/libp2p-noise/crypto'
import { MeshError } from '../../../protocols/errors.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'
import { ALGORITHM, MIN_NATIVE_BYTES, OPTIONS, TAG_BYTES } from '../cipher.ts'

const NO_DATA = new Uint8Array(0)

/** Noise's CipherState: ChaCha20-Poly1305 with one key and a message counter as the nonce, for one direction. */
export class CipherState {
  readonly #key: Uint8Array
  readonly #keyObject: KeyObject
  /** Four zero bytes and a 64-bit little-endian counter. */
  readonly #nonce = new Uint8Array(new ArrayBuffer(12))

  constructor(key: Uint8Array) {
    this.#key = key
    this.#keyObject = createSecretKey(key)
  }

  /** Writes the ciphertext and its tag to `target` at offset `at`. */
  encrypt(plaintext: Uint8Array, target: Uint8Array, at: number): void {
    if (plaintext.length < MIN_NATIVE_BYTES) {
      target.set(asCrypto.chaCha20Poly1305Encrypt(plaintext, this.#nonce, NO_DATA, this.#key) as Uint8Array, at)
    } else {
      const cipher = createCipheriv(ALGORITHM, this.#keyObject, this.#nonce, OPTIONS)
      const ciphertext = cipher.update(plaintext)
      cipher.final()
      target.set(ciphertext, at)
      target.set(cipher.getAuthTag(), at + plaintext.length)
      releaseBuffer(ciphertext)
    }
    this.#advance()
  }

  /** Returns the plaintext in memory of its own. Throws `ERR_MALFORMED` unless the message is authentic. */
  decrypt(message: Uint8Array): Uint8Array {
    try {
      const plaintext = this.#open(message)
      this.#advance()
      return plaintext
    } catch (cause) {
      throw new MeshError('ERR_MALFORMED', `A Noise message of ${message.length} bytes failed authentication.`, {
        cause
      })
    }
  }

  #open(message: Uint8Array): Uint8Array {
    const end = message.length - TAG_BYTES
    if (end < 0) throw new RangeError('The message is shorter than its tag.')
    if (end < MIN_NATIVE_BYTES)
      return asCrypto.chaCha20Poly1305Decrypt(message, this.#nonce, NO_DATA, this.#key) as Uint8Array
    const decipher = createDecipheriv(ALGORITHM, this.#keyObject, this.#nonce, OPTIONS)
    decipher.setAuthTag(message.subarray(end))
    const plaintext = decipher.update(message.subarray(0, end))
    decipher.final()
    return new Uint8Array(plaintext.buffer, plaintext.byteOffset, end)
  }

  /** A connection cannot exhaust 64 bits: a billion messages a second would take 584 years. */
  #advance(): void {
    const nonce = this.#nonce
    for (let i = 4; i < nonce.length; i++) {
      nonce[i]!++
      if (nonce[i] !== 0) return
    }
  }
}
