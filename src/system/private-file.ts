import { randomBytes } from 'node:crypto'
import { link, rename, unlink } from 'node:fs/promises'
import { dirname } from 'node:path'
import { syncFolder } from './folder.ts'
import { syncFile, withFile } from './open-file.ts'

/** Atomic writes of owner-only files: write a temporary file, fsync it, then move it into place. */

/** The modes that Kubernetes' `fsGroup` gives a private file on a writable volume and in a read-only Secret. */
const FS_GROUP_MODES = [0o660, 0o440]

/** Returns the octal mode if the group or others have access, except through `fsGroup`. Undefined on Windows. */
export function looseMode(mode: number): string | undefined {
  if (process.platform === 'win32' || (mode & 0o077) === 0 || FS_GROUP_MODES.includes(mode & 0o777)) return undefined
  return (mode & 0o777).toString(8)
}

/** Leaves an existing file unchanged. */
export async function createPrivateFile(file: string, bytes: Uint8Array): Promise<void> {
  await writeAtomically(file, bytes, async (temporary) => {
    try {
      await link(temporary, file)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    } finally {
      await unlink(temporary)
    }
  })
}

export function replacePrivateFile(file: string, bytes: Uint8Array): Promise<void> {
  return writeAtomically(file, bytes, (temporary) => rename(temporary, file))
}

async function writeAtomically(
  file: string,
  bytes: Uint8Array,
  place: (temporary: string) => Promise<void>
): Promise<void> {
  const temporary = `${file}.${randomBytes(6).toString('hex')}`
  await withFile(temporary, 'wx', async (handle) => {
    await handle.writeFile(bytes)
    await syncFile(handle)
  })
  await place(temporary)
  await syncFolder(dirname(file))
}
