/** Parses and verifies agent key certificates, which are signed by the agent's host. */

import nodeCrypto, { createPublicKey, type KeyObject, verify } from 'node:crypto'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Certificate, SigningAlgorithm } from '../../../protocols/keys/messages.ts'
import { readCertificate } from '../../../protocols/keys/signed.ts'
import { unpooled } from '../../base/unpooled.ts'
import { isSignedBy } from './host-key.ts'
import type { KeyCertificate } from './types.ts'

const ID_BYTES = 16

/**
 * Verifies the signature unless the certificate is `known`. Does not check validity times. Throws `ERR_UNTRUSTED` if it
 * is forged or malformed.
 */
export function openCertificate(blob: Uint8Array, known: (id: string) => KeyCertificate | undefined): KeyCertificate {
  const { claims, signer, input, signature } = read(blob)
  const before = known(idOf(claims))
  if (before !== undefined && Buffer.compare(before.blob, blob) === 0) return before
  if (isSignedBy(signer, input, signature)) return certificateOf(claims, Uint8Array.from(blob))
  const { peer, agent } = claims
  throw untrusted(`the certificate of ${agent} is not signed by its host`, { reason: 'forged', peer, agent })
}

/** Parses a certificate whose signature was checked before. */
export function reopenCertificate(blob: Uint8Array): KeyCertificate {
  return certificateOf(read(blob).claims, blob)
}

/** Builds a certificate from trusted fields, without verification. */
export function certificateOf(claims: Certificate, blob: Uint8Array): KeyCertificate {
  const { peer, agent, algorithm, from, renewal, until } = claims
  const agreement = unpooled(claims.agreement)
  const verification = publicKeyOf(algorithm, claims.verification)
  return {
    id: idOf(claims),
    peer,
    agent,
    algorithm,
    verification,
    agreement,
    from,
    renewal,
    until,
    blob: unpooled(blob)
  }
}

/** The id covers the holder, because any host could certify another agent's public keys. */
function idOf({ peer, agent, verification, agreement }: Certificate): string {
  const digest = nodeCrypto.hash('sha256', pack([peer, agent, verification, agreement]), 'buffer')
  return digest.subarray(0, ID_BYTES).toString('base64url')
}

/**
 * Whether the agent's key signed the bytes.
 *
 * @example
 * const certificate = await keys.of(peer, 'planner')
 * verifies(certificate, bytes, signature)
 */
export function verifies(
  { algorithm, verification }: KeyCertificate,
  bytes: Uint8Array,
  signature: Uint8Array
): boolean {
  if (algorithm === 'ed25519') return verify(null, bytes, verification, signature)
  return verify('sha256', bytes, { key: verification, dsaEncoding: 'ieee-p1363' }, signature)
}

export function untrusted(message: string, details?: Record<string, unknown>, cause?: unknown): MeshError {
  return new MeshError('ERR_UNTRUSTED', message, { cause, ...(details && { details }) })
}

function read(blob: Uint8Array) {
  try {
    return readCertificate(blob)
  } catch (cause) {
    throw untrusted('The agent certificate is malformed', undefined, cause)
  }
}

const KEY_TYPES = { ed25519: 'ed25519', p256: 'ec' } as const

function publicKeyOf(algorithm: SigningAlgorithm, spki: Uint8Array): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' })
    const curve = key.asymmetricKeyDetails?.namedCurve
    if (key.asymmetricKeyType === KEY_TYPES[algorithm] && (algorithm !== 'p256' || curve === 'prime256v1')) return key
  } catch (cause) {
    throw untrusted('The agent certificate has an invalid public key', undefined, cause)
  }
  throw untrusted(`The agent certificate's key is not of type ${algorithm}`)
}
