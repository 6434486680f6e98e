import { MAX_VARINT, writeVarint } from '../envelope/bytes/varint.ts'
import { type DataFormat, decodeData, encodeData } from '../envelope/data.ts'
import { checkData, type DecodeLimit } from '../envelope/decoded-size/check.ts'
import { DataCode } from '../envelope/header/outgoing.ts'
import { parsePlain, toPlainText, toText } from '../envelope/json/json.ts'
import { isBytes } from '../envelope/values/kinds.ts'
import { MeshError } from '../errors.ts'
import { coalesceChunks, FrameReader } from '../framing/frame-reader.ts'
import { Media } from './constants.ts'
import { errorOf, type Problem } from './problem.ts'

/** Encodes and decodes streamed HTTP bodies as frames, JSON lines or raw bytes. */

/** Turns values into body chunks. */
export interface PartWriter {
  readonly type: string
  /** Throws `ERR_UNREPRESENTABLE`. */
  write(value: unknown): Uint8Array[]
  /** Encodes an error. Returns undefined if the format cannot, in which case the stream must be reset. */
  fail(problem: Problem): Uint8Array | undefined
  /** Marks the end of a complete stream. */
  readonly trailer?: string
}

/** Turns body chunks into values. */
export interface PartReader {
  /** Returns the completed values. Throws `ERR_MALFORMED`, `ERR_MESSAGE_TOO_LARGE` or the error sent by the peer. */
  push(chunk: Uint8Array): unknown[]
  /** Ends the body. Throws `ERR_MALFORMED` if a value is incomplete. */
  end(): unknown[]
}

const PROBLEM = 0x10
const FORMATS: Readonly<Record<number, DataFormat>> = { 0: 'none', 1: 'bytes', 2: 'messagepack', 3: 'json' }

/** Selects a reader by media type. Unknown types are read as bytes. Both limits apply to each value. */
export function readerFor(type: string | undefined, maxBytes: number, limit?: DecodeLimit): PartReader {
  const medium = /^[^;\s]*/.exec(type ?? '')?.[0].toLowerCase()
  if (medium === Media.parts) return new FramedReader(maxBytes, limit)
  return medium === Media.lines ? new LineReader(maxBytes, limit) : BYTES
}

/** Each chunk is an element. */
export const BYTES: PartReader = { push: (chunk) => [decodeData(chunk, 'bytes')], end: () => [] }

/** Selects a writer from the `accept` header and the stream's first value. `plain` JSON has no tagged forms. */
export function writerFor(accept: string | undefined, first: unknown, plain = false): PartWriter {
  if (accept?.includes(Media.parts)) return FRAMES
  return typeof first === 'object' && first !== null && isBytes(first) ? RAW : plain ? PLAIN_LINES : LINES
}

export const FRAMES: PartWriter = {
  type: Media.parts,
  write(value) {
    const bytes = value !== undefined && typeof value === 'object' && value !== null && isBytes(value)
    const code = value === undefined ? DataCode.none : bytes ? DataCode.bytes : DataCode.messagepack
    return framed(code, encodeData(value, FORMATS[code]!))
  },
  fail: (problem) => Buffer.concat(framed(PROBLEM, Buffer.from(JSON.stringify(problem))))
}

const LINES: PartWriter = {
  type: Media.lines,
  write: (value) => [Buffer.from(`${toText(value)}\n`)],
  fail: () => undefined
}

const PLAIN_LINES: PartWriter = { ...LINES, write: (value) => [Buffer.from(`${toPlainText(value ?? null)}\n`)] }

export const EVENTS: PartWriter = {
  type: Media.events,
  write: (value) => [Buffer.from(`data: ${toPlainText(value ?? null)}\n\n`)],
  fail: (problem) => Buffer.from(`event: error\ndata: ${JSON.stringify(problem)}\n\n`),
  // Without data, so that a client that reads only data lines sees nothing but parts.
  trailer: 'event: end\n\n'
}

const RAW: PartWriter = {
  type: Media.bytes,
  write(value) {
    if (typeof value === 'object' && value !== null && isBytes(value)) return [value]
    throw new MeshError('ERR_UNREPRESENTABLE', 'a stream that starts with bytes must contain only bytes')
  },
  fail: () => undefined
}

function framed(kind: number, body: Uint8Array): Uint8Array[] {
  const head = new Uint8Array(MAX_VARINT + 1)
  const at = writeVarint(head, 0, body.length + 1)
  head[at] = kind
  return body.length === 0 ? [head.subarray(0, at + 1)] : [head.subarray(0, at + 1), body]
}

class FramedReader implements PartReader {
  readonly #limit: DecodeLimit | undefined
  readonly #frames: FrameReader
  #values: unknown[] = []

  constructor(maxBytes: number, limit: DecodeLimit | undefined) {
    this.#limit = limit
    this.#frames = new FrameReader(maxBytes, (kind, body) => this.#take(kind, body))
  }

  #take(kind: number, body: Uint8Array): void {
    if (kind === PROBLEM) throw errorOf(502, body)
    const format = FORMATS[kind]
    if (format === undefined) throw new MeshError('ERR_PROTOCOL', `unknown stream part kind ${kind}`)
    checkData(body, format, this.#limit)
    this.#values.push(decodeData(body, format))
  }

  push(chunk: Uint8Array): unknown[] {
    this.#frames.push(chunk)
    const values = this.#values
    this.#values = []
    return values
  }

  end(): unknown[] {
    if (this.#frames.held > 0) throw cutShort()
    return []
  }
}

const LINE_FEED = 0x0a

class LineReader implements PartReader {
  readonly #limit: DecodeLimit | undefined
  readonly #maxBytes: number
  /** Chunks of the incomplete line. */
  #pieces: Uint8Array[] = []
  #held = 0

  constructor(maxBytes: number, limit: DecodeLimit | undefined) {
    this.#limit = limit
    this.#maxBytes = maxBytes
  }

  push(chunk: Uint8Array): unknown[] {
    const values: unknown[] = []
    let from = 0
    for (let at = chunk.indexOf(LINE_FEED); at >= 0; at = chunk.indexOf(LINE_FEED, from)) {
      this.#hold(chunk.subarray(from, at))
      this.#line(values)
      from = at + 1
    }
    if (from < chunk.length) this.#hold(chunk.subarray(from))
    return values
  }

  /** The final newline is optional. */
  end(): unknown[] {
    const values: unknown[] = []
    this.#line(values)
    return values
  }

  #hold(piece: Uint8Array): void {
    this.#held += piece.length
    if (this.#held > this.#maxBytes) {
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `a line exceeds the limit of ${this.#maxBytes} bytes`)
    }
    this.#pieces.push(piece)
    coalesceChunks(this.#pieces)
  }

  #line(values: unknown[]): void {
    const line = this.#pieces.length === 1 ? this.#pieces[0]! : Buffer.concat(this.#pieces)
    this.#pieces = []
    this.#held = 0
    if (line.some((byte) => byte > 0x20)) values.push(parsePlain(line, this.#limit))
  }
}

function cutShort(): MeshError {
  return new MeshError('ERR_MALFORMED', 'the stream ends in the middle of a value')
}
