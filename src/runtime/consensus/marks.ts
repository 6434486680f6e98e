import type { Disk } from '../ports.ts'
import { storageError } from '../storage/failure.ts'

const MAX_MARK_BYTES = 4_096

/** Reads a mark: a small text file kept outside the store. Rejects with `ERR_STORAGE`. */
export async function readMark(marks: Disk, name: string): Promise<string | undefined> {
  try {
    // Opening a missing file would create it.
    if (!(await marks.list()).includes(name)) return undefined
    const file = await marks.open(name)
    try {
      return Buffer.from(await file.read(0, MAX_MARK_BYTES)).toString()
    } finally {
      await file.close()
    }
  } catch (cause) {
    throw storageError(`Cannot read groups/${name} in the data folder`, cause)
  }
}

/** Replaces a mark atomically and durably. Rejects with `ERR_STORAGE`. */
export async function writeMark(marks: Disk, name: string, text: string): Promise<void> {
  const temporary = `${name}.new`
  try {
    const file = await marks.open(temporary)
    try {
      await file.truncate(0)
      await file.write(Buffer.from(text), 0)
      await file.sync()
    } finally {
      await file.close()
    }
    await marks.rename(temporary, name)
    await marks.sync()
  } catch (cause) {
    throw storageError(`Cannot write groups/${name} in the data folder`, cause)
  }
}
