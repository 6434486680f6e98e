/** Prepares incoming JSON for the A2A SDK, which would round large integers and coerce malformed parts. */

import { RequestMalformedError } from '@a2a-js/sdk/errors'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { parsePlain, parseText } from '../../../protocols/envelope/json/json.ts'
import { Kind, survey } from '../../../protocols/envelope/values/kinds.ts'
import { checkDepth } from '../../../protocols/envelope/values/tags.ts'
import { propertyOf } from '../../../protocols/errors.ts'
import { jsonAsUtf8 } from '../../../protocols/http2/charsets.ts'
import { isJsonObject, mapBigints, toJsonValue } from '../json-values.ts'

/** Protocol Buffers JSON allows both alphabets, and MIME encoders add line breaks. */
const BASE64 = /^[\w+/\r\n-]*={0,2}\s*$/

/** An empty body is an empty object. Throws `ERR_MALFORMED`, or the limit's refusal. */
export function parseBody(bytes: Uint8Array, limit: DecodeLimit): unknown {
  return bytes.length === 0 ? {} : withTaggedIntegers(parsePlain(jsonAsUtf8(bytes), limit))
}

/** Checks the parts of a request's message, in either binding and version. Throws `RequestMalformedError`. */
export function checkParts(body: unknown, isLegacy: boolean): void {
  const message = propertyOf(propertyOf(body, 'params') ?? body, 'message')
  const parts = propertyOf(message, 'parts') ?? propertyOf(message, 'content') ?? []
  if (!Array.isArray(parts)) throw new RequestMalformedError('The parts of a message must be a list.')
  const members = isLegacy ? ['text', 'file', 'data'] : ['text', 'raw', 'url', 'data']
  for (const [index, part] of parts.entries()) {
    const invalid = (rule: string): Error => new RequestMalformedError(`Part ${index} of the message ${rule}.`)
    if (!isJsonObject(part) || !members.some((name) => name in part))
      throw invalid(`needs one of ${members.join(', ')}`)
    if (typeof (part.text ?? '') !== 'string') throw invalid('has text that is not a string')
    const bytes = part.raw ?? propertyOf(part.file, 'bytes') ?? propertyOf(part.file, 'fileWithBytes') ?? ''
    if (typeof bytes !== 'string' || !BASE64.test(bytes)) throw invalid('has bytes that are not base64')
  }
}

/** Gives the large integers in a response or event their tagged form. Throws if it is not UTF-8. */
export function tagResponse(json: Uint8Array): Uint8Array {
  const text = new TextDecoder('utf-8', { fatal: true }).decode(json)
  if (!/\d{16}/.test(text)) return json
  try {
    return Buffer.from(JSON.stringify(withTaggedIntegers(parseText(text))))
  } catch {
    // The SDK reports invalid JSON.
    return json
  }
}

/** The tagged form survives the SDK and the task store, and becomes a bigint again in the message data. */
function withTaggedIntegers(json: unknown): unknown {
  checkDepth(json)
  return survey(json) & (Kind.bigint | Kind.refused) ? mapBigints(json, toJsonValue) : json
}
