/** Stores agents' private keys, encrypted with a secret derived from the host identity. */

import { createCipheriv, createDecipheriv } from 'node:crypto'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { SigningAlgorithm } from '../../../protocols/keys/messages.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { RetryingWriter } from '../../storage/store/retrying-writer.ts'
import type { Store } from '../../storage/types.ts'
import type { Validity } from './core/key-ring.ts'
import type { HostKey } from './host-key.ts'

/** The stored fields. The rest of a key pair is derived from them. */
export interface StoredKey extends Validity {
  readonly agent: string
  readonly algorithm: SigningAlgorithm
  readonly secret: Uint8Array
}

type StoredFields = [string, SigningAlgorithm, Uint8Array, from: number, use: number, renewal: number, until: number]

const PREFIX = 'keys/own/'
const CIPHER = 'aes-256-gcm'
const NONCE_BYTES = 12
const TAG_BYTES = 16

/** Reading the keys requires the identity file, and its passphrase if it has one. */
export class KeyVault {
  readonly #rng: RandomSource
  readonly #store: () => Store
  readonly #writer: RetryingWriter
  readonly #key: Uint8Array

  constructor(host: HostKey, rng: RandomSource, store: () => Store, clock: Clock) {
    this.#writer = new RetryingWriter(store, clock)
    this.#rng = rng
    this.#store = store
    this.#key = host.secret('phoenix agents keys at rest 1')
  }

  /** Resolves once the key is on disk. After `ERR_STORAGE` the write is retried in the background. */
  keep(id: string, { agent, algorithm, secret, from, use, renewal, until }: StoredKey): Promise<void> {
    const plain = pack([agent, algorithm, secret, from, use, renewal, until])
    return this.#writer.write([{ key: PREFIX + id, value: this.#seal(id, plain) }])
  }

  /** The ciphertext remains on disk until the store compacts. */
  forget(ids: readonly string[]): void {
    const changes = ids.map((id): Change => ({ key: PREFIX + id, value: undefined }))
    this.#writer.write(changes).catch(() => {})
  }

  stop(): void {
    this.#writer.stop()
  }

  /** Skips keys that cannot be decrypted, such as those of another identity. */
  async *kept(): AsyncGenerator<StoredKey> {
    for await (const [key, value] of this.#store().entries(PREFIX)) {
      const plain = this.#open(key.slice(PREFIX.length), value)
      if (plain === undefined) continue
      const [agent, algorithm, secret, from, use, renewal, until] = unpack(plain) as StoredFields
      yield { agent, algorithm, secret, from, use, renewal, until }
    }
  }

  #seal(id: string, plain: Uint8Array): Uint8Array {
    const nonce = this.#rng.bytes(NONCE_BYTES)
    const cipher = createCipheriv(CIPHER, this.#key, nonce).setAAD(Buffer.from(id))
    return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()])
  }

  #open(id: string, sealed: Uint8Array): Uint8Array | undefined {
    try {
      const decipher = createDecipheriv(CIPHER, this.#key, sealed.subarray(0, NONCE_BYTES), {
        authTagLength: TAG_BYTES
      })
      decipher.setAAD(Buffer.from(id)).setAuthTag(sealed.subarray(-TAG_BYTES))
      return Buffer.concat([decipher.update(sealed.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()])
    } catch {
      return undefined
    }
  }
}
