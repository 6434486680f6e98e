/** Decides which certificates a revocation list covers, and for which reasons (RFC 5280 §5.2.5 and §6.3.3). */

import * as x509 from '@peculiar/asn1-x509'
import { extensionOf, nameKey } from './der.ts'

/** The bits of `ReasonFlags`, without the unused first one. */
const ALL_REASONS = 0x1fe

/**
 * Returns why lists of these scopes leave the certificate's status open, or undefined if together they cover it.
 * The lists are those of its issuer.
 */
export function gapIn(
  scopes: readonly x509.IssuingDistributionPoint[],
  certificate: x509.Certificate
): string | undefined {
  const { issuer } = certificate.tbsCertificate
  const isAuthority = extensionOf(certificate, x509.id_ce_basicConstraints, x509.BasicConstraints)?.cA === true
  const ofKind = scopes.filter((scope) => !(isAuthority ? scope.onlyContainsUserCerts : scope.onlyContainsCACerts))
  if (ofKind.length === 0) return `is only for ${isAuthority ? 'end-entity' : 'CA'} certificates`
  const points = extensionOf(certificate, x509.id_ce_cRLDistributionPoints, x509.CRLDistributionPoints) ?? []
  // The issuer's names are an implicit distribution point of every certificate.
  const aliases = extensionOf(certificate, x509.id_ce_issuerAltName, x509.IssueAlternativeName) ?? []
  const implicit: x509.DistributionPoint = { distributionPoint: { fullName: [{ directoryName: issuer }, ...aliases] } }
  let covered = 0
  for (const { distributionPoint, onlySomeReasons } of ofKind) {
    const names = distributionPoint && namesOf(distributionPoint, issuer)
    for (const { distributionPoint: own = {}, reasons, cRLIssuer } of [...points, implicit]) {
      if (cRLIssuer || (names && !namesOf(own, issuer).some((name) => names.includes(name)))) continue
      covered |= (onlySomeReasons?.toNumber() ?? ALL_REASONS) & (reasons?.toNumber() ?? ALL_REASONS)
    }
  }
  if ((covered & ALL_REASONS) === ALL_REASONS) return undefined
  return covered === 0 ? 'is for another distribution point' : 'is only for some revocation reasons'
}

function namesOf(
  { fullName = [], nameRelativeToCRLIssuer: last }: x509.DistributionPointName,
  issuer: x509.Name
): string[] {
  if (last !== undefined) return [nameKey([...issuer, last])]
  return Array.from(fullName, ({ directoryName, uniformResourceIdentifier: uri, dNSName }) =>
    directoryName ? nameKey(directoryName) : (uri ?? dNSName ?? '')
  ).filter(Boolean)
}
