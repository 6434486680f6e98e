/**
 * Reads a certificate revocation list (RFC 5280 §5.1). The ASN.1 library reads everything but the entries. It builds a
 * tree of objects for each, which blocks the event loop for seconds on a long list, so they are only scanned here.
 */

import { AsnConvert } from '@peculiar/asn1-schema'
import {
  AlgorithmIdentifier,
  Extensions,
  GeneralNames,
  IssuingDistributionPoint,
  Name,
  Time
} from '@peculiar/asn1-x509'
import { MeshError } from '../../../protocols/errors.ts'
import { nameKey, type SignatureScheme, schemeOf } from './der.ts'

const INTEGER = 0x02
const SEQUENCE = 0x30
const EXTENSIONS = 0xa0
const TIMES: readonly unknown[] = [0x17, 0x18]
const NUMBER = '2.5.29.20'
const DELTA_INDICATOR = '2.5.29.27'
const SCOPE = '2.5.29.28'
/** Issuer alternative name, list number, issuing distribution point and authority key identifier. */
const UNDERSTOOD = new Set(['2.5.29.18', NUMBER, SCOPE, '2.5.29.35'])
/** The encoded identifiers of the entry extensions, and the encoded reason `removeFromCRL`. */
const ENTRY = { reason: '551d15', invalidityDate: '551d18', issuer: '551d1d', removed: '0a0108' }
/** The extensions of most entries: a reason other than `removeFromCRL`. */
const ONLY_A_REASON = /^300a0603551d1504030a010[^8]$/

/** Bounds what the ASN.1 library parses of a list whose signature has not been verified. */
const MAX_HEADER_BYTES = 4_096

export interface ListSignature {
  /** The `nameKey` of the authority. */
  readonly issuer: string
  readonly signed: Buffer
  readonly signature: Buffer
  readonly scheme: SignatureScheme | undefined
}

export interface RevocationList extends ListSignature {
  readonly der: Buffer
  /** The list's number and a delta list's base, in hexadecimal without leading zeros. Empty if there is none. */
  readonly number: string
  readonly base: string
  /** The encoded issuer, followed by the value of each extension that narrows the list or may do so. */
  readonly coverage: Buffer
  /** Unix time in ms. */
  readonly from: number
  readonly until: number
  /** The `serialKey` of each revoked certificate. */
  readonly serials: ReadonlySet<string>
  readonly scope: IssuingDistributionPoint
  /** Why the list vouches for no certificate, after the words "The list …". Its entries still revoke. */
  readonly flaw: string | undefined
}

/** The offsets of a DER element and of its content. A view for each part of each entry would double the time of a scan. */
interface Element {
  readonly tag: number
  readonly at: number
  readonly start: number
  readonly end: number
}

/** Reads only what verifies a list, at a cost that does not depend on its length. Throws `ERR_CONFIG`. */
export function readSignature(der: Uint8Array): ListSignature {
  const bytes = Buffer.from(der.buffer, der.byteOffset, der.length)
  try {
    const [list] = childrenOf(bytes, { start: 0, end: bytes.length }, 1)
    const [signed, algorithm, signature] = childrenOf(bytes, list, 3)
    const fields = childrenOf(bytes, signed, 3)
    const issuer = fields[fields[0]!.tag === INTEGER ? 2 : 1]!
    if (signature!.end !== bytes.length || issuer.end + bytes.length - signed!.end > MAX_HEADER_BYTES)
      throw new RangeError('The list is padded.')
    return signatureOf(bytes, [issuer, signed, algorithm, signature])
  } catch (cause) {
    throw malformedList(cause)
  }
}

function signatureOf(bytes: Buffer, [issuer, signed, algorithm, signature]: (Element | undefined)[]): ListSignature {
  return {
    issuer: nameKey(AsnConvert.parse(bytes.subarray(issuer!.at, issuer!.end), Name)),
    signed: bytes.subarray(signed!.at, signed!.end),
    // The first byte of a bit string counts its unused bits.
    signature: bytes.subarray(signature!.start + 1, signature!.end),
    scheme: schemeOf(AsnConvert.parse(bytes.subarray(algorithm!.at, algorithm!.end), AlgorithmIdentifier))
  }
}

/** Throws `ERR_CONFIG` if the list is malformed. */
export function readRevocationList(der: Uint8Array): RevocationList {
  const bytes = Buffer.from(der)
  const parse = <T>({ at, end }: Element, schema: new () => T): T => AsnConvert.parse(bytes.subarray(at, end), schema)
  const timeOf = (time: Element): number => parse(time, Time).getTime().getTime()
  try {
    const [list] = childrenOf(bytes, { start: 0, end: bytes.length })
    const [signed, algorithm, signature] = childrenOf(bytes, list)
    const fields = childrenOf(bytes, signed)
    // The version, the time of the next update and the entries are optional.
    const [, issuer, thisUpdate, ...rest] = fields.slice(fields[0]!.tag === INTEGER ? 1 : 0)
    const nextUpdate = rest.find(({ tag }) => TIMES.includes(tag))
    const entries = rest.find(({ tag }) => tag === SEQUENCE)
    const tagged = rest.find(({ tag }) => tag === EXTENSIONS)
    const extensions = tagged === undefined ? [] : parse(childrenOf(bytes, tagged)[0]!, Extensions)
    const point = extensions.find(({ extnID }) => extnID === SCOPE)
    const scope = point ? AsnConvert.parse(point.extnValue, IssuingDistributionPoint) : new IssuingDistributionPoint()
    const header = signatureOf(bytes, [issuer, signed, algorithm, signature])
    const { serials, flaw } = scanEntries(bytes, childrenOf(bytes, entries), header.issuer)
    return {
      ...header,
      der: bytes,
      number: numberIn(extensions, NUMBER),
      base: numberIn(extensions, DELTA_INDICATOR),
      coverage: Buffer.concat([bytes.subarray(issuer!.at, issuer!.end), ...narrowingValues(extensions)]),
      from: timeOf(thisUpdate!),
      until: nextUpdate === undefined ? Number.POSITIVE_INFINITY : timeOf(nextUpdate),
      serials,
      scope,
      flaw: flawOf(extensions, scope) ?? flaw
    }
  } catch (cause) {
    throw malformedList(cause)
  }
}

function malformedList(cause: unknown): MeshError {
  const message = 'A certificate revocation list in crl is not valid DER. Generate it again.'
  return new MeshError('ERR_CONFIG', message, { cause })
}

/** The content of the integer follows its tag and its one-byte length. */
function numberIn(extensions: Readonly<Extensions>, id: string): string {
  const value = extensions.find(({ extnID }) => extnID === id)?.extnValue
  return value === undefined ? '' : serialKey(Buffer.from(value.buffer).toString('hex', 2)) || '0'
}

function narrowingValues(extensions: Readonly<Extensions>): Buffer[] {
  return Array.from(extensions)
    .filter(({ extnID: id, critical }) => id === SCOPE || (critical && id !== DELTA_INDICATOR && !UNDERSTOOD.has(id)))
    .map(({ extnValue }) => Buffer.from(extnValue.buffer))
}

function flawOf(extensions: Readonly<Extensions>, scope: IssuingDistributionPoint): string | undefined {
  if (extensions.some(({ extnID }) => extnID === DELTA_INDICATOR)) return 'is a delta list'
  if (scope.indirectCRL) return 'is an indirect list'
  if (scope.onlyContainsAttributeCerts) return 'is only for attribute certificates'
  const unknown = extensions.find(({ extnID, critical }) => critical && !UNDERSTOOD.has(extnID))
  return unknown && `has the unsupported critical extension ${unknown.extnID}`
}

/** In an indirect list, an entry that names an issuer applies to the following entries too (RFC 5280 §5.3.3). */
function scanEntries(
  bytes: Buffer,
  entries: readonly Element[],
  issuer: string
): Pick<RevocationList, 'serials' | 'flaw'> {
  const hexOf = ({ start, end }: Element): string => bytes.toString('hex', start, end)
  const serials = new Set<string>()
  let flaw: string | undefined
  let isOwn = true
  for (const entry of entries) {
    const [serial, , extensions] = childrenOf(bytes, entry)
    let isRemoved = false
    const isPlain = extensions === undefined || ONLY_A_REASON.test(hexOf(extensions))
    for (const extension of isPlain ? [] : childrenOf(bytes, extensions)) {
      // The flag `critical` is optional.
      const [oid, second, value = second!] = childrenOf(bytes, extension)
      const id = hexOf(oid!)
      if (id === ENTRY.reason) isRemoved = hexOf(value) === ENTRY.removed
      else if (id !== ENTRY.invalidityDate && value !== second && bytes[second!.start] !== 0)
        flaw = 'has an entry with an unsupported critical extension'
      if (id !== ENTRY.issuer) continue
      const names = AsnConvert.parse(bytes.subarray(value.start, value.end), GeneralNames)
      isOwn = names.some((it) => nameKey(it.directoryName ?? []) === issuer)
    }
    if (isOwn && !isRemoved) serials.add(serialKey(hexOf(serial!)))
  }
  return { serials, flaw }
}

/** Some authorities pad a serial number differently in the certificate and in the list. */
export function serialKey(hex: string): string {
  return hex.replace(/^0+/, '')
}

/** Throws a `RangeError` for a length that is indefinite or exceeds the parent. */
function childrenOf(
  bytes: Buffer,
  parent: Pick<Element, 'start' | 'end'> = { start: 0, end: 0 },
  max = Number.POSITIVE_INFINITY
): Element[] {
  const children: Element[] = []
  for (let at = parent.start; at < parent.end && children.length < max; ) {
    const first = bytes.readUInt8(at + 1)
    const isLong = first >= 0x80
    const start = at + 2 + (isLong ? first - 0x80 : 0)
    const end = start + (isLong ? bytes.readUIntBE(at + 2, first - 0x80) : first)
    if (end > parent.end) throw new RangeError(`The element at ${at} is truncated.`)
    children.push({ tag: bytes[at]!, at, start, end })
    at = end
  }
  return children
}
