/** Decodes Protobuf string fields. */

import { isUtf8 } from 'node:buffer'
import { MeshError } from '../../errors.ts'
import { cachedString } from '../bytes/string-cache.ts'

/** Strings up to this length use the string cache. */
const SHORT_TEXT = 40

/** Decodes `source[from, end)` as a string. Throws `ERR_MALFORMED` for invalid UTF-8. */
export function readText(source: Uint8Array, from: number, end: number): string {
  const recent = end - from > SHORT_TEXT ? undefined : cachedString(source, from, end)
  return recent ?? readLong(source, from, end)
}

function readLong(source: Uint8Array, from: number, end: number): string {
  const text = Buffer.prototype.utf8Slice.call(source, from, end)
  // Invalid UTF-8 decodes to U+FFFD, but valid input can contain that character too.
  if (text.includes('\ufffd') && !isUtf8(source.subarray(from, end)))
    throw malformed('a string that is not valid UTF-8')
  return text
}

export function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `the Protobuf has ${what}`)
}
