/** Fuzz targets for envelopes, headers and payload formats. */

import fc from 'fast-check'
import { decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { decode, encode } from '../../../protocols/envelope/codec.ts'
import { type DataFormat, decodeData, encodeData } from '../../../protocols/envelope/data.ts'
import { checkData } from '../../../protocols/envelope/decoded-size/check.ts'
import { Cost, MAX_COST_PER_BYTE } from '../../../protocols/envelope/decoded-size/meter.ts'
import { decodeTerm, encodeTerm } from '../../../protocols/envelope/erlang-term/codec.ts'
import { Tag } from '../../../protocols/envelope/erlang-term/constants.ts'
import { compress, inflate } from '../../../protocols/envelope/header/compression.ts'
import { HeaderDecoder } from '../../../protocols/envelope/header/header-decoder.ts'
import { CompressionCode, DataCode, type Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import { readDataWithin } from '../../../protocols/envelope/header/read-data.ts'
import { encodeStandalone, StandaloneDecoder } from '../../../protocols/envelope/header/standalone.ts'
import { parseText } from '../../../protocols/envelope/json/json.ts'
import { createMessage } from '../../../protocols/envelope/message/create.ts'
import { parseId } from '../../../protocols/envelope/message/id.ts'
import type { Compression, Format, Message } from '../../../protocols/envelope/message/message.ts'
import { parseTraceparent, parseTracestate } from '../../../protocols/envelope/message/trace.ts'
import { shownAttempt } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeText } from '../../../protocols/text.ts'
import { parseDuration, parseNumber, parseSize } from '../../../src/base/units.ts'
import { editedTarget } from './edited.ts'
import { type Target, target } from './target.ts'

const data = {
  at: new Date(7),
  total: 12n,
  list: [1, 2.5, 'text', null],
  set: new Set([1]),
  bytes: new Uint8Array(3),
  vector: Float32Array.of(1.5, -2)
}
const security = { principal: 'someone', signature: new Uint8Array(8) }
const guarantee = { mode: 'at-least-once', maxRetries: 5, retryFor: 60_000, explicit: ['maxRetries'] } as const
const message: Message = createMessage({
  source: '/agents/a',
  type: 'order.placed',
  subject: 'order-7',
  data,
  extensions: { tenant: 'blue' },
  security,
  guarantee,
  routing: { key: 'k', hops: 1 },
  qos: { deadline: 1_800_000_000_000 }
})

const lineage = 'a0123456789'
const attributes = { source: '/agents/a', type: 'order.placed', lineage, routing: { priority: 'high' } } as const
export const outgoing: Outgoing = {
  attributes,
  id: undefined,
  ms: 1_700_000_000_000,
  counter: 3,
  time: undefined,
  trace: undefined,
  extra: undefined,
  code: DataCode.json,
  data: Buffer.from('{"a":1}')
}
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
const ofJob = { replayed: true, steps: true, wakes: [1, 2], undo: 0, redoneAt: 9, retryAt: 9, tenant: 'acme' } as const
const sent: readonly Outgoing[] = [
  outgoing,
  { ...outgoing, id: 'own', time: '2024-02-29T23:59:59Z', extra: { key: 'k', sequence: 4, settled: 2 } },
  { ...outgoing, trace: { traceparent, tracestate: 'a=1' }, extra: { deadline: 1, extensions: { tenant: 'blue' } } },
  { ...outgoing, code: DataCode.bytes | 0x30, data: compress(new Uint8Array(500), 'zstd')! },
  { ...outgoing, attributes: { ...attributes, guarantee }, extra: ofJob }
]

/** Reads headers that each have a one-byte length prefix. */
function readStream(input: Uint8Array): unknown[] {
  const decoder = new HeaderDecoder()
  const found: unknown[] = []
  for (let at = 0; at < input.length; ) {
    const end = at + 1 + input[at]!
    found.push(decoder.read(input.subarray(at + 1, end)).toJSON())
    at = end
  }
  return found
}

/** A worker uses these members without further checks. */
function readJobHeader(extra: object): void {
  const header = encodeStandalone({ ...outgoing, extra: { ...extra } })
  const { wakes, undo = 0, redoneAt = 0, retryAt = 0, tenant = '' } = new StandaloneDecoder().decode(header).extra ?? {}
  if (![shownAttempt(1, wakes), undo, redoneAt, retryAt].every(Number.isFinite) || typeof tenant !== 'string')
    throw new Error('a member has the wrong type', { cause: extra })
}

function stream(...headers: readonly Uint8Array[]): Uint8Array {
  return Buffer.concat(headers.flatMap((header) => [Uint8Array.of(header.length), header]))
}

const values = [data, ...fc.sample(fc.anything({ withBigInt: true, withDate: true }), { numRuns: 30, seed: 1 })]

function inputsOf(format: DataFormat): Uint8Array[] {
  return values.flatMap((value) => {
    try {
      return [encodeData(value, format)]
    } catch {
      return []
    }
  })
}

/** Scans input of any length. */
function estimate(input: Uint8Array, format: Format): number {
  const length = format === 'erlang-term' ? input.length - 1 : input.length
  return checkData(input, format, { decodedBytes: Math.max(0, length * MAX_COST_PER_BYTE - 1) })
}

/** A scan must accept whatever the decoder accepts, and count at least a slot for each item that it builds. */
function measured(input: Uint8Array, format: Format): number {
  let value: unknown
  try {
    value = decodeData(input, format)
  } catch (error) {
    estimate(input, format)
    throw error
  }
  try {
    const size = estimate(input, format)
    if (size >= Cost.slot * itemsIn(value)) return size
  } catch (cause) {
    // Only a compressed term can take more than its length allows.
    if (format === 'erlang-term' && input[1] === Tag.compressed) throw cause
    throw new Error('the scan rejected data that the decoder accepts', { cause })
  }
  throw new Error('the scan missed values')
}

function itemsIn(value: unknown): number {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return 1
  const parts = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value)
  return parts.reduce((sum: number, part) => sum + itemsIn(part), 1)
}

const FORMATS: readonly Format[] = ['messagepack', 'json', 'protobuf', 'erlang-term']
const COMPRESSIONS: readonly Compression[] = ['gzip', 'brotli', 'zstd']
const refusals = ['ERR_MALFORMED', 'ERR_MESSAGE_TOO_LARGE'] as const

export const envelope: readonly Target[] = [
  target({
    name: 'header',
    read(input) {
      const message = new StandaloneDecoder().decode(input)
      // Force the lazy decoding of the data.
      message.toJSON()
      return message
    },
    write: (message) => encodeStandalone(message.outgoing()),
    seen: (message) => message.toJSON(),
    inputs: sent.map(encodeStandalone),
    codes: refusals
  }),
  target({
    name: 'headers of a stream',
    read: readStream,
    inputs: [stream(...sent.slice(0, 3).map(encodeStandalone)), stream(encodeStandalone(outgoing))],
    codes: refusals
  }),
  editedTarget({
    name: 'header of a job',
    read: readJobHeader,
    samples: [ofJob],
    codes: ['ERR_MALFORMED', 'ERR_UNREPRESENTABLE']
  }),
  target({ name: 'stamp', read: decodeStamp, inputs: [Uint8Array.of(0, 1, 5)] }),
  ...FORMATS.map((format) =>
    target<Message>({
      name: `message as ${format}`,
      read: (input) => decode(input, format),
      write: (message) => encode(message, format),
      values: [message],
      codes: ['ERR_MALFORMED', 'ERR_INVALID_MESSAGE']
    })
  ),
  ...FORMATS.map((format) =>
    target({
      name: `data as ${format}`,
      read: (input) => decodeData(input, format),
      write: (value) => encodeData(value, format),
      inputs: inputsOf(format)
    })
  ),
  ...FORMATS.map((format) =>
    target({
      name: `decoded size of ${format}`,
      read: (input) => measured(input, format),
      inputs: inputsOf(format),
      codes: refusals
    })
  ),
  target({
    name: 'decoded size of compressed data',
    read: (input) => readDataWithin(input, DataCode.messagepack | CompressionCode.zstd, { decodedBytes: 65_536 }),
    inputs: [compress(encodeData(data, 'messagepack'), 'zstd')!],
    codes: refusals
  }),
  target({
    name: 'Erlang term',
    read: (input) => decodeTerm(input, 1 << 20),
    write: encodeTerm,
    inputs: [...inputsOf('erlang-term'), encodeTerm('x'.repeat(500), { compressed: 1 })]
  }),
  ...COMPRESSIONS.map((how) =>
    target({
      name: `data compressed by ${how}`,
      read: (input) => inflate(input, how),
      inputs: [compress(Buffer.from('text '.repeat(50)), how)!],
      codes: refusals
    })
  ),
  target({
    name: 'command-line values',
    read(input) {
      const text = decodeText(input, 'The input')
      return parseDuration(text) ?? parseSize(text) ?? parseNumber(text) ?? parseText(text, 'always')
    },
    inputs: ['1h 30m', '1.5MiB', '10_000', '{"id":[1234567890123456789]}'].map((text) => Buffer.from(text))
  }),
  target({
    name: 'ids and traces',
    read(input) {
      const text = Buffer.from(input).toString('latin1')
      return { id: parseId(text), parent: parseTraceparent(text), state: parseTracestate(text) }
    },
    inputs: [
      Buffer.from(message.id),
      Buffer.from(traceparent),
      Buffer.from('rojo=00f067aa0ba902b7, congo@sys=t61rcWkgMzE')
    ]
  })
]
