/** Encodes the data, results and progress of jobs. */

import { isDeepStrictEqual } from 'node:util'
import { copyFrom } from '../../protocols/envelope/bytes/copy.ts'
import { DataCode } from '../../protocols/envelope/header/outgoing.ts'
import { readData } from '../../protocols/envelope/header/read-data.ts'
import { pack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { isBytes } from '../../protocols/envelope/values/kinds.ts'
import { asOutput } from '../../protocols/envelope/values/plain-form.ts'
import { MeshError } from '../../protocols/errors.ts'
import { NO_VALUE } from '../../protocols/replicated-jobs/fields.ts'
import type { Value } from '../../protocols/replicated-jobs/messages.ts'

/** The result shares no memory with `value`. Throws `ERR_UNREPRESENTABLE` or `ERR_MESSAGE_TOO_LARGE`. */
export function encodeValue(value: unknown, what: string, messageBytes: number): Value {
  if (value === undefined) return NO_VALUE
  const isRaw = typeof value === 'object' && value !== null && isBytes(value)
  const isOutput = what === 'result' || what === 'progress' || what.startsWith('value of step')
  const data = isRaw ? value : isOutput ? asOutput(() => pack(value, what)) : pack(value)
  if (data.length > messageBytes) {
    const summary = `The ${what} has ${data.length} bytes, more than limits.messageBytes.`
    throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} Store it elsewhere, and pass a reference.`)
  }
  return isRaw ? { code: DataCode.bytes, data: copyFrom(data, 0) } : { code: DataCode.messagepack, data }
}

/** A job's time as a whole number, which workers derive from the message in the same way. */
export function timeOf(ms: number): number {
  return Math.abs(ms) || 0
}

/** Objects are equal whatever the order of their keys. */
export function isEqualValue(a: Value, b: Value): boolean {
  if (a.code !== b.code || a.data.length !== b.data.length) return false
  if (Buffer.compare(a.data, b.data) === 0) return true
  return a.code > DataCode.bytes && isDeepStrictEqual(readData(a.data, a.code), readData(b.data, b.code))
}
