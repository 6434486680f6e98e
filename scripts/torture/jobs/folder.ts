/** Access to the files of a real data folder, for damaging them. */

import { glob, open, readFile, rm, truncate } from 'node:fs/promises'
import { join, relative } from 'node:path'
import type { Files } from '../../simulate/scenarios/paged-groups/hosts.ts'

/** A running node may delete or replace a file at any time. */
function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
  return undefined
}

export function filesOf(dataDir: string): Files {
  return {
    async read() {
      const files = new Map<string, Uint8Array>()
      for await (const entry of glob('{store,groups}/**', { cwd: dataDir, withFileTypes: true })) {
        const path = join(entry.parentPath, entry.name)
        const bytes = entry.isFile() ? await readFile(path).catch(ignoreMissing) : undefined
        if (bytes !== undefined) files.set(relative(dataDir, path), bytes)
      }
      return files
    },
    async flipBit(path, offset, bit) {
      await using file = await open(join(dataDir, path), 'r+').catch(ignoreMissing)
      const byte = Buffer.alloc(1)
      await file?.read(byte, 0, 1, offset)
      byte[0]! ^= 1 << bit
      await file?.write(byte, 0, 1, offset)
    },
    truncate: (path, size) => truncate(join(dataDir, path), size),
    async erase() {
      for (const folder of ['store', 'groups']) await rm(join(dataDir, folder), { recursive: true, force: true })
    }
  }
}
