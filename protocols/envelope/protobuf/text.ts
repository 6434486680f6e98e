/** Decodes Protobuf string fields. */

import { MeshError } from '../../errors.ts'
import { cachedString } from '../bytes/string-cache.ts'
import { decodeUtf8 } from '../bytes/utf8.ts'

/** Strings up to this length use the string cache. */
const SHORT_TEXT = 40

/** Decodes `source[from, end)` as a string. Throws `ERR_MALFORMED` for invalid UTF-8. */
export function readText(source: Uint8Array, from: number, end: number): string {
  const recent = end - from > SHORT_TEXT ? undefined : cachedString(source, from, end)
  const text = recent ?? decodeUtf8(source, from, end)
  if (text === undefined) throw malformed('a string that is not valid UTF-8')
  return text
}

export function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `the Protobuf has ${what}`)
}
