/** Creates private folders, fills them with new files and syncs them to disk. */

import { mkdir, open, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'

/**
 * Creates a folder and its missing parents with mode 0700, and returns those created, outermost first. `mkdir` with
 * `recursive` is avoided because it loops forever under folders such as /proc, which report ENOENT.
 */
export async function makeFolder(path: string): Promise<string[]> {
  const folder = resolve(path)
  const made = await make(folder)
  if (made !== 'orphan') return made ? [folder] : []
  const above = await makeFolder(dirname(folder))
  await mkdir(folder, { mode: 0o700 })
  return [...above, folder]
}

/** Returns false if the folder exists, and 'orphan' if its parent is missing. */
async function make(folder: string): Promise<boolean | 'orphan'> {
  try {
    await mkdir(folder, { mode: 0o700 })
    return true
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' && dirname(folder) !== folder) return 'orphan'
    if (code === 'EEXIST' && (await stat(folder)).isDirectory()) return false
    throw error
  }
}

/** Writes all of the files or none, and never replaces an existing one. Returns their paths. */
export async function createFiles(folder: string, files: Record<string, string>): Promise<string[]> {
  await makeFolder(folder)
  const written: string[] = []
  try {
    for (const [name, text] of Object.entries(files)) {
      await writeFile(join(folder, name), text, { flag: 'wx' })
      written.push(join(folder, name))
    }
    return written
  } catch (error) {
    for (const file of written) await rm(file)
    throw error
  }
}

/** Makes the folder's entries durable. Windows and some shared file systems cannot sync a folder. */
export async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return
  await using folder = await open(path, 'r')
  await folder.sync().catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EINVAL' && error.code !== 'ENOTSUP') throw error
  })
}
