/** Creates private folders, fills them with new files and syncs them to disk. */

import { existsSync } from 'node:fs'
import { mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { syncFile, withFile } from './open-file.ts'

/**
 * Creates a folder and its missing parents durably with mode 0700, and returns those created, outermost first. Others
 * may be creating them too. `mkdir` with `recursive` is avoided because it loops forever under folders such as /proc,
 * which report ENOENT.
 */
export async function makeFolder(path: string): Promise<string[]> {
  const folder = resolve(path)
  try {
    if (!(await make(folder))) return []
    await syncParent(folder)
    return [folder]
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || dirname(folder) === folder) throw error
  }
  const above = await makeFolder(dirname(folder))
  const created = await make(folder)
  // If somebody else was faster, their sync may not have finished.
  await syncParent(folder)
  return created ? [...above, folder] : above
}

/** Returns false if the folder exists. */
async function make(folder: string): Promise<boolean> {
  try {
    await mkdir(folder, { mode: 0o700 })
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST' && (await stat(folder)).isDirectory()) return false
    throw error
  }
}

/** A parent that this user may write to but not read cannot be synced. */
function syncParent(folder: string): Promise<void> {
  return syncFolder(dirname(folder)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EACCES') throw error
  })
}

/**
 * Writes all of the files or none, and never replaces an existing one. An `optional` file that exists is skipped.
 * Returns the written paths.
 */
export async function createFiles(
  folder: string,
  files: Record<string, string>,
  optional: Record<string, string> = {}
): Promise<string[]> {
  await makeFolder(folder)
  const missing = Object.entries(optional).filter(([name]) => !existsSync(join(folder, name)))
  const written: string[] = []
  try {
    for (const [name, text] of [...Object.entries(files), ...missing]) {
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
  await withFile(path, 'r', syncFile).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EINVAL' && error.code !== 'ENOTSUP') throw error
  })
}
