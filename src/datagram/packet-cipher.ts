/** Key agreement (X25519, HKDF) and packet encryption (ChaCha20-Poly1305) for datagrams. */

import { hkdfSync } from 'node:crypto'
import { defaultCrypto } from '@chainsafe/libp2p-noise/crypto'
import { writeHeader } from '../../protocols/datagram/codec.ts'
import { HEADER_BYTES, KEY_BYTES, TAG_BYTES } from '../../protocols/datagram/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { cipher } from '../network/crypto/cipher.ts'

const NONCE_BYTES = 12
const PURPOSE = 'phoenix datagram 1'

/** The cipher for one direction. The cleartext header is associated data. */
export class PacketCipher {
  readonly #key: Uint8Array
  readonly #base: Buffer
  readonly #nonce: Buffer

  /** `secret` is the key followed by the base nonce. */
  constructor(secret: Uint8Array) {
    this.#key = secret.subarray(0, KEY_BYTES)
    this.#base = Buffer.from(secret.subarray(KEY_BYTES))
    this.#nonce = Buffer.from(this.#base)
  }

  /** The caller must never reuse a packet number with one key. */
  seal(session: number, number: number, plaintext: Uint8Array): Buffer {
    const datagram = Buffer.allocUnsafe(HEADER_BYTES + plaintext.length + TAG_BYTES)
    writeHeader(datagram, session, number)
    const head = datagram.subarray(0, HEADER_BYTES)
    const sealed = cipher.chaCha20Poly1305Encrypt(plaintext, this.#nonceOf(number), head, this.#key)
    datagram.set(sealed instanceof Uint8Array ? sealed : sealed.subarray(), HEADER_BYTES)
    return datagram
  }

  /** Returns undefined if authentication fails. */
  open(datagram: Uint8Array, number: number): Uint8Array | undefined {
    if (datagram.length < HEADER_BYTES + TAG_BYTES) return undefined
    const head = datagram.subarray(0, HEADER_BYTES)
    try {
      const sealed = datagram.subarray(HEADER_BYTES)
      const opened = cipher.chaCha20Poly1305Decrypt(sealed, this.#nonceOf(number), head, this.#key)
      return opened instanceof Uint8Array ? opened : opened.subarray()
    } catch {
      return undefined
    }
  }

  /** XORs the packet number into the base nonce, as TLS 1.3 does (RFC 8446 §5.3). */
  #nonceOf(number: number): Uint8Array {
    const at = NONCE_BYTES - 6
    this.#nonce.writeUIntBE(number, at, 6)
    for (let i = at; i < NONCE_BYTES; i++) this.#nonce[i]! ^= this.#base[i]!
    return this.#nonce
  }
}

export interface Keys {
  /** The id under which the peer knows these keys. */
  readonly session: number
  /** Generation counter. Higher values replace lower ones. */
  readonly age: number
  readonly outbound: PacketCipher
  readonly inbound: PacketCipher
}

export interface KeyPair {
  readonly publicKey: Uint8Array
  readonly privateKey: Uint8Array
}

/** Creates an X25519 key pair from 32 random bytes. */
export function keyPairOf(seed: Uint8Array): KeyPair {
  const { publicKey, privateKey } = defaultCrypto.generateX25519KeyPairFromSeed(seed)
  return { publicKey, privateKey }
}

/** Derives both ciphers. Throws `ERR_PROTOCOL` for an invalid public key. */
export function agree(
  own: KeyPair,
  theirs: Uint8Array,
  offering: boolean
): [offering: PacketCipher, answering: PacketCipher] {
  let shared: Uint8Array
  try {
    shared = defaultCrypto.generateX25519SharedKey(own.privateKey, theirs).subarray()
  } catch (cause) {
    throw new MeshError('ERR_PROTOCOL', 'The peer sent an invalid X25519 public key', { cause })
  }
  const salt = Buffer.concat(offering ? [own.publicKey, theirs] : [theirs, own.publicKey])
  const length = KEY_BYTES + NONCE_BYTES
  const secret = new Uint8Array(hkdfSync('sha256', shared, salt, PURPOSE, 2 * length))
  return [new PacketCipher(secret.subarray(0, length)), new PacketCipher(secret.subarray(length))]
}
