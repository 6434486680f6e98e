/** Opens files in a way that also works under Yarn PnP, whose `FileHandle` can be neither synced nor disposed of. */

import { fsync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { promisify } from 'node:util'

/** Closes the file after `work`. A new file is open only to its owner. */
export async function withFile<T>(path: string, flags: string, work: (file: FileHandle) => Promise<T>): Promise<T> {
  const file = await open(path, flags, 0o600)
  try {
    return await work(file)
  } finally {
    await file.close()
  }
}

export function syncFile(file: FileHandle): Promise<void> {
  return promisify(fsync)(file.fd)
}
