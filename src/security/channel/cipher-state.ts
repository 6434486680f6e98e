import nodeCrypto, {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createSecretKey,
  type KeyObject,
  timingSafeEqual
} from 'node:crypto'
import { MeshError } from '../../../protocols/errors.ts'
import {
  IV_BYTES,
  MAC_BYTES,
  Protection,
  RECORDS_PER_KEY,
  TAG_BYTES,
  TIME_BYTES
} from '../../../protocols/secure-channel/constants.ts'
import { isAuthenticatedAlone, type Session, trafficKey } from './session.ts'

const CIPHER = 'aes-256-gcm'
const TAG = { authTagLength: TAG_BYTES }
const COUNTER_BYTES = 8

/** Cipher state for one direction of a secure channel. Counts records, and rekeys every `RECORDS_PER_KEY` records. */
export class CipherState {
  readonly #session: Session
  readonly #fromOpener: boolean
  readonly #recordsPerKey: number
  readonly #counter = Buffer.alloc(COUNTER_BYTES)
  readonly #nonce = Buffer.alloc(IV_BYTES)
  #key: KeyObject | undefined
  #iv: Uint8Array = this.#nonce
  #generation = -1
  /** Records processed so far. */
  count = 0

  constructor(session: Session, fromOpener: boolean, recordsPerKey: number = RECORDS_PER_KEY) {
    this.#session = session
    this.#fromOpener = fromOpener
    this.#recordsPerKey = recordsPerKey
  }

  /** Binds a record's signature to its channel, direction, number, time and content. */
  context(record: number, time: Uint8Array, content: Uint8Array): Buffer {
    const place = Buffer.alloc(1 + COUNTER_BYTES)
    place[0] = this.#fromOpener ? 1 : 0
    place.writeBigUInt64BE(BigInt(record), 1)
    return Buffer.concat([this.#session.transcript, place, time, nodeCrypto.hash('sha256', content, 'buffer')])
  }

  /** Encrypts or authenticates the next record. */
  seal(plain: readonly Uint8Array[]): readonly Uint8Array[] {
    const key = this.#next()
    const { protection } = this.#session
    if ((protection & Protection.encrypted) !== 0) {
      const cipher = createCipheriv(CIPHER, key!, this.#nonce, TAG)
      const sealed = plain.map((part) => cipher.update(part))
      cipher.final()
      return [...sealed, cipher.getAuthTag()]
    }
    return isAuthenticatedAlone(protection) ? [...plain, this.#mac(key!, ...plain)] : plain
  }

  /** Decrypts or checks the next record. Throws `ERR_UNTRUSTED`. */
  open(body: Uint8Array): Uint8Array {
    const key = this.#next()
    const { protection } = this.#session
    if ((protection & Protection.encrypted) !== 0) {
      const at = endOf(body, TAG_BYTES)
      const decipher = createDecipheriv(CIPHER, key!, this.#nonce, TAG).setAuthTag(body.subarray(at))
      const plain = decipher.update(body.subarray(0, at))
      try {
        decipher.final()
      } catch {
        throw tamperedError()
      }
      return plain
    }
    if (!isAuthenticatedAlone(protection)) return body
    const at = endOf(body, MAC_BYTES)
    const plain = body.subarray(0, at)
    if (!timingSafeEqual(this.#mac(key!, plain), body.subarray(at))) throw tamperedError()
    return plain
  }

  #mac(key: KeyObject, ...plain: readonly Uint8Array[]): Buffer {
    const hmac = createHmac('sha256', key).update(this.#counter)
    for (const part of plain) hmac.update(part)
    return hmac.digest()
  }

  #next(): KeyObject | undefined {
    const { count } = this
    this.count++
    if (this.#session.secret === undefined) return undefined
    const generation = Math.floor(count / this.#recordsPerKey)
    if (generation !== this.#generation) {
      const { key, iv } = trafficKey(this.#session, this.#fromOpener, generation)
      this.#generation = generation
      this.#key = createSecretKey(key)
      this.#iv = iv
    }
    this.#counter.writeBigUInt64BE(BigInt(count))
    this.#nonce.set(this.#iv)
    for (let i = 0; i < COUNTER_BYTES; i++) this.#nonce[IV_BYTES - COUNTER_BYTES + i]! ^= this.#counter[i]!
    return this.#key
  }
}

function endOf(body: Uint8Array, tail: number): number {
  if (body.length < tail + TIME_BYTES) throw tamperedError()
  return body.length - tail
}

export function tamperedError(): MeshError {
  return new MeshError('ERR_UNTRUSTED', 'A secure channel record failed verification')
}
