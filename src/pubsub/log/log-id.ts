import type { Disk } from '../../base/ports.ts'
import { corruptError, pathOf, storageError } from '../../storage/errors.ts'
import { readCheckedFile, writeCheckedFile } from '../../storage/folder/checked-file.ts'

const NAME = 'epoch'
const BYTES = 8

/**
 * Returns the ID of the log in this folder, storing `fresh` if there is none. A new ID for an existing log is
 * safe: its readers start again from the oldest entry. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`.
 */
export async function readLogId(disk: Disk, fresh: number): Promise<number> {
  try {
    const stored = await readCheckedFile(disk, NAME)
    if (stored !== undefined) {
      const logId = stored.length === BYTES ? stored.readDoubleBE() : Number.NaN
      if (Number.isSafeInteger(logId) && logId > 0) return logId
      throw corruptError(pathOf(disk, NAME), 0)
    }
    const bytes = Buffer.alloc(BYTES)
    bytes.writeDoubleBE(fresh)
    await writeCheckedFile(disk, NAME, bytes)
    return fresh
  } catch (cause) {
    throw storageError('the publication log cannot be opened', cause)
  }
}
