import { pack, unpackControl } from '../envelope/messagepack.ts'
import {
  AGREEMENT_BYTES,
  CERTIFICATE_DOMAIN,
  MAX_PUBLIC_KEY_BYTES,
  MAX_SIGNED_BYTES,
  REVOCATION_DOMAIN,
  SIGNATURE_BYTES
} from './constants.ts'
import { fields } from './fields.ts'
import type { Certificate, Revocation, SigningAlgorithm } from './messages.ts'

/** Signs and parses certificates and revocations. The form `[bytes, signature]` preserves the exact signed bytes. */

/** Signs synchronously. */
export type Sign = (input: Uint8Array) => Uint8Array

/** An unverified statement. The caller must check `signature` over `input` against `signer`. */
export interface Statement<T> {
  readonly said: T
  readonly signer: string
  readonly input: Uint8Array
  readonly signature: Uint8Array
}

const ALGORITHMS: readonly SigningAlgorithm[] = ['ed25519', 'p256']

export function signCertificate(certificate: Certificate, sign: Sign): Uint8Array {
  const { peer, agent, algorithm, verification, agreement, from, renewal, until } = certificate
  const said = [peer, agent, ALGORITHMS.indexOf(algorithm), verification, agreement, from, renewal, until]
  return signed(CERTIFICATE_DOMAIN, said, sign)
}

/** Parses without verifying the signature. Throws `ERR_MALFORMED`. */
export function readCertificate(blob: Uint8Array): Statement<Certificate> {
  const { said, ...proof } = opened(CERTIFICATE_DOMAIN, blob)
  const [peer, agent, algorithm, verification, agreement, from, renewal, until] = fields.tuple(said, 8)
  const certificate = {
    peer: fields.peer(peer),
    agent: fields.agent(agent),
    algorithm: ALGORITHMS[fields.count(algorithm, 'an algorithm', ALGORITHMS.length - 1)]!,
    verification: Uint8Array.from(fields.bytes(verification, MAX_PUBLIC_KEY_BYTES, 'a public key')),
    agreement: fields.exactly(agreement, AGREEMENT_BYTES, 'an X25519 key'),
    from: fields.count(from),
    renewal: fields.count(renewal),
    until: fields.count(until)
  }
  if (certificate.until <= certificate.from) throw fields.malformed('an expiry after the start time')
  return { said: certificate, signer: certificate.peer, ...proof }
}

export function signRevocation({ issuer, peer, key, at, until }: Revocation, sign: Sign): Uint8Array {
  return signed(REVOCATION_DOMAIN, [issuer, peer, key ?? null, at, until], sign)
}

/** Parses without verifying the signature. Throws `ERR_MALFORMED`. */
export function readRevocation(blob: Uint8Array): Statement<Revocation> {
  const { said, ...proof } = opened(REVOCATION_DOMAIN, blob)
  const [issuer, peer, key, at, until] = fields.tuple(said, 5)
  const revocation = {
    issuer: fields.peer(issuer),
    peer: fields.peer(peer),
    key: key === null ? undefined : fields.id(key),
    at: fields.count(at),
    until: fields.count(until)
  }
  return { said: revocation, signer: revocation.issuer, ...proof }
}

function signed(domain: string, said: readonly unknown[], sign: Sign): Uint8Array {
  const bytes = pack(said)
  return Uint8Array.from(pack([bytes, sign(inputOf(domain, bytes))]))
}

function opened(domain: string, blob: Uint8Array) {
  if (blob.byteLength > MAX_SIGNED_BYTES) throw fields.malformed('a shorter statement')
  const [bytes, signature] = fields.tuple(unpackControl(blob), 2)
  const said = fields.bytes(bytes)
  return {
    said: unpackControl(said),
    input: inputOf(domain, said),
    signature: fields.exactly(signature, SIGNATURE_BYTES, 'a signature')
  }
}

function inputOf(domain: string, bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.from(domain), bytes])
}
