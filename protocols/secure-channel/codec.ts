/** Encodes and decodes the secure channel handshake. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import { parse } from '../envelope/control/fields.ts'
import { unpackControl } from '../envelope/messagepack/messagepack.ts'
import { ANSWER, type Answer, OFFER, REFUSAL, type Refusal } from './messages.ts'

export const { encode: encodeOffer, decode: decodeOffer } = codecOf('secure channel offer', OFFER)
export const { encode: encodeAnswer } = codecOf('secure channel answer', ANSWER)
export const { encode: encodeRefusal } = codecOf('secure channel refusal', REFUSAL)

/** Throws `ERR_MALFORMED`. */
export function decodeAnswer(body: Uint8Array): Answer | Refusal {
  const given = unpackControl(body)
  const isRefusal = Array.isArray(given) && given.length === 2
  return parse<Answer | Refusal>(isRefusal ? REFUSAL : ANSWER, given, 'secure channel answer')
}
