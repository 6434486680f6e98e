/** A revocation list together with the authority whose signature on it has been verified. */

import { createHash, type X509Certificate } from 'node:crypto'
import type { ListSummary } from '../../../../protocols/roles/messages.ts'
import { type RevocationList, readRevocationList, readSignature } from '../../../system/tls/crl-reader.ts'
import { isListOf, isSignedBy } from '../../../system/tls/crl-signature.ts'
import { serialOf } from '../../../system/tls/revocations.ts'
import { type AuthorityPath, isIssuedBy } from '../../../system/tls/trust-store.ts'

export interface SignedList extends ListSummary {
  readonly content: RevocationList
  readonly signer: AuthorityPath
}

/** Undefined unless one of the authorities has signed the list. The entries of a forgery are never parsed. */
export function verifyList(der: Uint8Array, authorities: readonly AuthorityPath[]): SignedList | undefined {
  try {
    const signature = readSignature(der)
    const signer = authorities.find(([one]) => isListOf(signature, one) && isSignedBy(signature, one.publicKey))
    return signer && describe(readRevocationList(der), signer)
  } catch {
    return undefined
  }
}

export function revokes({ content, signer }: SignedList, certificate: X509Certificate): boolean {
  return content.serials.has(serialOf(certificate)) && isIssuedBy(certificate, signer[0])
}

/** Whether `older` revokes a certificate that `newer` does not. */
export function hasExtraEntries(older: SignedList, newer: SignedList): boolean {
  return older.content.serials.values().some((serial) => !newer.content.serials.has(serial))
}

function describe(content: RevocationList, signer: AuthorityPath): SignedList {
  const { der, signed, number, base, from, serials } = content
  const key = signer[0].publicKey.export({ type: 'spki', format: 'der' })
  // Numbers and times may disagree, so lists without a number form a series of their own.
  const series = digestOf(key, Uint8Array.of(number === '' ? 0 : 1), content.coverage)
  // The id omits the signature, because anyone can derive a second ECDSA signature from the first.
  const id = digestOf(key, signed)
  const issued = Math.max(0, from)
  return { id, series, number, base, issued, entries: serials.size, bytes: der.length, content, signer }
}

export function digestOf(...parts: readonly (Uint8Array | string)[]): string {
  return parts.reduce((hash, part) => hash.update(part), createHash('sha256')).digest('hex')
}
