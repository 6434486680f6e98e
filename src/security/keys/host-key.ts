/** Signs with the host's identity key and verifies other hosts' signatures. */

import { createPublicKey, hkdfSync, type KeyObject, sign, verify } from 'node:crypto'
import { peerIdFromString } from '@libp2p/peer-id'
import { privateKeyOf } from '../../system/private-key.ts'

/** The host's Ed25519 identity key, for synchronously signing certificates and deriving secrets. */
export class HostKey {
  readonly #seed: Uint8Array
  /** Imported at the first signature, because the import is slow and many nodes never sign. */
  #key: KeyObject | undefined

  /** `seed`: the private key of RFC 8032, 32 bytes. */
  constructor(seed: Uint8Array) {
    this.#seed = seed
  }

  get privateKey(): KeyObject {
    this.#key ??= privateKeyOf('ed25519', this.#seed)
    return this.#key
  }

  readonly sign = (input: Uint8Array): Uint8Array => sign(null, input, this.privateKey)

  /** Derives a 32-byte secret for one purpose (HKDF, RFC 5869). */
  secret(purpose: string): Uint8Array {
    return new Uint8Array(hkdfSync('sha256', this.#seed, '', purpose, 32))
  }
}

export function isSignedBy(peer: string, input: Uint8Array, signature: Uint8Array): boolean {
  const key = publicKeyOf(peer)
  return key !== undefined && verify(null, input, key, signature)
}

export function publicKeyOf(peer: string): KeyObject | undefined {
  const raw = rawKeyOf(peer)
  if (raw === undefined) return undefined
  const x = Buffer.from(raw).toString('base64url')
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
}

/** Whether the string is an Ed25519 PeerId. */
export function isHost(peer: string): boolean {
  return rawKeyOf(peer) !== undefined
}

/** The public key embedded in a PeerId. */
function rawKeyOf(peer: string): Uint8Array | undefined {
  try {
    const { publicKey } = peerIdFromString(peer)
    return publicKey?.type === 'Ed25519' ? publicKey.raw : undefined
  } catch {
    return undefined
  }
}
