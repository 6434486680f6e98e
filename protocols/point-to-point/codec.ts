/** Encodes and decodes point-to-point acknowledgements, producer sequences, flows and errors. */

import { isUtf8 } from 'node:buffer'
import { Cursor, MAX_VARINT, writeVarint } from '../envelope/bytes/varint.ts'
import { pack, unpackControl } from '../envelope/messagepack/messagepack.ts'
import { MeshError, type RemoteErrorShape } from '../errors.ts'
import { RETRY_ADVICE } from '../jobs/retry-advice.ts'
import { MAX_ERROR_TEXT, MAX_FLOW_BYTES, MAX_NAME_BYTES, MAX_RANGES } from './constants.ts'
import type { Urgency } from './messages.ts'

/** `ranges`: first, last, first, last …, rising. */
export function encodeAck(ranges: readonly number[]): Uint8Array {
  const out = Buffer.allocUnsafe(ranges.length * MAX_VARINT)
  let at = 0
  let previous = 0
  for (let i = 0; i < ranges.length; i += 2) {
    at = writeVarint(out, at, ranges[i]! - previous)
    at = writeVarint(out, at, ranges[i + 1]! - ranges[i]!)
    previous = ranges[i + 1]!
  }
  return out.subarray(0, at)
}

/**
 * Calls `settle` for each inclusive range. `next` is the first unsent number. The peer controls range lengths, so
 * `settle` must iterate over pending messages rather than over the range.
 */
export function decodeAck(body: Uint8Array, next: number, settle: (first: number, last: number) => void): void {
  const cursor = new Cursor().open(body)
  let previous = 0
  for (let ranges = 0; cursor.position < body.length; ranges++) {
    const first = previous + cursor.varint()
    const last = first + cursor.varint()
    if (last >= next || ranges >= MAX_RANGES)
      throw new MeshError('ERR_PROTOCOL', 'acknowledgement has too many ranges or covers a message that was never sent')
    settle(first, last)
    previous = last
  }
}

export interface Nak {
  sequence: number
  error: RemoteErrorShape
  /** ms to wait before the next attempt; undefined leaves it to the sender's retry strategy. */
  delay: number | undefined
}

export function encodeNak({ sequence, error, delay }: Nak): Uint8Array {
  const fields = [sequence, ...shapeToArray(error), delay ?? null]
  return pack(error.advice === undefined ? fields : [...fields, RETRY_ADVICE.encode(error.advice)])
}

export function decodeNak(body: Uint8Array): Nak {
  const [sequence, name, code, message, retryable, thrown, delay, advice] = unpackArray(body, 7, 8)
  if (!Number.isSafeInteger(sequence)) throw new MeshError('ERR_MALFORMED', 'nak has no valid sequence number')
  return {
    sequence: sequence as number,
    error: arrayToShape([name, code, message, retryable, thrown], advice),
    delay: typeof delay === 'number' && delay >= 0 ? delay : undefined
  }
}

/** A message's deduplication number within one pair of hosts. Invariant: 1 <= floor <= number. */
export interface ProducerSequence {
  /**
   * Identifies the sequence: initially the creation time of the sender's store, in ms. A higher epoch fences lower
   * ones.
   */
  epoch: number
  number: number
  /** Every number below is settled at the sender, and never sent again. */
  floor: number
}

/** Maximum encoded size of a producer sequence. */
export const MAX_PLACE_BYTES = 3 * MAX_VARINT

export function writeProducerSequence(
  out: Uint8Array,
  position: number,
  { epoch, number, floor }: ProducerSequence
): number {
  position = writeVarint(out, position, epoch)
  position = writeVarint(out, position, number)
  return writeVarint(out, position, number - floor)
}

/** Throws `ERR_MALFORMED`. */
export function readProducerSequence(cursor: Cursor): ProducerSequence {
  const epoch = cursor.varint()
  const number = cursor.varint()
  const floor = number - cursor.varint()
  if (floor < 1) throw new MeshError('ERR_MALFORMED', 'numbered message has a floor below 1')
  return { epoch, number, floor }
}

export function encodeNumber(value: number): Uint8Array {
  const out = Buffer.allocUnsafe(MAX_VARINT)
  return out.subarray(0, writeVarint(out, 0, value))
}

export function decodeNumber(body: Uint8Array): number {
  return new Cursor().open(body).varint()
}

/** Returns the key of a flow, the unit of pausing. NUL is a safe separator, because agent names cannot contain it. */
export function flowOf(name: string, type: string, urgency?: Urgency): string {
  return urgency === undefined ? `${name}\0${type}` : `${name}\0${type}\0${urgency}`
}

/** Returns the key that pauses one sender of a flow. */
export function senderFlowOf(flow: string, sender: string): string {
  return `${flow}\0\0${sender}`
}

export function encodeFlow(flow: string): Uint8Array {
  return Buffer.from(flow, 'utf8')
}

export function decodeFlow(body: Uint8Array): string {
  const name = body.indexOf(0)
  if (name < 1 || name > MAX_NAME_BYTES || name + 1 === body.length || body.length > MAX_FLOW_BYTES || !isUtf8(body))
    throw new MeshError('ERR_MALFORMED', `a flow of ${body.length} bytes does not contain a valid agent name and type`)
  return Buffer.from(body).toString('utf8')
}

// Errors are encoded as [name, code, message, retryable, thrown].

export function shapeToArray(error: RemoteErrorShape): [string, string, string, boolean, boolean] {
  return [clip(error.name), clip(error.code), clip(error.message), error.retryable, error.thrown === true]
}

export function arrayToShape([name, code, message, retryable, thrown]: unknown[], given?: unknown): RemoteErrorShape {
  const advice = RETRY_ADVICE.decode(given)
  if (typeof name !== 'string' || typeof code !== 'string' || typeof message !== 'string') {
    throw new MeshError('ERR_MALFORMED', "a remote error's name, code and message must be strings")
  }
  return {
    name: clip(name),
    code: clip(code),
    message: clip(message),
    retryable: retryable === true,
    thrown: thrown === true,
    ...(advice && { advice })
  }
}

export function unpackArray(body: Uint8Array, length: number, maxLength: number = length): unknown[] {
  const value = unpackControl(body)
  if (!Array.isArray(value) || value.length < length || value.length > maxLength)
    throw new MeshError('ERR_MALFORMED', `frame body must be an array of ${length} fields`)
  return value
}

function clip(text: string): string {
  // Replace lone surrogates, which truncation can create. Encoding an error must never fail.
  return (text.length > MAX_ERROR_TEXT ? `${text.slice(0, MAX_ERROR_TEXT - 1)}…` : text).toWellFormed()
}
