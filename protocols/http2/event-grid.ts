/** The handshake with which Azure Event Grid validates a webhook that uses its own event schema. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json/json.ts'
import { MeshError, propertyOf } from '../errors.ts'
import type { Headers } from './events.ts'

export function isGridValidation(headers: Headers): boolean {
  return headers['aeg-event-type'] === 'SubscriptionValidation'
}

/** Returns the JSON that confirms the subscription. Throws `ERR_MALFORMED`. */
export function gridValidationResponse(body: Uint8Array, limit?: DecodeLimit): string {
  const [event] = [parsePlain(body, limit)].flat()
  const code = propertyOf(propertyOf(event, 'data'), 'validationCode')
  if (typeof code === 'string') return JSON.stringify({ validationResponse: code })
  throw new MeshError('ERR_MALFORMED', 'An Event Grid validation request must have data.validationCode.')
}
