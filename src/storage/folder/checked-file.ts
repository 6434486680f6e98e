import zlib from 'node:zlib'
import type { Disk } from '../../base/ports.ts'
import { corruptError, pathOf } from '../errors.ts'

/**
 * Small files that are replaced as a whole end with a checksum line: TAG, then the CRC-32 of the content in eight
 * hexadecimal digits. Files written by version 0.1.0 have no such line and are read unchecked.
 */
const TAG = Buffer.from('\nphoenix-crc32 ')
const TRAILER_BYTES = TAG.length + 8

/**
 * Replaces a file atomically and durably. A function as `content` gets the name of the new file, which exists by then.
 * Rejects with the disk's own error.
 */
export async function writeCheckedFile(
  disk: Disk,
  name: string,
  content: Uint8Array | ((temporary: string) => Promise<Uint8Array>)
): Promise<void> {
  const temporary = `${name}.new`
  // A leftover would pass on its creation time, which an earlier version of the file may have recorded.
  if ((await disk.list()).includes(temporary)) await disk.remove(temporary)
  const file = await disk.open(temporary)
  try {
    const bytes = typeof content === 'function' ? await content(temporary) : content
    await file.truncate(0)
    await file.write(Buffer.concat([bytes, trailerOf(bytes)]), 0)
    await file.sync()
  } finally {
    await file.close()
  }
  await disk.rename(temporary, name)
  await disk.sync()
  await disk.register?.(name)
}

/** Returns the content, or undefined if the file does not exist. Rejects with `ERR_CORRUPT` or the disk's own error. */
export async function readCheckedFile(disk: Disk, name: string): Promise<Buffer | undefined> {
  if (!(await disk.list()).includes(name)) return undefined
  const bytes = await readAll(disk, name)
  if (!endsWithTrailer(bytes)) return bytes
  const content = bytes.subarray(0, -TRAILER_BYTES)
  if (!bytes.subarray(-TRAILER_BYTES).equals(trailerOf(content))) throw corruptError(pathOf(disk, name), 0)
  return content
}

/** Whether an existing file ends with a checksum line, right or wrong. */
export async function hasChecksum(disk: Disk, name: string): Promise<boolean> {
  return endsWithTrailer(await readAll(disk, name))
}

async function readAll(disk: Disk, name: string): Promise<Buffer> {
  const file = await disk.open(name)
  return Buffer.from(await file.read(0, file.size).finally(() => file.close()))
}

/** The damage may be in the tag itself, so half of it is enough to recognise a trailer. */
function endsWithTrailer(bytes: Buffer): boolean {
  const trailer = bytes.subarray(-TRAILER_BYTES)
  return TAG.filter((byte, i) => trailer[i] === byte).length >= TAG.length / 2
}

function trailerOf(content: Uint8Array): Buffer {
  return Buffer.concat([TAG, Buffer.from(zlib.crc32(content).toString(16).padStart(8, '0'))])
}
