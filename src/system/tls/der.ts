/**
 * Reads the parts of certificates and revocation lists that node:crypto does not expose. It uses the ASN.1 schemas
 * directly, because `@peculiar/x509` needs a polyfill that changes the process's `Reflect`.
 */

import { RsaSaPssParams } from '@peculiar/asn1-rsa'
import { AsnConvert } from '@peculiar/asn1-schema'
import {
  type AlgorithmIdentifier,
  Certificate,
  id_ce_keyUsage,
  KeyUsage,
  type KeyUsageFlags,
  type Name
} from '@peculiar/asn1-x509'

export interface SignatureScheme {
  /** The digest's name in node:crypto. Ed25519 has none. */
  readonly hash: string | null
  readonly isPss: boolean
}

const ED25519 = '1.3.101.112'
const RSA_PSS = '1.2.840.113549.1.1.10'
/** The digest of each ECDSA and RSA signature algorithm, and the digests' own identifiers, which PSS uses. */
const HASHES: Readonly<Record<string, string>> = {
  '1.2.840.10045.4.1': 'sha1',
  '1.2.840.10045.4.3.2': 'sha256',
  '1.2.840.10045.4.3.3': 'sha384',
  '1.2.840.10045.4.3.4': 'sha512',
  '1.2.840.113549.1.1.5': 'sha1',
  '1.2.840.113549.1.1.11': 'sha256',
  '1.2.840.113549.1.1.12': 'sha384',
  '1.2.840.113549.1.1.13': 'sha512',
  '1.3.14.3.2.26': 'sha1',
  '2.16.840.1.101.3.4.2.1': 'sha256',
  '2.16.840.1.101.3.4.2.2': 'sha384',
  '2.16.840.1.101.3.4.2.3': 'sha512'
}

/** Throws if the certificate is malformed. */
export function parseCertificate({ raw }: { readonly raw: Uint8Array }): Certificate {
  return AsnConvert.parse(raw, Certificate)
}

export function extensionOf<T>({ tbsCertificate }: Certificate, id: string, schema: new () => T): T | undefined {
  const extension = tbsCertificate.extensions?.find(({ extnID }) => extnID === id)
  return extension && AsnConvert.parse(extension.extnValue, schema)
}

/** A certificate without the key usage extension permits every usage. */
export function permitsUsage(certificate: Certificate, usage: KeyUsageFlags): boolean {
  return ((extensionOf(certificate, id_ce_keyUsage, KeyUsage)?.toNumber() ?? usage) & usage) !== 0
}

/** Undefined for an unknown algorithm. */
export function schemeOf({ algorithm, parameters }: AlgorithmIdentifier): SignatureScheme | undefined {
  if (algorithm === ED25519) return { hash: null, isPss: false }
  const isPss = algorithm === RSA_PSS
  const hash =
    HASHES[isPss && parameters ? AsnConvert.parse(parameters, RsaSaPssParams).hashAlgorithm.algorithm : algorithm]
  return hash === undefined ? undefined : { hash, isPss }
}

/** Equal for two distinguished names that differ only in the ASN.1 types of their strings. */
export function nameKey(name: Readonly<Name>): string {
  return JSON.stringify(Array.from(name, (part) => Array.from(part, ({ type, value }) => [type, value.toString()])))
}
