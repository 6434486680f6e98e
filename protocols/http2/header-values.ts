import { MeshError } from '../errors.ts'
import { decodeHeadValue } from './percent-encoding.ts'

/**
 * Attributes as header values (CloudEvents HTTP binding §3.1.3.2): spaces, `"`, `%` and characters that are not
 * printable ASCII are percent-encoded UTF-8.
 */
const PLAIN = /^[\x21\x23\x24\x26-\x7e]*$/
const OTHERS = /[^\x21\x23\x24\x26-\x7e]+/g

export function toHeaderValue(text: string): string {
  return PLAIN.test(text) ? text : text.toWellFormed().replace(OTHERS, encodeURIComponent)
}

/** `name` is that of the header. Throws `ERR_MALFORMED`. */
export function fromHeaderValue(name: string, value: string): string {
  const text = decodeHeadValue(value[0] === '"' && value.length > 1 && value.endsWith('"') ? unquoted(value) : value)
  if (text !== undefined) return text
  throw new MeshError('ERR_MALFORMED', `The header "${name}" must be percent-encoded UTF-8, as in caf%C3%A9.`)
}

/** The binding lets a sender quote a value. */
function unquoted(value: string): string {
  return value.slice(1, -1).replace(/\\(.)/g, '$1')
}
