import zlib from 'node:zlib'
import type { Disk } from '../base/ports.ts'
import { corruptError, pathOf } from './errors.ts'

/**
 * Small files that are replaced as a whole end with a checksum line: TAG, then the CRC-32 of the content in eight
 * hexadecimal digits. Files written by version 0.1.0 have no such line and are read unchecked.
 */
const TAG = Buffer.from('\nphoenix-crc32 ')
const TRAILER_BYTES = TAG.length + 8

/** Replaces a file atomically and durably. Rejects with the disk's own error. */
export async function writeCheckedFile(disk: Disk, name: string, content: Uint8Array): Promise<void> {
  const temporary = `${name}.new`
  const file = await disk.open(temporary)
  try {
    await file.truncate(0)
    await file.write(Buffer.concat([content, trailerOf(content)]), 0)
    await file.sync()
  } finally {
    await file.close()
  }
  await disk.rename(temporary, name)
  await disk.sync()
}

/** Returns the content, or undefined if the file does not exist. Rejects with `ERR_CORRUPT` or the disk's own error. */
export async function readCheckedFile(disk: Disk, name: string): Promise<Buffer | undefined> {
  if (!(await disk.list()).includes(name)) return undefined
  const file = await disk.open(name)
  const bytes = Buffer.from(await file.read(0, file.size).finally(() => file.close()))
  const trailer = bytes.subarray(-TRAILER_BYTES)
  // The damage may be in the tag itself, so half of it is enough to recognise a trailer.
  const matching = TAG.filter((byte, i) => trailer[i] === byte).length
  if (matching < TAG.length / 2) return bytes
  const content = bytes.subarray(0, -TRAILER_BYTES)
  if (!trailer.equals(trailerOf(content))) throw corruptError(pathOf(disk, name), 0)
  return content
}

function trailerOf(content: Uint8Array): Buffer {
  return Buffer.concat([TAG, Buffer.from(zlib.crc32(content).toString(16).padStart(8, '0'))])
}
