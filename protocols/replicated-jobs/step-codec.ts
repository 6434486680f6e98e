/** Encodes and decodes one step. It has the same bytes in a report, in the log and in the reply to `steps`. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { STEP, STEP_DETAILS, type StoredStep } from './messages.ts'
import { EncodedParts } from './step-parts.ts'

/** The value may be large, so the buffer has its size from the start. */
export function encodeStep(step: StoredStep): Uint8Array {
  const { key, name, value, details } = step
  const rest =
    details === undefined ? 24 : 64 + (details.parts instanceof EncodedParts ? details.parts.bytes.length : 0)
  const out = new ByteWriter(key.length + 3 * name.length + value.data.length + rest)
  STEP.write(out, step)
  if (details !== undefined) STEP_DETAILS.write(out, details)
  return out.view()
}

/** The values are views of the input. Throws `ERR_MALFORMED`. */
export function decodeStep(bytes: Uint8Array): StoredStep {
  const input = new ByteReader(bytes)
  const step = STEP.read(input)
  if (input.done) return step
  const details = STEP_DETAILS.read(input)
  input.end()
  return { ...step, details }
}
