/** Encodes and decodes publication log records and the frames that read them. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { codecOf, flag, optional } from '../envelope/control/binary-fields.ts'
import { MeshError } from '../errors.ts'
import { MAX_RECORD_DISTANCE, MAX_TOPIC_BYTES } from './constants.ts'
import type { Entries, LogEntry, LogRecord } from './messages.ts'
import { DEPARTED_LOGS, FETCH, LOG_HISTORY } from './messages.ts'

export const { encode: encodeFetch, decode: decodeFetch } = codecOf(FETCH)
export const { encode: encodeDeparted, decode: decodeDeparted } = codecOf(DEPARTED_LOGS)

const HISTORY = optional(LOG_HISTORY)

/** Builds an `entries` frame. The header is added last, because it depends on the entries. */
export class EntriesWriter {
  readonly #writer = new ByteWriter(512)
  readonly #after: number
  #sequence: number
  #topic = ''

  constructor(after: number) {
    this.#after = after
    this.#sequence = after
  }

  get length(): number {
    return this.#writer.length
  }

  add({ sequence, time, topic, bytes }: LogEntry): void {
    this.#writer.number(sequence - this.#sequence).number(time)
    this.#writer.text(topic === this.#topic ? '' : topic).bytes(bytes)
    this.#sequence = sequence
    this.#topic = topic
  }

  finish({ reader, turn, epoch, first, last, to, history, diverged }: Omit<Entries, 'after' | 'entries'>): Uint8Array {
    const frame = new ByteWriter(this.#writer.length + 64)
    frame.number(reader).number(turn).number(epoch).number(first).number(last)
    HISTORY.write(frame, history)
    flag.write(frame, diverged)
    return frame
      .number(this.#after)
      .number(to - this.#after)
      .raw(this.#writer.view())
      .finish()
  }
}

/** Copies the entries out of `body`. Throws `ERR_MALFORMED`, including for non-ascending numbers. */
export function decodeEntries(body: Uint8Array): Entries {
  const from = new ByteReader(body)
  const [reader, turn, epoch] = [from.number(), from.number(), from.number()]
  const [first, last] = [from.number(), from.number()]
  const [history, diverged] = [HISTORY.read(from), flag.read(from)]
  const after = from.number()
  const to = after + from.number()
  const entries: LogEntry[] = []
  let sequence = after
  let topic = ''
  while (!from.done) {
    const step = from.number()
    sequence += step
    const time = from.number()
    const named = from.text(MAX_TOPIC_BYTES)
    if (named !== '') topic = named
    if (step === 0 || topic === '' || sequence > to) {
      throw new MeshError('ERR_MALFORMED', 'publish-subscribe: log entry has an invalid number or no topic')
    }
    entries.push({ sequence, time, topic, bytes: from.bytes(body.length).slice() })
  }
  return { reader, turn, epoch, first, last, history, diverged, after, to, entries }
}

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
