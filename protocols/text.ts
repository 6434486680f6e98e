/** Turns the bytes of a file or an HTTP body into text. */

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { MeshError } from './errors.ts'

/**
 * Decodes the encoding that a byte order mark names, or else `charset`, and removes the mark. Throws `ERR_MALFORMED` for
 * an unknown charset, and for bytes that are invalid in the encoding. `subject` starts the message.
 */
export function decodeText(bytes: Uint8Array, subject: string, charset = 'utf-8'): string {
  const encoding = getBOMEncoding(bytes) ?? charset
  // The little-endian mark of UTF-32 begins with that of UTF-16.
  if (encoding === 'utf-16le' && bytes[0] === 0xff && bytes[1] === 0xfe && bytes[2] === 0 && bytes[3] === 0)
    throw malformed(`${subject} is UTF-32, which is not supported.`)
  if (/^utf-16$/i.test(encoding)) throw malformed(`${subject} is UTF-16 without a byte order mark.`)
  try {
    const decoder = new TextDecoder(encoding, { fatal: true })
    // Streaming avoids a fast path in some versions of Node.js that decodes windows-1252 as ISO-8859-1.
    return decoder.decode(bytes, { stream: decoder.encoding === 'windows-1252' })
  } catch (cause) {
    if (cause instanceof RangeError) throw malformed(`${subject} has the unsupported charset "${encoding}".`, cause)
    throw malformed(`${subject} is not valid ${encoding.toUpperCase()}.`, cause)
  }
}

function malformed(problem: string, cause?: unknown): MeshError {
  return new MeshError('ERR_MALFORMED', `${problem} Save it as UTF-8.`, { cause })
}
