import * as zlib from 'node:zlib'
import { MeshError } from '../../errors.ts'
import { Cursor, MAX_VARINT, writeVarint } from '../bytes/varint.ts'
import { MAX_COMPRESSIBLE, MAX_RATIO } from '../constants.ts'
import type { Compression } from '../message/message.ts'

/** Payload compression. The wire form is the uncompressed length (LEB128), followed by the codec's output. */

interface Codec {
  compress(bytes: Uint8Array, options: { chunkSize: number }): Uint8Array
  inflate(bytes: Uint8Array, options: { chunkSize: number; maxOutputLength: number }): Uint8Array
}

const { ZSTD_c_compressionLevel: LEVEL, BROTLI_PARAM_QUALITY: QUALITY } = zlib.constants

/** All codecs use their fastest level. On sample records the next level took twice as long and saved 5%. */
const CODECS: Readonly<Record<Compression, Codec>> = {
  gzip: {
    compress: (bytes, options) => zlib.gzipSync(bytes, { ...options, level: 1 }),
    inflate: zlib.gunzipSync
  },
  brotli: {
    compress: (bytes, options) => zlib.brotliCompressSync(bytes, { ...options, params: { [QUALITY]: 1 } }),
    inflate: zlib.brotliDecompressSync
  },
  zstd: {
    compress: (bytes, options) => zlib.zstdCompressSync(bytes, { ...options, params: { [LEVEL]: 1 } }),
    inflate: zlib.zstdDecompressSync
  }
}

/** Added to zlib's chunk size, so that the output always fits in one chunk. */
const SLACK = 1_024

/**
 * Compresses at most `MAX_COMPRESSIBLE` bytes. The result may be larger than the input. Returns undefined if the ratio
 * exceeds `MAX_RATIO`, which receivers reject. That cannot happen with gzip.
 */
export function compress(bytes: Uint8Array, how: Compression): Uint8Array | undefined {
  const body = CODECS[how].compress(bytes, { chunkSize: bytes.length + SLACK })
  if (body.length * MAX_RATIO < bytes.length) return undefined
  const out = new Uint8Array(MAX_VARINT + body.length)
  const at = writeVarint(out, 0, bytes.length)
  out.set(body, at)
  return out.subarray(0, at + body.length)
}

/**
 * Returns the declared uncompressed length. Throws `ERR_MESSAGE_TOO_LARGE` if it exceeds the limit, or `ERR_MALFORMED`
 * if it implies a ratio above `MAX_RATIO`.
 */
export function inflatedLength(bytes: Uint8Array, most: number = MAX_COMPRESSIBLE): number {
  const cursor = new Cursor().open(bytes)
  const length = cursor.varint()
  if (length > most)
    throw new MeshError('ERR_MESSAGE_TOO_LARGE', `the data decompresses to ${length} bytes; the limit is ${most}`)
  const packed = bytes.length - cursor.position
  if (length > packed * MAX_RATIO) throw malformed(`${packed} bytes, too few for its declared length of ${length}`)
  return length
}

/**
 * Decompresses into new memory. Throws like `inflatedLength`, and `ERR_MALFORMED` if the data is corrupt or its length
 * differs from the declared one.
 */
export function inflate(bytes: Uint8Array, how: Compression): Uint8Array {
  const length = inflatedLength(bytes)
  const cursor = new Cursor().open(bytes)
  cursor.varint()
  let inside: Uint8Array
  try {
    inside = CODECS[how].inflate(cursor.rest(), { chunkSize: length + SLACK, maxOutputLength: Math.max(1, length) })
  } catch (cause) {
    throw malformed(`invalid ${how} content`, cause)
  }
  if (inside.length !== length) throw malformed(`${inside.length} bytes when decompressed, but declares ${length}`)
  return new Uint8Array(inside.buffer, inside.byteOffset, length)
}

function malformed(what: string, cause?: unknown): MeshError {
  return new MeshError('ERR_MALFORMED', `the compressed data has ${what}`, { cause })
}
