import { hkdfSync } from 'node:crypto'
import { defaultCrypto } from '@chainsafe/libp2p-noise/crypto'
import { writeHeader } from '../../protocols/datagram/codec.ts'
import { HEADER_BYTES, KEY_BYTES, TAG_BYTES } from '../../protocols/datagram/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { cipher } from '../network/cipher.ts'

const NONCE_BYTES = 12
const PURPOSE = 'phoenix datagram 1'

/** One direction of a session: ChaCha20-Poly1305 with the header in clear as associated data, as Noise's cipher does it here. */
export class PacketCipher {
  readonly #key: Uint8Array
  readonly #base: Buffer
  readonly #nonce: Buffer

  /** `secret`: a key and a nonce, one behind the other. */
  constructor(secret: Uint8Array) {
    this.#key = secret.subarray(0, KEY_BYTES)
    this.#base = Buffer.from(secret.subarray(KEY_BYTES))
    this.#nonce = Buffer.from(this.#base)
  }

  /** The datagram. A number is never used twice under one key. */
  seal(session: number, number: number, plaintext: Uint8Array): Buffer {
    const datagram = Buffer.allocUnsafe(HEADER_BYTES + plaintext.length + TAG_BYTES)
    writeHeader(datagram, session, number)
    const head = datagram.subarray(0, HEADER_BYTES)
    const sealed = cipher.chaCha20Poly1305Encrypt(plaintext, this.#nonceOf(number), head, this.#key)
    datagram.set(sealed instanceof Uint8Array ? sealed : sealed.subarray(), HEADER_BYTES)
    return datagram
  }

  /** Undefined for what nobody sealed with this key. */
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

  /** As TLS 1.3 makes it (RFC 8446 §5.3): the number over the end of a secret. */
  #nonceOf(number: number): Uint8Array {
    const at = NONCE_BYTES - 6
    this.#nonce.writeUIntBE(number, at, 6)
    for (let i = at; i < NONCE_BYTES; i++) this.#nonce[i]! ^= this.#base[i]!
    return this.#nonce
  }
}

/** What two nodes have agreed on. */
export interface Keys {
  /** Names them to the peer. */
  readonly session: number
  /** Later ones take the place of earlier ones. */
  readonly age: number
  readonly outbound: PacketCipher
  readonly inbound: PacketCipher
}

export interface KeyPair {
  readonly publicKey: Uint8Array
  readonly privateKey: Uint8Array
}

/** X25519. `seed`: 32 bytes that nobody can guess. */
export function keyPairOf(seed: Uint8Array): KeyPair {
  const { publicKey, privateKey } = defaultCrypto.generateX25519KeyPairFromSeed(seed)
  return { publicKey, privateKey }
}

/** Both directions, the offering side's first. `ERR_PROTOCOL` for a key that gives no secret. */
export function agree(
  own: KeyPair,
  theirs: Uint8Array,
  offering: boolean
): [offering: PacketCipher, answering: PacketCipher] {
  let shared: Uint8Array
  try {
    shared = defaultCrypto.generateX25519SharedKey(own.privateKey, theirs).subarray()
  } catch (cause) {
    throw new MeshError('ERR_PROTOCOL', 'a key that agrees with none', { cause })
  }
  const salt = Buffer.concat(offering ? [own.publicKey, theirs] : [theirs, own.publicKey])
  const length = KEY_BYTES + NONCE_BYTES
  const secret = new Uint8Array(hkdfSync('sha256', shared, salt, PURPOSE, 2 * length))
  return [new PacketCipher(secret.subarray(0, length)), new PacketCipher(secret.subarray(length))]
}
