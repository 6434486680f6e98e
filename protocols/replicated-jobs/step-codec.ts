/** Encodes and decodes one step. It has the same bytes in a report, in the log and in the reply to `steps`. */

import { ByteWriter } from '../envelope/bytes/bytes.ts'
import { codecOf } from '../envelope/control/binary-fields.ts'
import { STEP, type StoredStep } from './messages.ts'

/** The value may be large, so the buffer has its size from the start. */
export function encodeStep(step: StoredStep): Uint8Array {
  const out = new ByteWriter(step.key.length + 3 * step.name.length + step.value.data.length + 24)
  STEP.write(out, step)
  return out.view()
}

/** The value is a view of the input. Throws `ERR_MALFORMED`. */
export const decodeStep = codecOf(STEP).decode
