/** Encodes and decodes one step. It has the same bytes in a report, in the log and in the reply to `steps`. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_TEXT_BYTES } from './constants.ts'
import { readValue, writeValue } from './fields.ts'
import type { StoredStep } from './messages.ts'

export function encodeStep({ key, name, isChild, ms, value }: StoredStep): Uint8Array {
  const out = new ByteWriter(key.length + 3 * name.length + value.data.length + 24)
  writeValue(out.text(key).text(name).number(Number(isChild)).number(ms), value)
  return out.view()
}

/** The value is a view of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeStep(bytes: Uint8Array): StoredStep {
  const input = new ByteReader(bytes)
  const [key, name] = [input.text(MAX_TEXT_BYTES, 1), input.text(MAX_TEXT_BYTES)]
  const step = { key, name, isChild: input.number(1) === 1, ms: input.number(), value: readValue(input) }
  input.end()
  return step
}
