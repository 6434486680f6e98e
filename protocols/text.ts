/** Turns the bytes of a file or an HTTP body into text. */

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { MeshError } from './errors.ts'

/**
 * Decodes UTF-8, or the encoding that a byte order mark names, and removes the mark. Throws `ERR_MALFORMED` for bytes
 * that are invalid in that encoding. `subject` starts the message.
 */
export function decodeText(bytes: Uint8Array, subject: string): string {
  const encoding = getBOMEncoding(bytes) ?? 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', `${subject} is not valid ${encoding.toUpperCase()}. Save it as UTF-8.`, {
      cause
    })
  }
}
