/** Encodes and decodes publication log records. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { MAX_RECORD_DISTANCE, MAX_TOPIC_BYTES } from './constants.ts'
import type { LogRecord } from './messages.ts'

/**
 * Encodes a record for disk. Its position in the log implies its sequence number. An empty text, which is never a
 * topic, announces the run, and a second one the distance.
 */
export function encodeRecord({
  time,
  run,
  distance,
  topic,
  bytes
}: Omit<LogRecord, 'sequence'> & { readonly run: number }): Uint8Array {
  const writer = new ByteWriter(bytes.length + 72).number(time).text('').number(run)
  if (distance !== undefined) writer.text('').number(distance)
  if (!distance) writer.text(topic)
  return writer.raw(bytes).view()
}

/** `bytes` are a view into `record`. Throws `ERR_MALFORMED`. */
export function decodeRecord(sequence: number, record: Uint8Array): LogRecord {
  const from = new ByteReader(record)
  const time = from.number()
  let topic = from.text(MAX_TOPIC_BYTES)
  if (topic !== '') return { sequence, time, topic, bytes: from.rest() }
  const run = from.number()
  topic = from.text(MAX_TOPIC_BYTES)
  if (topic !== '') return { sequence, time, run, topic, bytes: from.rest() }
  const distance = from.number(MAX_RECORD_DISTANCE)
  if (distance === 0) topic = from.text(MAX_TOPIC_BYTES, 1)
  return { sequence, time, run, distance, topic, bytes: from.rest() }
}
