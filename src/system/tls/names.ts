/** Derives the name under which the holder of a certificate appears in access rules. */

import { id_ce_subjectAltName, SubjectAlternativeName } from '@peculiar/asn1-x509'
import { extensionOf, parseCertificate } from './der.ts'

/** Subject alternative name types in order of preference. URI is first because SPIFFE ids are URIs. */
const KINDS = ['uniformResourceIdentifier', 'dNSName', 'rfc822Name', 'iPAddress'] as const
/** Quotes, separators and anything but printable ASCII. Released nodes give no role for such a name either. */
const UNSAFE = /[^ -~]|["',\\]/

/** Undefined if the certificate is malformed or has no usable name. The subject and other name types never count. */
export function certifiedName(certificate: { readonly raw: Uint8Array }): string | undefined {
  try {
    const names = extensionOf(parseCertificate(certificate), id_ce_subjectAltName, SubjectAlternativeName) ?? []
    const kind = KINDS.find((each) => names.some((name) => name[each]))
    const name = kind && names.find((each) => each[kind])![kind]!
    if (name === undefined || UNSAFE.test(name)) return undefined
    return kind === 'iPAddress' && name.includes(':') ? spelledOut(name) : name
  } catch {
    return undefined
  }
}

/** Access rules name an IPv6 address as OpenSSL prints it: eight groups in upper case. */
function spelledOut(address: string): string {
  const [head = [], tail = []] = address.split('::').map((half) => half.split(':').filter(Boolean))
  return [...head, ...Array(8 - head.length - tail.length).fill(0), ...tail].join(':').toUpperCase()
}
