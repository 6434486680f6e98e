/** The data that the mesh and its peers carry in side-by-side cases. */
import { crc32 } from 'node:zlib'
import type { Job } from '../harness/types.ts'
import { payloads } from '../payload.ts'
import { type Chat, chat } from './chat.ts'

/** Every contender takes values from `make` and hands values to `sum`. Peers carry bytes, so they also encode. */
export interface Payload<T = unknown> {
  make(): T
  /** A checksum that covers the sequence number and the length. */
  sum(value: T): number
  encode(value: T): Uint8Array
  decode(bytes: Uint8Array): T
  /** The µs since `make`, if the value records that time. */
  age?(value: T): number | undefined
}

/** Bytes summed at each end of a payload. Summing all of them would measure the checksum. */
const SAMPLE = 256

function bytes(size: number, reuses = false): Payload<Uint8Array> {
  return {
    make: payloads(size, reuses),
    sum(data) {
      if (data.length > SAMPLE) return data.length + crc32(data.subarray(0, SAMPLE)) + crc32(data.subarray(-SAMPLE))
      return data.length + data[0]! + (data[1]! << 8) + (data[2]! << 16) + data[data.length - 1]!
    },
    encode: (data) => data,
    decode: (data) => data
  }
}

/** Bytes, of which every 16th message carries its time of creation. The clock is common to all processes. */
function stamped(size: number): Payload<Uint8Array> {
  const plain = bytes(size)
  const isStamped = (data: Uint8Array): boolean => data[0]! % 16 === 0
  const stamp = (data: Uint8Array): DataView => new DataView(data.buffer, data.byteOffset + 8, 8)
  return {
    ...plain,
    make() {
      const data = plain.make()
      if (isStamped(data)) stamp(data).setBigUint64(0, process.hrtime.bigint())
      return data
    },
    age: (data) => (isStamped(data) ? Number(process.hrtime.bigint() - stamp(data).getBigUint64(0)) / 1_000 : undefined)
  }
}

function chats(): Payload<Chat> {
  let sequence = 0
  return {
    make: () => chat(sequence++),
    sum: ({ sequence, messages }) =>
      messages.reduce((sum, { role, content }) => sum + role.length + content.length, sequence),
    encode: (value) => Buffer.from(JSON.stringify(value)),
    decode: (data) => JSON.parse(Buffer.from(data.buffer, data.byteOffset, data.length).toString())
  }
}

const DIMENSIONS = 1_536
const VECTOR = Array.from({ length: DIMENSIONS }, (_, i) => Math.sin(i * i + 1) / 28)
const vectorSum = (vector: ArrayLike<number>): number => vector[0]! + Math.round(vector[vector.length - 1]! * 1e6)
/** Received bytes may be unaligned or part of a larger buffer. */
const aligned = (data: Uint8Array): ArrayBuffer => new Uint8Array(data).buffer

/** Peers send the array's memory. */
function embeddings(): Payload<Float32Array> {
  const vector = Float32Array.from(VECTOR)
  let sequence = 0
  return {
    make: () => vector.with(0, sequence++),
    sum: vectorSum,
    encode: (value) => new Uint8Array(value.buffer),
    decode: (data) => new Float32Array(aligned(data))
  }
}

/** An embedding as JSON APIs return it. Peers pack it into doubles, which is many times faster than JSON. */
function numberArrays(): Payload<number[]> {
  let sequence = 0
  return {
    make: () => VECTOR.with(0, sequence++),
    sum: vectorSum,
    encode: (value) => new Uint8Array(new Float64Array(value).buffer),
    decode(data) {
      const doubles = new Float64Array(aligned(data))
      const numbers = new Array<number>(doubles.length)
      for (let i = 0; i < doubles.length; i++) numbers[i] = doubles[i]!
      return numbers
    }
  }
}

const PAYLOADS = { bytes, stamped, chat: chats, embedding: embeddings, 'number-array': numberArrays }

export function payloadOf(job: Job): Payload {
  return PAYLOADS[job.payload ?? 'bytes'](job.bytes, job.reuses)
}
