/** Signs and parses certificates and revocations. The form `[bytes, signature]` preserves the exact signed bytes. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { CERTIFICATE_DOMAIN, MAX_SIGNED_BYTES, REVOCATION_DOMAIN, SIGNATURE_BYTES } from './constants.ts'
import { CERTIFICATE, type Certificate, REVOCATION, type Revocation } from './messages.ts'

/** Signs synchronously. */
export type Sign = (input: Uint8Array) => Uint8Array

/** An unverified statement. The caller must check `signature` over `input` against `signer`. */
export interface Statement<T> {
  /** The decoded fields that the signature covers. */
  readonly claims: T
  readonly signer: string
  readonly input: Uint8Array
  readonly signature: Uint8Array
}

const SIGNED = f.tuple(f.bytes(), f.copiedBytes(SIGNATURE_BYTES, SIGNATURE_BYTES))

const blobs = codecOf('signed statement', SIGNED, { maxBytes: MAX_SIGNED_BYTES })
const certificates = codecOf('certificate', CERTIFICATE)
const revocations = codecOf('revocation', REVOCATION)

export function signCertificate(certificate: Certificate, sign: Sign): Uint8Array {
  return signed(CERTIFICATE_DOMAIN, certificates.encode(certificate), sign)
}

/** Parses without verifying the signature. Throws `ERR_MALFORMED`. */
export function readCertificate(blob: Uint8Array): Statement<Certificate> {
  const [bytes, signature] = blobs.decode(blob)
  const claims = certificates.decode(bytes)
  return { claims, signer: claims.peer, input: inputOf(CERTIFICATE_DOMAIN, bytes), signature }
}

export function signRevocation(revocation: Revocation, sign: Sign): Uint8Array {
  return signed(REVOCATION_DOMAIN, revocations.encode(revocation), sign)
}

/** Parses without verifying the signature. Throws `ERR_MALFORMED`. */
export function readRevocation(blob: Uint8Array): Statement<Revocation> {
  const [bytes, signature] = blobs.decode(blob)
  const claims = revocations.decode(bytes)
  return { claims, signer: claims.issuer, input: inputOf(REVOCATION_DOMAIN, bytes), signature }
}

function signed(domain: string, bytes: Uint8Array, sign: Sign): Uint8Array {
  return Uint8Array.from(blobs.encode([bytes, sign(inputOf(domain, bytes))]))
}

function inputOf(domain: string, bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.from(domain), bytes])
}
