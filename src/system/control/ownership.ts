/** Keeps a data folder's sockets and files private, also on volumes that an orchestrator has opened to other users. */

import { chmod, lstat, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MeshError } from '../../../protocols/errors.ts'

const GROUP_WRITABLE = 0o020
const WORLD_ACCESS = 0o007
const WORLD_WRITABLE = 0o002
const STICKY = 0o1000

/**
 * Rejects with `ERR_CONFIG` if `path` or its symlink target is owned by neither `uid` nor root. Root may use any user's
 * path. A missing path passes.
 */
export async function checkOwner(path: string, uid = process.geteuid?.()): Promise<void> {
  if (uid !== undefined && uid !== 0) await requireOwner(path, [uid, 0])
}

/**
 * Checks the folder's owner, and sets the sticky bit on a world-writable folder so that other users cannot replace the
 * node's files. That fails on an emptyDir in an unprivileged pod, which belongs to root. The folder is still accepted,
 * and `checkEntry` detects replaced files.
 */
export async function protectFolder(folder: string): Promise<void> {
  if (process.platform === 'win32') return
  await checkOwner(folder)
  const { mode } = await stat(folder)
  if ((mode & (WORLD_WRITABLE | STICKY)) === WORLD_WRITABLE) await chmod(folder, mode | STICKY).catch(() => {})
}

/** Rejects with `ERR_CONFIG` if the folder is world-writable and another user has put `name` there. */
export async function checkEntry(folder: string, name: string): Promise<void> {
  const uid = process.geteuid?.()
  const stats = await stat(folder).catch(() => undefined)
  if (uid === undefined || stats === undefined || (stats.mode & WORLD_WRITABLE) === 0) return
  await requireOwner(join(folder, name), [uid, stats.uid, 0])
}

/** Checks the named entries, and removes the group access that Kubernetes' `fsGroup` adds at every mount. */
export async function protectEntries(folder: string, names: readonly string[]): Promise<void> {
  if (process.platform === 'win32') return
  for (const name of names) {
    await checkEntry(folder, name)
    // Opening an entry reports a read-only or inaccessible one with better advice.
    await removeGroupAccess(join(folder, name)).catch(() => {})
  }
}

/** Leaves other modes alone: an operator chose them, and a key that was world-readable must still be refused. */
async function removeGroupAccess(path: string): Promise<void> {
  const stats = await lstat(path)
  if (stats.isSymbolicLink() || (stats.mode & (GROUP_WRITABLE | WORLD_ACCESS)) !== GROUP_WRITABLE) return
  await chmod(path, stats.mode & 0o700)
  if (stats.isDirectory()) for (const name of await readdir(path)) await removeGroupAccess(join(path, name))
}

async function requireOwner(path: string, owners: readonly number[]): Promise<void> {
  for (const statOf of [lstat, stat]) {
    const stats = await statOf(path).catch(() => undefined)
    if (stats === undefined || owners.includes(stats.uid)) continue
    const message = `dataDir: ${path} belongs to another user (${stats.uid}). Run as that user, or change its owner.`
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'dataDir', path } })
  }
}
