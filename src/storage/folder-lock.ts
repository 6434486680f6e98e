import { existsSync } from 'node:fs'
import { createServer } from 'node:net'
import { join, relative, resolve } from 'node:path'
import { MeshError } from '../../protocols/errors.ts'
import { claim } from '../system/control/claim.ts'
import { checkSocketPath } from '../system/control/path.ts'

/** A folder that exists inside the data folder until a restore is complete. */
export const RESTORE_STAGING = 'restore.partial'

/**
 * Makes a data folder this process's alone until it is released: two processes that append to one log would destroy it.
 * The claim is a socket, because the operating system lets go of it however the process ends: what a killed one left is
 * taken over. Rejects with `ERR_CONFIG` (`dataDir`) where a live process has it.
 *
 * @example
 * await using claimed = await claimFolder('./data')
 */
export async function lockFolder(dataDir: string): Promise<AsyncDisposable> {
  if (existsSync(join(dataDir, RESTORE_STAGING))) {
    const message = `The restore into ${dataDir} is not complete. If it was interrupted, empty the folder and run it again.`
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'dataDir' } })
  }
  const absolute = join(resolve(dataDir), 'claim.sock')
  const fromHere = relative('', absolute)
  // The path of a socket has about 100 bytes: the shorter way of saying it.
  const path = checkSocketPath(fromHere.length < absolute.length ? fromHere : absolute, dataDir)
  const server = createServer((socket) => socket.destroy())
  await claim(server, path)
  server.unref()
  return { [Symbol.asyncDispose]: () => new Promise((released) => server.close(() => released())) }
}
