import { isUtf8 } from 'node:buffer'

/**
 * Attributes as header values (CloudEvents HTTP binding §3.1.3.2): spaces, `"`, `%` and characters that are not
 * printable ASCII are percent-encoded UTF-8.
 */
const PLAIN = /^[\x21\x23\x24\x26-\x7e]*$/
const OTHERS = /[^\x21\x23\x24\x26-\x7e]+/g

export function toHeaderValue(text: string): string {
  return PLAIN.test(text) ? text : text.toWellFormed().replace(OTHERS, encodeURIComponent)
}

/** Returns undecodable values unchanged, because some senders do not escape `%`. */
export function fromHeaderValue(raw: string): string {
  const value = rawUtf8(raw)
  const text = value[0] === '"' && value.length > 1 && value.endsWith('"') ? unquoted(value) : value
  if (!text.includes('%')) return text
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

/** The first version of the binding quoted strings that contain spaces. */
function unquoted(value: string): string {
  return value.slice(1, -1).replace(/\\(.)/g, '$1')
}

/** Node.js reads headers as Latin-1, but senders that do not escape usually write UTF-8. */
function rawUtf8(value: string): string {
  if (!/[\xc2-\xf4][\x80-\xbf]/.test(value)) return value
  const bytes = Buffer.from(value, 'latin1')
  return isUtf8(bytes) ? bytes.toString() : value
}
