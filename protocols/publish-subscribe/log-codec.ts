/** Encodes and decodes publication log records and the frames that read them. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MeshError } from '../errors.ts'
import { MAX_DEPARTED, MAX_HISTORY_RUNS, MAX_PEER_BYTES, MAX_RECORD_DISTANCE, MAX_TOPIC_BYTES } from './constants.ts'
import type { DepartedLogs, Entries, Fetch, LogEntry, LogHistory, LogRecord, StartPosition } from './messages.ts'

/** A start position is encoded as its index. */
const BEGINNINGS: readonly StartPosition[] = ['position', 'start', 'now', 'time', 'sequence', 'more', 'digest']

export function encodeFetch(fetch: Fetch): Uint8Array {
  return new ByteWriter(64)
    .number(fetch.reader)
    .number(fetch.turn)
    .text(fetch.publisher)
    .text(fetch.pattern)
    .number(BEGINNINGS.indexOf(fetch.beginning))
    .number(fetch.epoch)
    .number(fetch.value)
    .number(fetch.messages)
    .number(fetch.bytes)
    .finish()
}

export function decodeFetch(body: Uint8Array): Fetch {
  const from = new ByteReader(body)
  const fetch = {
    reader: from.number(),
    turn: from.number(),
    publisher: from.text(MAX_PEER_BYTES),
    pattern: from.text(MAX_TOPIC_BYTES),
    beginning: BEGINNINGS[from.number(BEGINNINGS.length - 1)]!,
    epoch: from.number(),
    value: from.number(),
    messages: from.number(),
    bytes: from.number()
  }
  from.end()
  return fetch
}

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

  finish({ reader, turn, epoch, first, last, to }: Omit<Entries, 'after' | 'entries'>): Uint8Array {
    const frame = new ByteWriter(this.#writer.length + 64)
    frame.number(reader).number(turn).number(epoch).number(first).number(last)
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
  const [first, last, after] = [from.number(), from.number(), from.number()]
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
  return { reader, turn, epoch, first, last, after, to, entries }
}

export function writeHistory(writer: ByteWriter, history: LogHistory): ByteWriter {
  writer.number(history.length)
  for (const { run, sequence } of history) writer.number(run).number(sequence)
  return writer
}

/** Throws `ERR_MALFORMED`. */
export function readHistory(from: ByteReader): LogHistory {
  return Array.from({ length: from.number(MAX_HISTORY_RUNS) }, () => ({ run: from.number(), sequence: from.number() }))
}

/** Throws `ERR_MALFORMED`. */
export function parseHistory(text: string): LogHistory {
  if (text === '') return []
  return text.split(',').map((mark, i) => {
    const [, first = '', second = ''] = /^([\da-z]+)\.([\da-z]+)$/.exec(mark) ?? []
    const [run, sequence] = [Number.parseInt(first, 36), Number.parseInt(second, 36)]
    if (i < MAX_HISTORY_RUNS && Number.isSafeInteger(run) && Number.isSafeInteger(sequence)) return { run, sequence }
    throw new MeshError('ERR_MALFORMED', 'publish-subscribe: invalid log history')
  })
}

/** Turns the body of an `entries` frame into that of a `markedEntries` frame. */
export function markEntries(history: LogHistory, diverged: boolean, entries: Uint8Array): Uint8Array {
  return writeHistory(new ByteWriter(entries.length + 32), history)
    .number(Number(diverged))
    .raw(entries)
    .finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeMarkedEntries(body: Uint8Array): Entries {
  const from = new ByteReader(body)
  const history = readHistory(from)
  const diverged = from.number(1) === 1
  return { ...decodeEntries(from.rest()), history, diverged }
}

export function encodeDeparted({ reader, logs }: DepartedLogs): Uint8Array {
  const writer = new ByteWriter(128).number(reader).number(logs.length)
  for (const { publisher, epoch, sequence } of logs) writer.text(publisher).number(epoch).number(sequence)
  return writer.finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeDeparted(body: Uint8Array): DepartedLogs {
  const from = new ByteReader(body)
  const reader = from.number()
  const logs = Array.from({ length: from.number(MAX_DEPARTED) }, () => ({
    publisher: from.text(MAX_PEER_BYTES),
    epoch: from.number(),
    sequence: from.number()
  }))
  from.end()
  return { reader, logs }
}

/**
 * Encodes a record for disk. Its position in the log implies its sequence number. An empty text, which is never a
 * topic, announces the run, and a second one the distance.
 */
export function encodeRecord({ time, run, distance, topic, bytes }: Omit<LogRecord, 'sequence'>): Uint8Array {
  const writer = new ByteWriter(bytes.length + 72).number(time)
  if (run !== undefined) writer.text('').number(run)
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
