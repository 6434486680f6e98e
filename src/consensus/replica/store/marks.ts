/** Reads and writes the marker files that a replica keeps outside its store. */

import type { Disk } from '../../../base/ports.ts'
import { storageError } from '../../../storage/errors.ts'
import { readCheckedFile, writeCheckedFile } from '../../../storage/folder/checked-file.ts'

/** Reads a mark: a small text file kept outside the store. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
export async function readMark(marks: Disk, name: string): Promise<string | undefined> {
  try {
    return (await readCheckedFile(marks, name))?.toString()
  } catch (cause) {
    throw storageError(`Cannot read groups/${name} in the data folder`, cause)
  }
}

/** Replaces a mark atomically and durably, also on a full disk, where a voter must still start. Rejects with `ERR_STORAGE`. */
export async function writeMark(marks: Disk, name: string, text: string): Promise<void> {
  const write = (): Promise<void> => writeCheckedFile(marks, name, Buffer.from(text))
  try {
    await write().catch((error) => marks.retryWithReserve?.(error, text.length, write) ?? Promise.reject(error))
  } catch (cause) {
    throw storageError(`Cannot write groups/${name} in the data folder`, cause)
  }
}
