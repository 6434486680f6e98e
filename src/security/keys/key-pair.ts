/** Derives an agent's signing and agreement keys from a secret, and certifies them with the host key. */

import { createPublicKey, sign } from 'node:crypto'
import type { SigningAlgorithm } from '../../../protocols/keys/messages.ts'
import { signCertificate } from '../../../protocols/keys/signed.ts'
import { privateKeyOf } from '../../system/private-key.ts'
import { certificateOf } from './certificate.ts'
import type { Validity } from './core/key-ring.ts'
import type { HostKey } from './host-key.ts'
import type { OwnKey } from './types.ts'

/** Bytes of each private key. */
export const SECRET_BYTES = 32

export interface KeyPair extends OwnKey, Validity {
  /** The signing key followed by the X25519 key. */
  readonly secret: Uint8Array
}

interface Holder {
  readonly peer: string
  readonly agent: string
  readonly algorithm: SigningAlgorithm
}

/** `secret` must be 64 random bytes. */
export function createPair(host: HostKey, holder: Holder, secret: Uint8Array, term: Validity): KeyPair {
  const { from, renewal, until } = term
  const signing = privateKeyOf(holder.algorithm, secret.subarray(0, SECRET_BYTES))
  const agreement = privateKeyOf('x25519', secret.subarray(SECRET_BYTES))
  const statement = {
    ...holder,
    from,
    renewal,
    until,
    verification: createPublicKey(signing).export({ type: 'spki', format: 'der' }),
    agreement: new Uint8Array(Buffer.from(createPublicKey(agreement).export({ format: 'jwk' }).x!, 'base64url'))
  }
  const certificate = certificateOf(statement, signCertificate(statement, host.sign))
  const signer = { key: signing, dsaEncoding: 'ieee-p1363' } as const
  const algorithm = holder.algorithm === 'p256' ? 'sha256' : null
  return { ...term, certificate, secret, agreement, sign: (bytes) => sign(algorithm, bytes, signer) }
}
