/** The calls of replicated jobs. */

import { ByteReader } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { malformed } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { MAX_WAITS, REPLICATED_JOBS } from './constants.ts'
import { type Call, OPERATIONS, WAIT } from './messages.ts'

export const JOB_CALLS: CallProtocol<Call> = {
  id: REPLICATED_JOBS,
  subject: 'replicated jobs',
  fields: OPERATIONS,
  outside: ['resync', 'notified', 'proceed', 'discard', 'settling']
}

export const { encode: encodeWaits, decode: decodeWaits } = b.codecOf(b.array(WAIT, MAX_WAITS))

/** Splits the body of a `submit` call into its batches. Throws `ERR_MALFORMED`. */
export function splitBatches(body: Uint8Array, max: number): Uint8Array[] {
  const input = new ByteReader(body)
  const batches: Uint8Array[] = []
  while (!input.done) if (batches.push(input.bytes(input.left, 1)) > max) throw malformed(`at most ${max} batches`)
  return batches
}
