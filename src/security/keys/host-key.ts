import { createPublicKey, hkdfSync, type KeyObject, sign, verify } from 'node:crypto'
import { peerIdFromString } from '@libp2p/peer-id'
import { privateKeyOf } from '../../system/private-key.ts'

/** A host's identity as what vouches for its agents' keys: the Ed25519 key of its PeerId, at hand at once. */
export class HostKey {
  readonly #seed: Uint8Array
  readonly #key: KeyObject

  /** `seed`: the private key of RFC 8032, 32 bytes. */
  constructor(seed: Uint8Array) {
    this.#seed = seed
    this.#key = privateKeyOf('ed25519', seed)
  }

  readonly sign = (input: Uint8Array): Uint8Array => sign(null, input, this.#key)

  /** 32 bytes for one purpose, which only this identity can work out (HKDF, RFC 5869). */
  secret(purpose: string): Uint8Array {
    return new Uint8Array(hkdfSync('sha256', this.#seed, '', purpose, 32))
  }
}

/** Whether the host of that PeerId signed it. */
export function isSignedBy(peer: string, input: Uint8Array, signature: Uint8Array): boolean {
  const raw = rawKeyOf(peer)
  if (raw === undefined) return false
  const x = Buffer.from(raw).toString('base64url')
  return verify(null, input, createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' }), signature)
}

/** Whether the text is a PeerId whose host can vouch for keys. */
export function isHost(peer: string): boolean {
  return rawKeyOf(peer) !== undefined
}

/** The Ed25519 key that the PeerId is made of. */
function rawKeyOf(peer: string): Uint8Array | undefined {
  try {
    const { publicKey } = peerIdFromString(peer)
    return publicKey?.type === 'Ed25519' ? publicKey.raw : undefined
  } catch {
    return undefined
  }
}
