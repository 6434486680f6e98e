import { createPublicKey, hash, type KeyObject, verify } from 'node:crypto'
import { pack } from '../../../protocols/envelope/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Certificate, SigningAlgorithm } from '../../../protocols/keys/messages.ts'
import { readCertificate } from '../../../protocols/keys/signed.ts'
import { unpooled } from '../../base/unpooled.ts'
import { isSignedBy } from './host-key.ts'
import type { KeyCertificate } from './types.ts'

const ID_BYTES = 16

/**
 * A certificate as it came, its host's signature checked unless it is `known`, whatever its time. Throws `ERR_UNTRUSTED`, also
 * for what is none.
 */
export function openCertificate(blob: Uint8Array, known: (id: string) => KeyCertificate | undefined): KeyCertificate {
  const { said, signer, input, signature } = read(blob)
  const before = known(idOf(said))
  if (before !== undefined && Buffer.compare(before.blob, blob) === 0) return before
  if (isSignedBy(signer, input, signature)) return certificateOf(said, Uint8Array.from(blob))
  const { peer, agent } = said
  throw untrusted(`the certificate of ${agent} is not signed by its host`, { reason: 'forged', peer, agent })
}

/** Parses a certificate whose signature was checked before. */
export function reopenCertificate(blob: Uint8Array): KeyCertificate {
  return certificateOf(read(blob).said, blob)
}

/** One that this node itself has signed, or checked before. */
export function certificateOf(said: Certificate, blob: Uint8Array): KeyCertificate {
  const { peer, agent, algorithm, from, renewal, until } = said
  const agreement = unpooled(said.agreement)
  const verification = publicKeyOf(algorithm, said.verification)
  return { id: idOf(said), peer, agent, algorithm, verification, agreement, from, renewal, until, blob: unpooled(blob) }
}

/** Whose it is counts: public keys are there for everybody to vouch for, and nobody is to be taken for another by them. */
function idOf({ peer, agent, verification, agreement }: Certificate): string {
  const digest = hash('sha256', pack([peer, agent, verification, agreement]), 'buffer')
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
    throw untrusted('no certificate of an agent', undefined, cause)
  }
}

const KEY_TYPES = { ed25519: 'ed25519', p256: 'ec' } as const

function publicKeyOf(algorithm: SigningAlgorithm, spki: Uint8Array): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' })
    const curve = key.asymmetricKeyDetails?.namedCurve
    if (key.asymmetricKeyType === KEY_TYPES[algorithm] && (algorithm !== 'p256' || curve === 'prime256v1')) return key
  } catch (cause) {
    throw untrusted('a certificate with a key that is none', undefined, cause)
  }
  throw untrusted(`a certificate whose key is not of ${algorithm}`)
}
