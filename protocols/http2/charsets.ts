/** Decodes and labels the text in HTTP bodies. The charset is that of the byte order mark or the label, or else UTF-8. */

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { decodeText } from '../text.ts'

const CHARSET = /;\s*charset=["']?([^"';\s]+)["']?/i
const XML_ENCODING = /^<\?xml\s[^>]*encoding\s*=\s*["']([\w.:-]+)/
const UTF_8 = /^utf-?8$/i
/** ASCII is a subset of UTF-8. Under this label, `TextDecoder` would accept any other byte as windows-1252. */
const ASCII = /^(?:us-)?ascii$/i

/** Throws `ERR_MALFORMED`. */
export function decodeBody(type: string, body: Uint8Array): string {
  const charset = CHARSET.exec(type)?.[1]
  return decodeText(body, 'The body', charset === undefined || ASCII.test(charset) ? 'utf-8' : charset)
}

/** The charset parameter of JSON has no effect (RFC 8259 §11). Throws `ERR_MALFORMED`. */
export function jsonAsUtf8(body: Uint8Array): Uint8Array {
  return getBOMEncoding(body) === null ? body : Buffer.from(decodeText(body, 'The body'))
}

/** The media type for text that is sent as UTF-8. Without a label, many clients would assume Latin-1. */
export function labelledUtf8(type: string, text: string): string {
  const charset = CHARSET.exec(type)?.[1]
  if (charset !== undefined) return UTF_8.test(charset) ? type : type.replace(CHARSET, '; charset=utf-8')
  return Buffer.byteLength(text) === text.length && !XML_ENCODING.test(text) ? type : `${type}; charset=utf-8`
}
