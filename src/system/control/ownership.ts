/** Checks that other users cannot replace or own a control socket. */

import { lstat, stat } from 'node:fs/promises'
import { MeshError } from '../../../protocols/errors.ts'

const WORLD_WRITABLE = 0o002
const STICKY = 0o1000

/**
 * Rejects with `ERR_CONFIG` if `path` or its symlink target is owned by neither `uid` nor root, or is a world-writable
 * folder without the sticky bit. Root may use any user's path. A missing path passes.
 */
export async function checkOwner(path: string, uid = process.geteuid?.()): Promise<void> {
  if (uid === undefined) return
  for (const statOf of [lstat, stat]) {
    const stats = await statOf(path).catch(() => undefined)
    if (stats === undefined) return
    if (uid !== 0 && stats.uid !== uid && stats.uid !== 0) throw refusal(path, `belongs to another user (${stats.uid})`)
    if (stats.isDirectory() && (stats.mode & WORLD_WRITABLE) !== 0 && (stats.mode & STICKY) === 0) {
      throw refusal(path, `may be written by every user of this machine: chmod o-w ${path}`)
    }
  }
}

function refusal(path: string, why: string): MeshError {
  return new MeshError('ERR_CONFIG', `dataDir: ${path} ${why}`, { details: { key: 'dataDir', path } })
}
