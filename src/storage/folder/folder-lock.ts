/** An exclusive lock on a data folder, because two processes appending to one log would corrupt it. */

import { existsSync } from 'node:fs'
import { createServer } from 'node:net'
import { join, resolve } from 'node:path'
import { MeshError } from '../../../protocols/errors.ts'
import { answers, claim } from '../../system/control/claim.ts'

/** A folder that exists inside the data folder until a restore is complete. */
export const RESTORE_STAGING = 'restore.partial'

/**
 * Locks a data folder until the result is disposed. The lock is a listening socket, so the operating system releases it
 * however the process ends, and a stale socket file is taken over. Rejects with `ERR_CONFIG` naming `dataDir` if a
 * running process holds it.
 *
 * @example
 * await using claimed = await lockFolder('./data')
 */
export async function lockFolder(dataDir: string): Promise<AsyncDisposable> {
  if (existsSync(join(dataDir, RESTORE_STAGING))) {
    const message = `The restore into ${dataDir} is not complete. If it was interrupted, empty the folder and run it again.`
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'dataDir' } })
  }
  const server = createServer((socket) => socket.destroy())
  await claim(server, lockPath(dataDir))
  server.unref()
  return { [Symbol.asyncDispose]: () => new Promise((released) => server.close(() => released())) }
}

/** Whether a running process holds the folder's lock. */
export function isLocked(dataDir: string): Promise<boolean> {
  return answers(lockPath(dataDir)).catch(() => false)
}

function lockPath(dataDir: string): string {
  return resolve(dataDir, 'claim.sock')
}
