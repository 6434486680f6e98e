/**
 * The HPKE cipher suite on node:crypto. It uses a tenth of the CPU of WebCrypto, and avoids the thread pool, which
 * keeps simulations deterministic.
 */

import { createHmac, createPublicKey, diffieHellman, hkdfSync, type KeyObject } from 'node:crypto'
import { createRequire } from 'node:module'
import type * as Hpke from '@hpke/core'

type Bytes = ArrayBufferLike | ArrayBufferView

const HASH = 'sha256'
/** SPKI prefix of an X25519 public key (RFC 8410). */
const SPKI = Buffer.from('302a300506032b656e032100', 'hex')
/** RFC 9180 §4.1: "KEM" and the number of DHKEM(X25519, HKDF-SHA256). */
const KEM_SUITE = new Uint8Array([...Buffer.from('KEM'), 0x00, 0x20])

let cached: Hpke.CipherSuite | undefined

/** Loads the library on first use. The load is synchronous, because a simulation cannot wait for real I/O. */
export function suite(): Hpke.CipherSuite {
  if (cached !== undefined) return cached
  const require = createRequire(import.meta.url)
  cached = createSuite(require('@hpke/core'))
  return cached
}

function createSuite({ Aes128Gcm, CipherSuite, DhkemX25519HkdfSha256, HkdfSha256 }: typeof Hpke): Hpke.CipherSuite {
  class Kdf extends HkdfSha256 {
    override async extract(salt: Bytes, ikm: Bytes): Promise<ArrayBuffer> {
      return bufferOf(createHmac(HASH, viewOf(salt)).update(viewOf(ikm)).digest())
    }

    override async expand(prk: Bytes, info: Bytes, length: number): Promise<ArrayBuffer> {
      let block: Uint8Array = new Uint8Array(0)
      const blocks: Uint8Array[] = []
      for (let i = 1; (i - 1) * this.hashSize < length; i++) {
        block = createHmac(HASH, viewOf(prk)).update(block).update(viewOf(info)).update(Uint8Array.of(i)).digest()
        blocks.push(block)
      }
      return bufferOf(Buffer.concat(blocks, length))
    }

    override async extractAndExpand(salt: Bytes, ikm: Bytes, info: Bytes, length: number): Promise<ArrayBuffer> {
      return hkdfSync(HASH, viewOf(ikm), viewOf(salt), viewOf(info), length)
    }
  }

  /** Keys are KeyObjects, which the library passes through unchanged. */
  class Kem extends DhkemX25519HkdfSha256 {
    constructor() {
      super()
      this._kdf = new Kdf()
      this._kdf.init(KEM_SUITE)
      this._prim = Object.assign(Object.create(this._prim), {
        serializePublicKey: async (key: KeyObject) => bufferOf(rawOf(key)),
        deserializePublicKey: async (raw: Bytes) => publicKeyOf(viewOf(raw)),
        dh: async (privateKey: KeyObject, publicKey: KeyObject) => bufferOf(diffieHellman({ privateKey, publicKey }))
      })
    }
  }

  return new CipherSuite({ kem: new Kem(), kdf: new Kdf(), aead: new Aes128Gcm() })
}

export function publicKeyOf(raw: Uint8Array): KeyObject {
  return createPublicKey({ key: Buffer.concat([SPKI, raw]), format: 'der', type: 'spki' })
}

export function rawOf(key: KeyObject): Uint8Array {
  return key.export({ format: 'der', type: 'spki' }).subarray(SPKI.length)
}

function viewOf(bytes: Bytes): Uint8Array {
  return ArrayBuffer.isView(bytes)
    ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    : new Uint8Array(bytes)
}

/** Copies, because the library may zero the result. */
function bufferOf(bytes: Uint8Array): ArrayBuffer {
  return Uint8Array.from(bytes).buffer
}
