/**
 * Estimates the memory that encoded data would take once decoded, without building any value. Each check returns the
 * estimate in bytes, or 0 if the input is too short to exceed the limit and was not scanned. It throws
 * `ERR_MESSAGE_TOO_LARGE` above the limit, and may throw `ERR_MALFORMED`. Finding invalid input is the decoder's job.
 */

import { MeshError } from '../../errors.ts'
import { openTerm } from '../erlang-term/codec.ts'
import { Tag } from '../erlang-term/constants.ts'
import type { TermInput } from '../erlang-term/input.ts'
import type { DataFormat } from '../message/message.ts'
import { measureTerm } from './erlang-term.ts'
import { measureJson } from './json.ts'
import { measureMessagePack } from './messagepack.ts'
import { MAX_COST_PER_BYTE, Meter } from './meter.ts'
import { measureProtobuf } from './protobuf.ts'

/** Bounds the decoded size of data from outside the node. */
export interface DecodeLimit {
  /** The most memory that one value may take, in bytes. */
  readonly decodedBytes: number
  /** Called with the estimate before the value is built. It may throw to refuse the value. */
  reserve?(size: number): void
}

/** Whether `length` bytes of an uncompressed format could exceed the limit. */
export function mayExceed(length: number, { decodedBytes }: DecodeLimit): boolean {
  return length * MAX_COST_PER_BYTE > decodedBytes
}

/** Without a limit, nothing is checked. */
export function checkData(bytes: Uint8Array, format: DataFormat, limit: DecodeLimit | undefined): number {
  if (limit === undefined || format === 'bytes' || format === 'none') return 0
  if (format === 'erlang-term') {
    return mayExceed(bytes.length, limit) || bytes[1] === Tag.compressed ? checkTerm(openTerm(bytes), limit) : 0
  }
  if (!mayExceed(bytes.length, limit)) return 0
  const size = estimateSize(bytes, format, limit.decodedBytes)
  limit.reserve?.(size)
  return size
}

/** Scans input of any length. */
export function estimateSize(
  bytes: Uint8Array,
  format: keyof typeof SCANNERS,
  limit = Number.POSITIVE_INFINITY
): number {
  const meter = new Meter(limit)
  SCANNERS[format](bytes, meter)
  return meter.size
}

const SCANNERS = { json: measureJson, messagepack: measureMessagePack, protobuf: measureProtobuf }

/** Checks the next Erlang term without moving `input`. */
export function checkTerm(input: TermInput, limit: DecodeLimit | undefined): number {
  const start = input.position
  if (limit === undefined || !mayExceed(input.limit - start, limit)) return 0
  const meter = new Meter(limit.decodedBytes)
  measureTerm(input, meter)
  input.position = start
  limit.reserve?.(meter.size)
  return meter.size
}

/** Whether a check refused valid data for its size. */
export function isTooLarge(error: unknown): error is MeshError {
  return error instanceof MeshError && error.code === 'ERR_MESSAGE_TOO_LARGE'
}

/** The protocols' own structures have a fixed limit, which their other bounds keep valid frames far below. */
export const CONTROL_LIMIT: DecodeLimit = { decodedBytes: 64 * 2 ** 20 }

/** Checks a protocol's own structure, as opposed to message data. Throws only `ERR_MALFORMED`. */
export function checkControl(bytes: Uint8Array, format: 'messagepack' | 'json'): void {
  try {
    checkData(bytes, format, CONTROL_LIMIT)
  } catch (error) {
    if (!isTooLarge(error)) throw error
    throw new MeshError('ERR_MALFORMED', `a protocol message of ${bytes.length} bytes has too many values`)
  }
}
