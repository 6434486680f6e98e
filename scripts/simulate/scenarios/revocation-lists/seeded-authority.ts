/** Certificates and revocation lists whose bytes depend only on their names, for simulations and tests. */

import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign, X509Certificate } from 'node:crypto'
import { AsnConvert, OctetString } from '@peculiar/asn1-schema'
import * as x509 from '@peculiar/asn1-x509'

const ED25519 = new x509.AlgorithmIdentifier({ algorithm: '1.3.101.112' })
const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex')
const FROM = Date.UTC(2020, 0)
const UNTIL = Date.UTC(2120, 0)

export interface ListOptions {
  number?: number | undefined
  /** Makes it a delta list. */
  base?: number
  /** Makes it a partition for this distribution point. */
  point?: string
  /** In seconds after a fixed date. */
  issued?: number
  /** The number of further entries, of 35 bytes each. */
  padding?: number
}

export class SeededCertificate {
  readonly certificate: X509Certificate
  /** PEM texts. `cert` includes the intermediates. */
  readonly cert: string
  readonly key: string
  readonly #key: KeyObject
  readonly #name: x509.Name
  readonly #isRoot: boolean

  /** Without `issuer`, it is a root. `seed` selects the key. */
  constructor(
    name: string,
    issuer?: SeededCertificate,
    { isAuthority = issuer === undefined, seed = name, from = FROM, until = UNTIL } = {}
  ) {
    this.#key = createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, hashOf(seed)]), type: 'pkcs8', format: 'der' })
    const value = new x509.AttributeValue({ utf8String: name })
    const commonName = new x509.AttributeTypeAndValue({ type: '2.5.4.3', value })
    this.#name = new x509.Name([new x509.RelativeDistinguishedName([commonName])])
    this.#isRoot = issuer === undefined
    const publicKey = createPublicKey(this.#key).export({ type: 'spki', format: 'der' })
    const fields = new x509.TBSCertificate({
      version: x509.Version.v3,
      serialNumber: serialOf(name).buffer,
      signature: ED25519,
      issuer: (issuer ?? this).#name,
      subject: this.#name,
      validity: new x509.Validity({ notBefore: new Date(from), notAfter: new Date(until) }),
      subjectPublicKeyInfo: AsnConvert.parse(publicKey, x509.SubjectPublicKeyInfo),
      extensions: new x509.Extensions([
        extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: isAuthority }), true),
        extension(x509.id_ce_subjectAltName, new x509.SubjectAlternativeName([new x509.GeneralName({ dNSName: name })]))
      ])
    })
    this.certificate = new X509Certificate((issuer ?? this).#sign(derOf(fields)))
    this.cert = `${this.certificate}${issuer === undefined || issuer.#isRoot ? '' : issuer.cert}`
    this.key = this.#key.export({ type: 'pkcs8', format: 'pem' }).toString()
  }

  /** A list in DER that revokes the certificates with these names. The library would take seconds for a long one. */
  list(revoked: readonly string[], { number, base, point, issued = 0, padding = 0 }: ListOptions = {}): Buffer {
    const extensions: x509.Extension[] = []
    if (number !== undefined) extensions.push(extension(x509.id_ce_cRLNumber, new x509.CRLNumber(number)))
    if (base !== undefined) extensions.push(extension(x509.id_ce_deltaCRLIndicator, new x509.CRLNumber(base), true))
    if (point !== undefined) {
      const fullName = [new x509.GeneralName({ uniformResourceIdentifier: point })]
      const distributionPoint = new x509.DistributionPointName({ fullName })
      const scope = new x509.IssuingDistributionPoint({ distributionPoint })
      extensions.push(extension(x509.id_ce_issuingDistributionPoint, scope, true))
    }
    const time = derOf(new x509.Time(new Date(FROM + issued * 1_000)))
    const names = [...revoked, ...Array.from({ length: padding }, (_, i) => `padding ${i}`)]
    const entries = names.map((name) => element(0x30, [element(0x02, [serialOf(name)]), time]))
    const fields = [element(0x02, [Uint8Array.of(1)]), derOf(ED25519), derOf(this.#name), time]
    if (entries.length > 0) fields.push(element(0x30, entries))
    if (extensions.length > 0) fields.push(element(0xa0, [element(0x30, extensions.map(derOf))]))
    return this.#sign(element(0x30, fields))
  }

  #sign(fields: Buffer): Buffer {
    return element(0x30, [fields, derOf(ED25519), element(0x03, [Uint8Array.of(0), sign(null, fields, this.#key)])])
  }
}

export function pemOfList(der: Buffer): string {
  return `-----BEGIN X509 CRL-----\n${der.toString('base64').replace(/.{64}(?!$)/g, '$&\n')}\n-----END X509 CRL-----\n`
}

function element(tag: number, parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts)
  const digits: number[] = []
  for (let rest = content.length; rest > 0; rest >>= 8) digits.unshift(rest & 0xff)
  const length = content.length < 0x80 ? [content.length] : [0x80 + digits.length, ...digits]
  return Buffer.concat([Uint8Array.of(tag, ...length), content])
}

function extension(extnID: string, value: object, critical = false): x509.Extension {
  return new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) })
}

function derOf(value: object): Buffer {
  return Buffer.from(AsnConvert.serialize(value))
}

/** A name that starts with "negative" gets a negative number, as some authorities write. */
function serialOf(name: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.of(name.startsWith('negative') ? 0x81 : 1, ...hashOf(name).subarray(0, 15))
}

function hashOf(text: string): Buffer {
  return createHash('sha256').update(text).digest()
}
