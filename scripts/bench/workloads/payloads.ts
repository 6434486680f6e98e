/** The data that the mesh and its peers carry in side-by-side cases. */
import { crc32 } from 'node:zlib'
import type { Job } from '../harness/types.ts'
import { payloads } from '../payload.ts'

/** Every contender takes values from `make` and hands values to `sum`. Peers carry bytes, so they also encode. */
export interface Payload<T = unknown> {
  make(): T
  /** A checksum that covers the sequence number and the length. */
  sum(value: T): number
  encode(value: T): Uint8Array
  decode(bytes: Uint8Array): T
}

/** Bytes summed at each end of a payload. Summing all of them would measure the checksum. */
const SAMPLE = 256

function bytes(size: number): Payload<Uint8Array> {
  return {
    make: payloads(size),
    sum(data) {
      if (data.length > SAMPLE) return data.length + crc32(data.subarray(0, SAMPLE)) + crc32(data.subarray(-SAMPLE))
      return data.length + data[0]! + (data[1]! << 8) + (data[2]! << 16) + data[data.length - 1]!
    },
    encode: (data) => data,
    decode: (data) => data
  }
}

export function payloadOf(job: Job): Payload {
  return bytes(job.bytes)
}
