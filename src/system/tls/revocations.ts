import { constants, type KeyObject, verify, type X509Certificate } from 'node:crypto'
import { type Certificate, KeyUsageFlags } from '@peculiar/asn1-x509'
import { type RevocationList, readRevocationList, serialKey } from './crl-reader.ts'
import { gapIn } from './crl-scope.ts'
import { nameKey, parseCertificate, permitsUsage } from './der.ts'

const PEM_LABELS = /-----[^-]+-----/g

/** Parsed certificate revocation lists (CRLs). */
export class RevocationLists {
  readonly #lists: readonly RevocationList[]

  constructor(lists: readonly string[]) {
    this.#lists = lists.map((list) => readRevocationList(Buffer.from(list.replace(PEM_LABELS, ''), 'base64')))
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
    const authority = parseCertificate(issuer)
    const name = nameKey(authority.tbsCertificate.subject)
    const lists = this.#lists.filter((list) => list.issuer === name && isSignedBy(list, issuer.publicKey))
    if (lists.length === 0 || !permitsUsage(authority, KeyUsageFlags.cRLSign)) return 'unlisted'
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

  /** Like `has`, but also true if an authority above the certificate is revoked. `issuers` holds the candidates. */
  hasInChain(certificate: X509Certificate, issuers: readonly X509Certificate[]): boolean {
    if (this.has(certificate)) return true
    const parents = issuers.filter((issuer) => certificate.checkIssued(issuer))
    const rest = issuers.filter((issuer) => !parents.includes(issuer))
    return parents.length > 0 && parents.every((parent) => this.hasInChain(parent, rest))
  }
}

function includes({ serials }: RevocationList, { tbsCertificate }: Certificate): boolean {
  return serials.has(serialKey(Buffer.from(tbsCertificate.serialNumber).toString('hex')))
}

function isSignedBy({ scheme, signed, signature }: RevocationList, key: KeyObject): boolean {
  if (scheme === undefined) return false
  const padding = scheme.isPss ? { padding: constants.RSA_PKCS1_PSS_PADDING } : {}
  try {
    return verify(scheme.hash, signed, { key, ...padding }, signature)
  } catch {
    // The algorithm does not fit the key.
    return false
  }
}
