/** Signs X.509 certificates and revocation lists (RFC 5280) with a P-256 or Ed25519 key. */

import { createHash, createPublicKey, type KeyObject, sign, X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { AsnConvert, OctetString } from '@peculiar/asn1-schema'
import * as asn from '@peculiar/asn1-x509'
import { MeshError } from '../../../protocols/errors.ts'
import { extensionOf, parseCertificate } from './der.ts'
import type { Validity } from './trust-store.ts'

/** Validity is backdated by this much for peers with slow clocks. */
export const BACKDATE_MS = 300_000
const COMMON_NAME = '2.5.4.3'
const ED25519 = '1.3.101.112'
const ECDSA_SHA256 = '1.2.840.10045.4.3.2'
const INTEGER_TAG = 2
/** The parser's default limit admits only about 1,400 entries. */
const ANY_LENGTH = { berOptions: { maxNodes: Number.POSITIVE_INFINITY } }
const HOST = /^(?:\*\.)?[a-z\d_](?:[a-z\d_-]*[a-z\d])?(?:\.[a-z\d_](?:[a-z\d_-]*[a-z\d])?)*$/i

/** An authority's certificate and private key. */
export interface Signer {
  readonly certificate: X509Certificate
  readonly key: KeyObject
}

export interface CertificateFields extends Validity {
  /** The common name. */
  readonly subject: string
  /** Hexadecimal digits. */
  readonly serial: string
}

export interface ListContent {
  /** Nodes keep the list with the highest number. */
  readonly number: bigint
  /** `at` is the time of the revocation, in Unix time (ms). */
  readonly entries: readonly { readonly serial: string; readonly at: number }[]
}

/** Creates a self-signed root that can issue only leaf certificates. */
export function rootCertificate(fields: CertificateFields, key: KeyObject): X509Certificate {
  return signCertificate(fields, createPublicKey(key), nameOf(fields.subject), key, [
    extension(asn.id_ce_basicConstraints, new asn.BasicConstraints({ cA: true, pathLenConstraint: 0 }), true),
    extension(asn.id_ce_keyUsage, new asn.KeyUsage(asn.KeyUsageFlags.keyCertSign | asn.KeyUsageFlags.cRLSign), true)
  ])
}

/** Issues a server and client certificate that expires no later than its issuer. Throws as `alternativeNames` does. */
export function certificateFor(
  fields: CertificateFields,
  names: readonly string[],
  publicKey: KeyObject,
  { certificate, key }: Signer
): X509Certificate {
  const issuer = parseCertificate(certificate)
  const until = Math.min(fields.until, certificate.validToDate.getTime())
  return signCertificate({ ...fields, until }, publicKey, issuer.tbsCertificate.subject, key, [
    extension(asn.id_ce_basicConstraints, new asn.BasicConstraints(), true),
    extension(asn.id_ce_keyUsage, new asn.KeyUsage(asn.KeyUsageFlags.digitalSignature), true),
    extension(asn.id_ce_extKeyUsage, new asn.ExtendedKeyUsage([asn.id_kp_serverAuth, asn.id_kp_clientAuth])),
    extension(asn.id_ce_subjectAltName, new asn.SubjectAlternativeName(names.flatMap(alternativeNames))),
    authorityKeyOf(issuer)
  ])
}

/** Creates a list in DER. It is valid for as long as the authority, so it needs no periodic renewal. */
export function revocationList({ number, entries }: ListContent, now: number, { certificate, key }: Signer): Buffer {
  const issuer = parseCertificate(certificate)
  // The library's class for a list number holds only small ones.
  const digits = new Uint8Array(integerOf(number.toString(16)))
  const extnValue = new OctetString(Uint8Array.of(INTEGER_TAG, digits.length, ...digits))
  const revokedCertificates = entries.map(
    ({ serial, at }) =>
      new asn.RevokedCertificate({ userCertificate: integerOf(serial), revocationDate: new asn.Time(new Date(at)) })
  )
  const signatureAlgorithm = algorithmOf(key)
  const tbsCertList = new asn.TBSCertList({
    version: asn.Version.v2,
    signature: signatureAlgorithm,
    issuer: issuer.tbsCertificate.subject,
    thisUpdate: new asn.Time(new Date(now - BACKDATE_MS)),
    nextUpdate: new asn.Time(certificate.validToDate),
    ...(entries.length > 0 && { revokedCertificates }),
    crlExtensions: [authorityKeyOf(issuer), new asn.Extension({ extnID: asn.id_ce_cRLNumber, extnValue })]
  })
  const signature = signatureOf(tbsCertList, key)
  return Buffer.from(AsnConvert.serialize(new asn.CertificateList({ tbsCertList, signatureAlgorithm, signature })))
}

/** Reads an authority's own list, in order to extend it. */
export function contentOf(der: Uint8Array): ListContent {
  const { revokedCertificates = [], crlExtensions } = AsnConvert.parse(der, asn.CertificateList, ANY_LENGTH).tbsCertList
  const number = crlExtensions?.find(({ extnID }) => extnID === asn.id_ce_cRLNumber)?.extnValue.buffer
  return {
    number: number === undefined ? 0n : BigInt(`0x${Buffer.from(number).toString('hex', 2)}`),
    entries: revokedCertificates.map(({ userCertificate, revocationDate }) => ({
      serial: Buffer.from(userCertificate).toString('hex'),
      at: revocationDate.getTime().getTime()
    }))
  }
}

/** Throws `ERR_USAGE` for a value that no certificate can have as its name. */
function alternativeNames(value: string): asn.GeneralName[] {
  // Erlang matches IP addresses against DNS names.
  const dns = new asn.GeneralName({ dNSName: value })
  if (isIP(value) > 0) return [new asn.GeneralName({ iPAddress: value }), dns]
  if (HOST.test(value)) return [dns]
  if (/^[^\s@:/]+@[^\s@:/]+$/.test(value)) return [new asn.GeneralName({ rfc822Name: value })]
  if (value.includes('://') && URL.canParse(value)) return [new asn.GeneralName({ uniformResourceIdentifier: value })]
  throw new MeshError('ERR_USAGE', `${value} is neither a host, an address, a URI nor an email address`)
}

function signCertificate(
  { subject, serial, from, until }: CertificateFields,
  publicKey: KeyObject,
  issuer: asn.Name,
  key: KeyObject,
  extensions: readonly asn.Extension[]
): X509Certificate {
  const keyInfo = AsnConvert.parse(publicKey.export({ type: 'spki', format: 'der' }), asn.SubjectPublicKeyInfo)
  const signatureAlgorithm = algorithmOf(key)
  const tbsCertificate = new asn.TBSCertificate({
    version: asn.Version.v3,
    serialNumber: integerOf(serial),
    signature: signatureAlgorithm,
    issuer,
    validity: new asn.Validity({ notBefore: new Date(from - BACKDATE_MS), notAfter: new Date(until) }),
    subject: nameOf(subject),
    subjectPublicKeyInfo: keyInfo,
    extensions: new asn.Extensions([...extensions, extension(asn.id_ce_subjectKeyIdentifier, keyIdOf(keyInfo))])
  })
  const signatureValue = signatureOf(tbsCertificate, key)
  const certificate = new asn.Certificate({ tbsCertificate, signatureAlgorithm, signatureValue })
  return new X509Certificate(Buffer.from(AsnConvert.serialize(certificate)))
}

function algorithmOf(key: KeyObject): asn.AlgorithmIdentifier {
  return new asn.AlgorithmIdentifier({ algorithm: key.asymmetricKeyType === 'ed25519' ? ED25519 : ECDSA_SHA256 })
}

function signatureOf(content: object, key: KeyObject): ArrayBuffer {
  const hash = key.asymmetricKeyType === 'ed25519' ? null : 'sha256'
  return Uint8Array.from(sign(hash, Buffer.from(AsnConvert.serialize(content)), key)).buffer
}

function nameOf(commonName: string): asn.Name {
  const value = new asn.AttributeValue({ utf8String: commonName })
  return new asn.Name([
    new asn.RelativeDistinguishedName([new asn.AttributeTypeAndValue({ type: COMMON_NAME, value })])
  ])
}

function extension(extnID: string, value: object, critical = false): asn.Extension {
  return new asn.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) })
}

/** The first method of RFC 5280 §4.2.1.2. */
function keyIdOf({ subjectPublicKey }: asn.SubjectPublicKeyInfo): asn.SubjectKeyIdentifier {
  return new asn.SubjectKeyIdentifier(
    Uint8Array.from(createHash('sha1').update(Buffer.from(subjectPublicKey)).digest())
  )
}

function authorityKeyOf(issuer: asn.Certificate): asn.Extension {
  const keyIdentifier =
    extensionOf(issuer, asn.id_ce_subjectKeyIdentifier, asn.SubjectKeyIdentifier) ??
    keyIdOf(issuer.tbsCertificate.subjectPublicKeyInfo)
  return extension(asn.id_ce_authorityKeyIdentifier, new asn.AuthorityKeyIdentifier({ keyIdentifier }))
}

/** The content of a non-negative DER integer: the fewest bytes whose first bit is 0. */
function integerOf(hex: string): ArrayBuffer {
  const value = BigInt(`0x${hex}`)
  const bytes = Math.floor(value.toString(2).length / 8) + 1
  return Uint8Array.from(Buffer.from(value.toString(16).padStart(2 * bytes, '0'), 'hex')).buffer
}
