/** Locks a data folder by binding a Unix socket in it, or a named pipe on Windows. */

import { once } from 'node:events'
import { chmodSync, statSync } from 'node:fs'
import { lstat, unlink } from 'node:fs/promises'
import { createConnection, createServer, type Server } from 'node:net'
import { dirname, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { MeshError } from '../../../protocols/errors.ts'
import { makeFolder } from '../folder.ts'
import { protectFolder } from './ownership.ts'
import { type SocketAddress, socketAddress } from './path.ts'

const WRITABLE_BY_OTHERS = 0o022

/** The `details.reason` of the error for a socket that a live process holds. */
export const IN_USE = 'in-use'

/**
 * Listens on a socket that only this user can open, replacing a stale one. Throws `ERR_CONFIG` if a live process holds
 * the socket, or if the folder cannot be created or belongs to another user.
 */
export async function claim(server: Server, path: string): Promise<void> {
  await makeFolder(dirname(path)).catch(({ code }: NodeJS.ErrnoException) => {
    throw unwritable('made', path, code)
  })
  await protectFolder(dirname(path))
  if (!(await take(server, path))) throw refusal('is taken: another node is running on this data folder', path, IN_USE)
}

/**
 * Returns false if a live process holds the socket. If two processes removed the same stale socket, the second could
 * remove the first one's new socket. Removal is therefore guarded by another socket lock, taken recursively.
 */
async function take(server: Server, path: string): Promise<boolean> {
  if (await bind(server, path)) return true
  // A named pipe disappears with its process, so it is never stale.
  if (process.platform === 'win32' || (await answers(path))) return false
  const removalLock = createServer((socket) => socket.destroy())
  if (!(await take(removalLock, siblingPath(path)))) return false
  try {
    if (await answers(path)) return false
    await removeStale(path)
    return await bind(server, path)
  } finally {
    await new Promise((closed) => removalLock.close(closed))
  }
}

/** A sibling path of the same length, because socket paths are limited: `claim.socl` for `claim.sock`. */
function siblingPath(path: string): string {
  return path.slice(0, -1) + String.fromCharCode(path.charCodeAt(path.length - 1) + 1)
}

/** Returns false if the path exists, even as a stale socket. */
async function bind(server: Server, path: string): Promise<boolean> {
  const address = addressOf(path)
  const code = await listen(server, address.name)
  if (code === undefined) server.once('close', () => address[Symbol.dispose]())
  else address[Symbol.dispose]()
  if (code !== undefined && code !== 'EADDRINUSE') throw unwritable('written', path, code)
  return code === undefined
}

function addressOf(path: string): SocketAddress {
  try {
    return socketAddress(path)
  } catch (error) {
    throw unwritable('written', path, (error as NodeJS.ErrnoException).code)
  }
}

/** Resolves with the error code, or undefined on success. */
async function listen(server: Server, path: string): Promise<string | undefined> {
  try {
    // Without `exclusive`, node:cluster gives every worker the same socket, and each would hold the lock.
    server.listen({ path, exclusive: true })
    await once(server, 'listening')
    if (process.platform !== 'win32') await restrict(server, path)
    return undefined
  } catch (error) {
    if (server.listening) server.close()
    const { code, message } = error as NodeJS.ErrnoException
    return code ?? message
  }
}

/**
 * Gives a socket that was just bound mode 600. The umask belongs to the application, and may have let other users
 * connect in between. Their connections have not been accepted yet, and are dropped.
 */
async function restrict(server: Server, path: string): Promise<void> {
  const { mode } = statSync(path)
  chmodSync(path, 0o600)
  if ((mode & WRITABLE_BY_OTHERS) === 0) return
  const { maxConnections } = server
  let dropped = true
  const onDrop = (): void => {
    dropped = true
  }
  server.on('drop', onDrop).maxConnections = 0
  while (dropped) {
    dropped = false
    // The event loop polls for connections at least once between two of these.
    await nextTurn()
    await nextTurn()
  }
  server.off('drop', onDrop).maxConnections = maxConnections
}

/** Refuses to remove anything but a socket. */
async function removeStale(path: string): Promise<void> {
  const there = await lstat(path).catch(() => undefined)
  if (there !== undefined && !there.isSocket())
    throw refusal('is taken by a file that is not a socket: move it away', path)
  await unlink(path).catch(({ code }: NodeJS.ErrnoException) => {
    if (code !== 'ENOENT') throw unwritable('written', path, code)
  })
}

/** Whether a live process listens on the socket. */
export async function answers(path: string): Promise<boolean> {
  using address = addressOf(path)
  return await new Promise((resolve) => {
    const socket = createConnection(address.name)
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    // A full backlog or a permission error also counts as a live owner.
    socket.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code !== 'ECONNREFUSED' && code !== 'ENOENT'))
  })
}

const REMEDIES: Readonly<Record<string, string>> = {
  EROFS: 'its file system is mounted read-only: mount it writable',
  EACCES: 'this user may not write there: grant write access',
  EPERM: 'this user may not write there: grant write access',
  ENOSPC: 'its disk is full: free some space',
  EEXIST: 'a file is in its way: move the file',
  ENOTDIR: 'a file is in its way: move the file'
}

function unwritable(what: 'made' | 'written', path: string, code = 'no reason given'): MeshError {
  const folder = resolve(dirname(path))
  const remedy = REMEDIES[code] ?? 'give this user write access'
  const message = `dataDir: the folder ${folder} cannot be ${what} (${code}); ${remedy}, or choose another dataDir`
  return new MeshError('ERR_CONFIG', message, { details: { key: 'dataDir', path: folder, reason: code } })
}

function refusal(what: string, path: string, reason?: string): MeshError {
  return new MeshError('ERR_CONFIG', `the socket ${path} ${what}`, {
    details: { key: 'dataDir', path, ...(reason && { reason }) }
  })
}
