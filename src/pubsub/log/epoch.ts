import type { Disk } from '../../base/ports.ts'
import { readCheckedFile, writeCheckedFile } from '../../storage/checked-file.ts'
import { corruptError, pathOf, storageError } from '../../storage/errors.ts'

const NAME = 'epoch'
const BYTES = 8

/**
 * Returns the epoch of the log in this folder, storing `fresh` if there is none. A new epoch for an existing log is
 * safe: its readers start again from the oldest entry. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`.
 */
export async function readEpoch(disk: Disk, fresh: number): Promise<number> {
  try {
    const stored = await readCheckedFile(disk, NAME)
    if (stored !== undefined) {
      const epoch = stored.length === BYTES ? stored.readDoubleBE() : Number.NaN
      if (Number.isSafeInteger(epoch) && epoch > 0) return epoch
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
