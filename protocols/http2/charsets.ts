/** Decodes HTTP bodies to text. The order of evidence is that of RFC 7303: byte order mark, label, XML declaration. */

import { isUtf8 } from 'node:buffer'
import { MeshError, propertyOf } from '../errors.ts'

const CHARSET = /;\s*charset=["']?([^"';\s]+)["']?/i
const XML_ENCODING = /^<\?xml\s[^>]*encoding\s*=\s*["']([\w.:-]+)/
const UTF_8 = /^utf-?8$/i
const MARKS = [
  ['efbbbf', 'utf-8'],
  ['fffe0000', 'utf-32le'],
  ['0000feff', 'utf-32be'],
  ['fffe', 'utf-16le'],
  ['feff', 'utf-16be']
] as const
const ESCAPE = 0x1b
/** WHATWG reads these as windows-1252, but other bytes under this label are usually UTF-8 from a careless sender. */
const ASCII = /^(?:us-)?ascii$/i
/** The names of Python, Java and Windows that differ from a WHATWG label by more than punctuation. */
const ALIASES = new Map([
  ['utf-8-sig', 'utf-8'],
  ['latin-1', 'latin1'],
  ['cp874', 'windows-874'],
  ['cp932', 'shift_jis'],
  ['cp936', 'gbk'],
  ['ms936', 'gbk'],
  ['cp950', 'big5'],
  ['ms950', 'big5'],
  ['mac-roman', 'macintosh'],
  ['macroman', 'macintosh']
])
/** Families of real charsets that `TextDecoder` may lack, such as the DOS and EBCDIC code pages. */
const WITHOUT_DECODER = /^(?:x-)?(?:(?:ibm|cp|ms|windows|iso)[-_]?\d|utf[-_]?7|hz|euc|johab|mac|ebcdic|koi|viscii)/i

/**
 * Returns undefined if the body must stay bytes: it is unlabelled and not UTF-8, or its charset has no decoder here.
 * Throws `ERR_MALFORMED`.
 */
export function decodeText(type: string, body: Uint8Array): string | undefined {
  const bytes = Buffer.from(body.buffer, body.byteOffset, body.length)
  const head = bytes.toString('hex', 0, 4)
  const charset =
    MARKS.find(([mark]) => head.startsWith(mark))?.[1] ?? CHARSET.exec(type)?.[1] ?? declaredIn(type, bytes)
  if ((charset === undefined || ASCII.test(charset)) && isUtf8(bytes)) return bytes.toString()
  if (charset === undefined) return undefined
  try {
    return decode(bytes, labelOf(charset))
  } catch (cause) {
    if (propertyOf(cause, 'code') === 'ERR_ENCODING_NOT_SUPPORTED' && WITHOUT_DECODER.test(charset)) return undefined
    const problem = `The body is not valid ${charset} text, or that charset is not supported.`
    throw new MeshError('ERR_MALFORMED', `${problem} Send UTF-8, or application/octet-stream.`, { cause })
  }
}

/** Transcodes JSON to UTF-8. Valid UTF-8 overrides the label, which some clients set without applying it. */
export function jsonAsUtf8(type: string, body: Uint8Array): Uint8Array {
  // Neither NUL (UTF-16, UTF-32) nor ESC (ISO-2022) can occur in JSON that is UTF-8.
  const isWide = body[0] === 0 || body[1] === 0 || body[0]! >= 0xfe
  if (!isWide && (!type.includes(';') || (isUtf8(body) && !body.includes(ESCAPE)))) return body
  const text = decodeText(type, body)
  return text === undefined ? body : Buffer.from(text)
}

/** The media type for text that is sent as UTF-8. Without a label, many clients would assume Latin-1. */
export function labelledUtf8(type: string, text: string): string {
  const charset = CHARSET.exec(type)?.[1]
  if (charset !== undefined) return UTF_8.test(charset) ? type : type.replace(CHARSET, '; charset=utf-8')
  return Buffer.byteLength(text) === text.length && !XML_ENCODING.test(text) ? type : `${type}; charset=utf-8`
}

function declaredIn(type: string, bytes: Buffer): string | undefined {
  if (!/[/+]xml\s*(?:;|$)/i.test(type)) return undefined
  if (bytes[0] === 0 || bytes[1] === 0) return 'utf-16'
  const declared = XML_ENCODING.exec(bytes.toString('latin1', 0, 256))?.[1]
  // A declaration that is readable as ASCII cannot be right about UTF-16.
  return declared === undefined || /^utf-(?:16|32)/i.test(declared) ? undefined : declared
}

function labelOf(charset: string): string {
  const name = charset
    .toLowerCase()
    .replace(/^(utf|euc|iso|latin|koi8|mac)[\w-]*$/, (whole) => whole.replaceAll('_', '-'))
    .replace(/^utf-?(16|32)-?(le|be|)$/, 'utf-$1$2')
    .replace(/^iso-?2022-jp$/, 'iso-2022-jp')
  return ALIASES.get(name) ?? name
}

function decode(bytes: Buffer, charset: string): string {
  if (charset === 'utf-16') return decode(bytes, bytes[0] !== 0 && bytes[1] === 0 ? 'utf-16le' : 'utf-16be')
  if (charset === 'utf-32') return decodeUtf32(bytes, bytes[0] !== 0)
  if (charset === 'utf-32le' || charset === 'utf-32be') return decodeUtf32(bytes, charset === 'utf-32le')
  const decoder = new TextDecoder(charset, { fatal: true })
  // Streaming avoids a fast path in some Node.js releases that decodes windows-1252 as ISO-8859-1.
  return decoder.decode(bytes, { stream: true }) + decoder.decode()
}

function decodeUtf32(bytes: Buffer, littleEndian: boolean): string {
  const points: string[] = []
  for (let at = 0; at < bytes.length; at += 4) {
    points.push(String.fromCodePoint(littleEndian ? bytes.readUInt32LE(at) : bytes.readUInt32BE(at)))
  }
  return points.join('').replace(/^\ufeff/, '')
}
