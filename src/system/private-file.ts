import { randomBytes } from 'node:crypto'
import { link, open, rename, unlink } from 'node:fs/promises'
import { dirname } from 'node:path'

/** Atomic writes of owner-only files: write a temporary file, fsync it, then move it into place. */

/** Returns the octal mode if the group or others have any access. Always undefined on Windows. */
export function looseMode(mode: number): string | undefined {
  if (process.platform === 'win32' || (mode & 0o077) === 0) return undefined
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
  const handle = await open(temporary, 'wx', 0o600)
  try {
    await handle.writeFile(bytes)
    await handle.sync()
  } finally {
    await handle.close()
  }
  await place(temporary)
  const folder = await open(dirname(file), 'r')
  try {
    await folder.sync()
  } finally {
    await folder.close()
  }
}
