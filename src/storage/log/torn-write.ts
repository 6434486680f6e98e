/** Distinguishes an interrupted write at the end of a log from later corruption. */

import zlib from 'node:zlib'
import { announcedLength, HEADER_BYTES, isIntact } from './record.ts'

/** The unit that a disk writes atomically. */
const SECTOR = 512
/** The CRC-32 polynomial, reflected. */
const POLYNOMIAL = 0xedb8_8320

/**
 * Classifies unreadable bytes in the last write before a crash, which no later record vouches for. An interrupted
 * write is cut short or leaves sectors of zeros. A finished write, which may have been acknowledged, does neither.
 *
 * - `torn`: the write was interrupted.
 * - `damaged`: the record is complete apart from one byte, so it changed after it was written.
 * - `unclear`: neither pattern fits.
 *
 * @param offset Where `bytes` begins in its file.
 */
export function classifyTail(bytes: Buffer, offset: number): 'torn' | 'damaged' | 'unclear' {
  if (bytes.length < HEADER_BYTES || isBlankSector(bytes, offset, 0)) return 'torn'
  let blank = false
  for (let at = SECTOR - (offset % SECTOR); at < bytes.length && !blank; at += SECTOR) {
    blank = isBlankSector(bytes, offset, at)
  }
  if (hasOnlyWrongLength(bytes)) return 'damaged'
  const length = bytes.readUInt32LE(8)
  const hasMagic = announcedLength(bytes, 0) !== undefined
  if (HEADER_BYTES + length > bytes.length) return hasMagic || blank ? 'torn' : 'unclear'
  if (isIntact(bytes, 0, length)) return hasMagic ? 'torn' : 'damaged'
  // A payload may hold zeros of its own. Then only a single wrong bit is unlikely enough to be more than chance.
  const wrong = locateWrongByte(bytes.subarray(0, HEADER_BYTES + length), blank)
  if (wrong !== undefined && !isBlankSector(bytes, offset, wrong)) return 'damaged'
  return blank ? 'torn' : 'unclear'
}

/** Whether `bytes` has only zeros in the sector that contains position `at`. */
function isBlankSector(bytes: Buffer, offset: number, at: number): boolean {
  const start = at - ((offset + at) % SECTOR)
  return bytes.subarray(Math.max(0, start), start + SECTOR).every((byte) => byte === 0)
}

function hasOnlyWrongLength(bytes: Buffer): boolean {
  const length = Buffer.alloc(4)
  length.writeUInt32LE(bytes.length - HEADER_BYTES)
  if (length.equals(bytes.subarray(8, 12))) return false
  return zlib.crc32(bytes.subarray(12), zlib.crc32(length)) === bytes.readUInt32LE(4)
}

/**
 * The position of the one byte that explains a checksum mismatch. A CRC is linear, so the difference between the two
 * checksums is the CRC register of the error alone. Running the register backwards reaches the error byte itself.
 */
function locateWrongByte(record: Buffer, singleBit: boolean): number | undefined {
  const fits = (error: number): boolean => !singleBit || (error & (error - 1)) === 0
  let register = zlib.crc32(record.subarray(8)) ^ record.readUInt32LE(4)
  // The stored checksum may be what changed.
  for (let i = 0; i < 4; i++) if ((register & ~(0xff << (8 * i))) === 0 && fits(register)) return 4 + i
  for (let at = record.length - 1; at >= 8; at--) {
    for (let bit = 0; bit < 8; bit++) register = register < 0 ? ((register ^ POLYNOMIAL) << 1) | 1 : register << 1
    if (register >>> 8 === 0 && fits(register)) return at
  }
  return undefined
}
