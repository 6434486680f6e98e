/** Mounts a small file system for full-disk tests. */

import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { temporaryFolder } from './folder.ts'

const run = promisify(execFile)

export interface SmallDisk extends AsyncDisposable {
  readonly path: string
  /** Remounts with `mount` options, to resize it or make it read-only. */
  remount(options: string): Promise<void>
}

/** Returns undefined if this process may not mount. */
export async function smallDisk(bytes: number): Promise<SmallDisk | undefined> {
  const folder = await temporaryFolder()
  const { path } = folder
  try {
    await run('mount', ['-t', 'tmpfs', '-o', `size=${bytes},mode=700`, 'tmpfs', path])
  } catch {
    await folder[Symbol.asyncDispose]()
    return undefined
  }
  return {
    path,
    remount: async (options) => void (await run('mount', ['-o', `remount,${options}`, path])),
    async [Symbol.asyncDispose]() {
      await run('umount', ['-l', path])
      await folder[Symbol.asyncDispose]()
    }
  }
}
