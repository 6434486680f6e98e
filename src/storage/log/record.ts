import zlib from 'node:zlib'

/**
 * The segment file format: a header, then records. All numbers are little-endian.
 *
 * - segment: magic u32, checksum u32, format u32, stamp u32, index of the first record f64
 * - record: magic u32, checksum u32, length u32, behind u32, index f64, payload
 *
 * Each checksum is the CRC-32 of the fields after it. The magic lets a scan find the next record after damage.
 *
 * The stamp identifies the data folder that wrote the file. It is 0 in the files of 0.1.0, which had no manifest.
 *
 * `behind` counts the records, including this one, that were unsynced when it was appended. `index - behind` is called
 * the witness: all records up to it had been synced. A hole at or below a witness is damage to acknowledged data. A
 * hole above every witness may be a write torn by a crash.
 *
 * New files have this format. Format 1 has the same layout, and is read in the same way.
 */
export const FORMAT = 2
export const HEADER_BYTES = 24

const RECORD_MAGIC = 0xb7e3_9c5a
const SEGMENT_MAGIC = 0xb7e3_9c53

/** The record magic as bytes, for searching. */
export const RECORD_MARK = Buffer.alloc(4)
RECORD_MARK.writeUInt32LE(RECORD_MAGIC)

export function segmentHeader(first: number, stamp = 0): Buffer {
  const header = Buffer.alloc(HEADER_BYTES)
  header.writeUInt32LE(SEGMENT_MAGIC, 0)
  header.writeUInt32LE(FORMAT, 8)
  header.writeUInt32LE(stamp, 12)
  header.writeDoubleLE(first, 16)
  header.writeUInt32LE(zlib.crc32(header.subarray(8)), 4)
  return header
}

/** Returns undefined if the header is damaged. */
export function readSegmentHeader(bytes: Buffer): { format: number; stamp: number; first: number } | undefined {
  if (bytes.length < HEADER_BYTES || bytes.readUInt32LE(0) !== SEGMENT_MAGIC) return undefined
  if (zlib.crc32(bytes.subarray(8, HEADER_BYTES)) !== bytes.readUInt32LE(4)) return undefined
  return { format: bytes.readUInt32LE(8), stamp: bytes.readUInt32LE(12), first: bytes.readDoubleLE(16) }
}

/** Writes a record's header in front of its payload, which ends at `end`. */
export function sealRecord(target: Buffer, at: number, index: number, behind: number, end: number): void {
  target.writeUInt32LE(RECORD_MAGIC, at)
  target.writeUInt32LE(end - at - HEADER_BYTES, at + 8)
  target.writeUInt32LE(Math.min(behind, 0xffff_ffff), at + 12)
  target.writeDoubleLE(index, at + 16)
  target.writeUInt32LE(zlib.crc32(target.subarray(at + 8, end)), at + 4)
}

/** The payload length in the header at `at`, or undefined if the magic is missing. */
export function announcedLength(bytes: Buffer, at: number): number | undefined {
  return bytes.readUInt32LE(at) === RECORD_MAGIC ? bytes.readUInt32LE(at + 8) : undefined
}

/** Verifies the checksum of the record at `at`, which must be entirely within `bytes`. */
export function isIntact(bytes: Buffer, at: number, length: number): boolean {
  return zlib.crc32(bytes.subarray(at + 8, at + HEADER_BYTES + length)) === bytes.readUInt32LE(at + 4)
}

export function indexAt(bytes: Buffer, at: number): number {
  return bytes.readDoubleLE(at + 16)
}

export function witnessAt(bytes: Buffer, at: number): number {
  return bytes.readDoubleLE(at + 16) - bytes.readUInt32LE(at + 12)
}
