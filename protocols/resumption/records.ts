/** Reads and writes the records of a resumable stream. A header is one varint: four times a value, plus a type. */

import { type Cursor, MAX_VARINT, writeVarint } from '../envelope/bytes/varint.ts'
import { MeshError } from '../errors.ts'
import { RecordType } from './constants.ts'

const TYPES = 4

/** Returns the offset of the data. */
export function writeDataHeader(out: Uint8Array, at: number, length: number): number {
  return writeVarint(out, at, length * TYPES)
}

/** Returns the data of a complete data record that this node has written. */
export function ownRecordData(cursor: Cursor): Uint8Array {
  return cursor.take(cursor.varint() / TYPES)
}

export function encodeRecordHeader(type: number, value = 0): Uint8Array {
  const out = new Uint8Array(MAX_VARINT)
  return out.subarray(0, writeVarint(out, 0, value * TYPES + type))
}

export interface RecordListener {
  /** A record's data, or as much of it as the chunk holds. `to` is exclusive. */
  data(chunk: Uint8Array, from: number, to: number): void
  control(type: number, value: number): void
}

/** Push parser for the records of one libp2p stream. It buffers no data. */
export class RecordParser {
  readonly #listener: RecordListener
  /** The data bytes that the current record still lacks. */
  #missing = 0
  /** The incomplete header, and the weight of its next byte. */
  #header = 0
  #weight = 1

  constructor(listener: RecordListener) {
    this.#listener = listener
  }

  /** Throws `ERR_MALFORMED` or the listener's error. The parser is unusable afterwards. */
  push(chunk: Uint8Array): void {
    const { length } = chunk
    for (let at = 0; at < length; ) {
      if (this.#missing === 0) {
        this.#readHeader(chunk[at++]!)
        continue
      }
      const from = at
      at = Math.min(length, from + this.#missing)
      this.#missing -= at - from
      this.#listener.data(chunk, from, at)
    }
  }

  #readHeader(byte: number): void {
    const header = this.#header + (byte & 0x7f) * this.#weight
    if (header > Number.MAX_SAFE_INTEGER || this.#weight > Number.MAX_SAFE_INTEGER)
      throw new MeshError('ERR_MALFORMED', 'A record header exceeds 2^53 - 1.')
    if (byte >= 0x80) {
      this.#header = header
      this.#weight *= 0x80
      return
    }
    this.#header = 0
    this.#weight = 1
    const value = Math.floor(header / TYPES)
    const type = header - value * TYPES
    if (type !== RecordType.data) this.#listener.control(type, value)
    else if (value === 0) throw new MeshError('ERR_MALFORMED', 'A data record is empty.')
    else this.#missing = value
  }
}
