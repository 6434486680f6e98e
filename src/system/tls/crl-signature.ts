/** Checks which authority has signed a revocation list. */

import { constants, type KeyObject, verify, type X509Certificate } from 'node:crypto'
import { KeyUsageFlags } from '@peculiar/asn1-x509'
import type { ListSignature } from './crl-reader.ts'
import { nameKey, parseCertificate, permitsUsage } from './der.ts'

/** The `nameKey` of each authority, or false if it may not sign lists. */
const listIssuers = new WeakMap<X509Certificate, string | false>()

/** Whether the list names the authority, and the authority may sign lists. */
export function isListOf({ issuer }: ListSignature, authority: X509Certificate): boolean {
  if (!listIssuers.has(authority)) {
    const parsed = parseCertificate(authority)
    listIssuers.set(authority, permitsUsage(parsed, KeyUsageFlags.cRLSign) && nameKey(parsed.tbsCertificate.subject))
  }
  return listIssuers.get(authority) === issuer
}

export function isSignedBy({ scheme, signed, signature }: ListSignature, key: KeyObject): boolean {
  if (scheme === undefined) return false
  const padding = scheme.isPss ? { padding: constants.RSA_PKCS1_PSS_PADDING } : {}
  try {
    return verify(scheme.hash, signed, { key, ...padding }, signature)
  } catch {
    // The algorithm does not fit the key.
    return false
  }
}
