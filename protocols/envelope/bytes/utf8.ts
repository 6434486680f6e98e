/** Strict UTF-8 decoding of the strings in binary formats. */

import { isUtf8 } from 'node:buffer'

/**
 * Decodes `source[from, end)`. Returns undefined for invalid UTF-8. A leading byte order mark is part of the text.
 *
 * A fatal `TextDecoder` needs a view for each string, which made records with ids or short names about 25 % slower to
 * decode. Invalid bytes decode to U+FFFD, so only a text with that character needs validation.
 */
export function decodeUtf8(source: Uint8Array, from: number, end: number): string | undefined {
  const text: string = Buffer.prototype.utf8Slice.call(source, from, end)
  return text.includes('\ufffd') && !isUtf8(source.subarray(from, end)) ? undefined : text
}
