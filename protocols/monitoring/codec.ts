/** The codecs that a reporting node needs. Those of the observer are in `report-decoder.ts`. */

import * as f from '../envelope/control/fields.ts'
import { MeshError } from '../errors.ts'
import { MAX_FRAME_BYTES, REPORTER } from './constants.ts'
import { type Answer, type Call, OPERATIONS, type Report, TRACE_ID } from './messages.ts'

const OPERATION = f.variant('op', OPERATIONS)
const utf8 = new TextDecoder('utf-8', { fatal: true })

export function encodeFrame(value: Call | Answer): Uint8Array {
  return Buffer.from(JSON.stringify(value))
}

/** Encodes a report as a structured CloudEvent. `time` is in ms since the Unix epoch. */
export function encodeReport({ type, data }: Report, id: string, time: number): Uint8Array {
  const source = `phoenix://${data.peer}/${REPORTER}`
  return Buffer.from(JSON.stringify({ specversion: '1.0', id, source, type, time: new Date(time).toISOString(), data }))
}

/** Throws `ERR_MALFORMED`. */
export function parseFrame(bytes: Uint8Array): Record<string, unknown> {
  if (bytes.length > MAX_FRAME_BYTES) throw malformed(`it has ${bytes.length} bytes, more than ${MAX_FRAME_BYTES}`)
  let value: unknown
  try {
    value = JSON.parse(utf8.decode(bytes))
  } catch {
    throw malformed('it is not UTF-8 JSON')
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw malformed('it is not an object')
  return value as Record<string, unknown>
}

/** Throws `ERR_MALFORMED`. */
export function decodeCall(bytes: Uint8Array): Call {
  const frame = parseFrame(bytes)
  const id = f.parse(f.count, frame.id, 'id of a monitoring call')
  return { id, ...f.parse(OPERATION, frame, 'monitoring call') }
}

export function isTraceId(value: unknown): value is string {
  return f.lenient(TRACE_ID).decode(value) !== undefined
}

export function malformed(problem: string): MeshError {
  return new MeshError('ERR_MALFORMED', `Invalid monitoring frame: ${problem}.`)
}
