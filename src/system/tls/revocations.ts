import type { X509Certificate } from 'node:crypto'
import type { Certificate } from '@peculiar/asn1-x509'
import { type RevocationList, readRevocationList, serialKey } from './crl-reader.ts'
import { gapIn } from './crl-scope.ts'
import { isListOf, isSignedBy } from './crl-signature.ts'
import { nameKey, parseCertificate } from './der.ts'

const PEM_LABELS = /-----[^-]+-----/g

/** Parsed certificate revocation lists (CRLs). */
export class RevocationLists {
  readonly #lists: readonly RevocationList[]

  constructor(lists: readonly string[]) {
    this.#lists = lists.map((list) => readRevocationList(derOf(list)))
  }

  get ders(): Uint8Array[] {
    return this.#lists.map(({ der }) => der)
  }

  /** The `flaw` of each list, in the order given. */
  get flaws(): (string | undefined)[] {
    return this.#lists.map(({ flaw }) => flaw)
  }

  /** Issue time of the oldest list, in Unix time (ms). */
  get from(): number {
    return Math.min(...this.#lists.map(({ from }) => from))
  }

  /** Earliest expiry in Unix time (ms). After it, TLS rejects all certificates of that list's authority. */
  get until(): number {
    return Math.min(...this.#lists.map(({ until }) => until))
  }

  /**
   * Considers only the lists that `issuer` has signed, whatever their dates. `'unlisted'` means that there is none, and
   * `gap` says why they do not cover the certificate. Any of them can revoke it.
   */
  statusOf(certificate: X509Certificate, issuer: X509Certificate): 'good' | 'revoked' | 'unlisted' | { gap: string } {
    const lists = this.#lists.filter((list) => isListOf(list, issuer) && isSignedBy(list, issuer.publicKey))
    if (lists.length === 0) return 'unlisted'
    const parsed = parseCertificate(certificate)
    if (lists.some((list) => includes(list, parsed))) return 'revoked'
    const scopes = lists.filter(({ flaw }) => flaw === undefined).map(({ scope }) => scope)
    const gap = scopes.length === 0 ? lists[0]!.flaw : gapIn(scopes, parsed)
    return gap === undefined ? 'good' : { gap }
  }

  /** Fails closed: a certificate that cannot be parsed counts as revoked. */
  has(certificate: Pick<X509Certificate, 'raw'>): boolean {
    try {
      const parsed = parseCertificate(certificate)
      const issuer = nameKey(parsed.tbsCertificate.issuer)
      return this.#lists.some((list) => list.issuer === issuer && includes(list, parsed))
    } catch {
      return true
    }
  }
}

function includes({ serials }: RevocationList, { tbsCertificate }: Certificate): boolean {
  return serials.has(serialKey(Buffer.from(tbsCertificate.serialNumber).toString('hex')))
}

export function derOf(pem: string): Buffer {
  return Buffer.from(pem.replace(PEM_LABELS, ''), 'base64')
}

/** The certificate's `serialKey`. Node.js gives a negative number's magnitude, and a list has its two's complement. */
export function serialOf(certificate: X509Certificate): string {
  const { serialNumber } = certificate
  if (!serialNumber.startsWith('-')) return serialKey(serialNumber.toLowerCase())
  const value = -BigInt(`0x${serialNumber.slice(1)}`)
  const bytes = Math.floor((~value).toString(2).length / 8) + 1
  return BigInt.asUintN(8 * bytes, value).toString(16)
}
