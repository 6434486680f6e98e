/**
 * Validates certificate chains outside a TLS handshake (RFC 5280 §6). Node.js exposes OpenSSL's path validation only
 * to handshakes, which need the private key, and the X.509 library only builds chains. OpenSSL checks each signature
 * and issuer name here. The extensions are read only of certificates that a trusted key has signed.
 */

import { type KeyObject, X509Certificate } from 'node:crypto'
import {
  BasicConstraints,
  ExtendedKeyUsage,
  id_ce_basicConstraints,
  id_ce_extKeyUsage,
  id_kp_clientAuth,
  KeyUsageFlags
} from '@peculiar/asn1-x509'
import { extensionOf, parseCertificate, permitsUsage, schemeOf } from './der.ts'
import { certifiedName } from './names.ts'
import type { RevocationLists } from './revocations.ts'
import { isSupportedKey, SUPPORTED_KEYS } from './signatures.ts'

/** A validity period in Unix time (ms). */
export interface Validity {
  readonly from: number
  readonly until: number
}

/** A valid chain. The caller compares its period, in which all its certificates are valid, with the time. */
export interface TrustedChain extends Validity {
  readonly name: string
  readonly key: KeyObject
}

/** `detail` completes the sentence "The certificate …". */
export interface ChainProblem {
  readonly reason: 'untrusted' | 'revoked' | 'invalid'
  readonly detail: string
}

/** An authority's certificate, followed by its issuers up to an anchor. */
export type AuthorityPath = readonly [X509Certificate, ...X509Certificate[]]

/** Whether a list from outside the `crl` option revokes the certificate. Such lists need not cover anything. */
export type RevocationCheck = (certificate: X509Certificate) => boolean

/** Key usage, subject alternative name, basic constraints, certificate policies and extended key usage. */
const UNDERSTOOD = new Set(['2.5.29.15', '2.5.29.17', '2.5.29.19', '2.5.29.32', '2.5.29.37'])
/** Name and policy constraints. Ignoring one would widen an authority's powers, even if it is not marked critical. */
const CONSTRAINTS = new Set(['2.5.29.30', '2.5.29.36'])
const CLIENT_USAGES: readonly unknown[] = [id_kp_clientAuth, '2.5.29.37.0']

/** Trusted authorities and their revocation lists. Every certificate in `ca` is a trust anchor, root or not. */
export class TrustStore {
  readonly #anchors: readonly X509Certificate[]
  readonly #revocations: RevocationLists | undefined
  readonly #revokes: RevocationCheck

  constructor(
    anchors: readonly X509Certificate[],
    revocations: RevocationLists | undefined,
    revokes: RevocationCheck = () => false
  ) {
    this.#revokes = revokes
    this.#anchors = anchors
    this.#revocations = revocations
  }

  /**
   * `chain` holds DER certificates, each followed by its issuer. If several anchors fit, as when an authority has been
   * renewed, `now` selects among them. Never throws.
   */
  validate(chain: readonly Uint8Array[], now: number): TrustedChain | ChainProblem {
    try {
      const results = this.#pathsOf(chain.map((der) => new X509Certificate(der))).map((path) => this.#check(path))
      const trusted = results.filter((result) => 'name' in result).sort((a, b) => b.until - a.until)
      return trusted.find(({ from }) => from <= now) ?? trusted[0] ?? results[0] ?? UNTRUSTED
    } catch {
      return { reason: 'invalid', detail: 'cannot be parsed' }
    }
  }

  /** Each path ends in an anchor. Signatures are checked from there down, so no untrusted key is ever used. */
  #pathsOf(chain: readonly X509Certificate[]): X509Certificate[][] {
    const paths = chain.flatMap((_, top) => this.#anchors.map((anchor) => [...chain.slice(0, top + 1), anchor]))
    return paths.filter((path) => path.findLastIndex((one, i) => i > 0 && !isIssuedBy(path[i - 1]!, one)) < 0)
  }

  #check(path: readonly X509Certificate[]): TrustedChain | ChainProblem {
    const leaf = path[0]!
    for (const [depth, certificate] of path.entries()) {
      const subject = depth === 0 ? '' : `has an issuer, ${subjectOf(certificate)}, that `
      const problem = problemOf(certificate, depth, depth === path.length - 1)
      if (problem !== undefined) return { reason: 'invalid', detail: subject + problem }
      const issuer = path[depth + 1]
      const status = issuer && this.#statusOf(certificate, issuer)
      if (status === 'revoked' || (issuer === undefined && this.#isRevoked(certificate, this.#anchors)))
        return { reason: 'revoked', detail: `${subject}is revoked` }
      if (status === 'unlisted' && depth === 0)
        return { reason: 'untrusted', detail: `is from ${subjectOf(path[1]!)}, which has signed no list in crl` }
      if (typeof status === 'object')
        return {
          reason: 'untrusted',
          detail: `${subject}is not covered by crl: the list of ${subjectOf(issuer!)} ${status.gap}`
        }
    }
    const name = certifiedName(leaf)
    if (name === undefined) return { reason: 'invalid', detail: 'has no subject alternative name' }
    return { name, key: leaf.publicKey, ...validityOf(path) }
  }

  #statusOf(certificate: X509Certificate, issuer: X509Certificate): ReturnType<RevocationLists['statusOf']> {
    return this.#revokes(certificate) ? 'revoked' : (this.#revocations?.statusOf(certificate, issuer) ?? 'good')
  }

  /** An intermediate that is itself an anchor can be revoked by the anchors above it, which are among `others`. */
  #isRevoked(anchor: X509Certificate, others: readonly X509Certificate[]): boolean {
    if (this.#anchors.length === 1 || isIssuedBy(anchor, anchor)) return false
    const issuers = others.filter((other) => isIssuedBy(anchor, other))
    const rest = others.filter((other) => !issuers.includes(other))
    const revokes = (issuer: X509Certificate): boolean =>
      this.#statusOf(anchor, issuer) === 'revoked' || this.#isRevoked(issuer, rest)
    return issuers.length > 0 && issuers.every(revokes)
  }
}

const UNTRUSTED: ChainProblem = { reason: 'untrusted', detail: 'is not from an authority in ca' }

/** The period in which all the certificates are valid. */
export function validityOf(certificates: readonly X509Certificate[]): Validity {
  return {
    from: Math.max(...certificates.map(({ validFromDate }) => validFromDate.getTime())),
    until: Math.min(...certificates.map(({ validToDate }) => validToDate.getTime()))
  }
}

export function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)
}

/** `depth` is 0 for the leaf. The signature on an anchor does not matter. */
function problemOf(certificate: X509Certificate, depth: number, isAnchor: boolean): string | undefined {
  if (!isSupportedKey(certificate.publicKey)) return `has a key that is not ${SUPPORTED_KEYS}`
  const parsed = parseCertificate(certificate)
  const scheme = schemeOf(parsed.signatureAlgorithm)
  if (!isAnchor && (scheme === undefined || scheme.hash === 'sha1'))
    return `has a weak or unknown signature (${scheme?.hash ?? parsed.signatureAlgorithm.algorithm})`
  const unknown = parsed.tbsCertificate.extensions?.find(({ extnID, critical }) =>
    critical ? !UNDERSTOOD.has(extnID) : CONSTRAINTS.has(extnID)
  )
  if (unknown !== undefined) return `has the unsupported extension ${unknown.extnID}`
  if (
    extensionOf(parsed, id_ce_extKeyUsage, ExtendedKeyUsage)?.some((usage) => CLIENT_USAGES.includes(usage)) === false
  )
    return 'has extended key usages without client authentication'
  const needed = depth === 0 ? KeyUsageFlags.digitalSignature : KeyUsageFlags.keyCertSign
  if (!permitsUsage(parsed, needed)) return `lacks the key usage ${KeyUsageFlags[needed]}`
  if (depth === 0) return undefined
  const constraints = extensionOf(parsed, id_ce_basicConstraints, BasicConstraints)
  if (constraints?.cA !== true) return 'is not a certificate authority'
  return depth - 1 > (constraints.pathLenConstraint ?? depth) ? 'may not have so many authorities below it' : undefined
}

export function subjectOf({ subject = '' }: X509Certificate): string {
  return subject.replaceAll('\n', ', ')
}
