import { chmodSync } from 'node:fs'
import { lstat, unlink } from 'node:fs/promises'
import { createConnection, createServer, type Server } from 'node:net'
import { dirname, resolve } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { MeshError } from '../../../protocols/errors.ts'
import { makeFolder } from '../system/folder.ts'
import { checkOwner } from './ownership.ts'

/**
 * Makes the server listen on a Unix socket that only this user may open, which also claims the data folder. The socket
 * of a process that is gone refuses connections, and is replaced. Throws `ERR_CONFIG` where a live one answers, or where
 * the folder cannot be made, or is not this user's alone.
 */
export async function claim(server: Server, path: string): Promise<void> {
  await makeFolder(dirname(path)).catch(({ code }: NodeJS.ErrnoException) => {
    throw unwritable('made', path, code)
  })
  await checkOwner(dirname(path))
  if (!(await take(server, path))) throw refusal('is taken: another node is running on this data folder', path)
}

/**
 * False where somebody alive has it. Two that find the same dead socket must not both take it away, for the second would take that of the
 * first: so who may is decided by a socket in its turn, which only a process that was killed at that moment leaves.
 */
async function take(server: Server, path: string): Promise<boolean> {
  if (await bind(server, path)) return true
  if (await answers(path)) return false
  const right = createServer((socket) => socket.destroy())
  if (!(await take(right, besides(path)))) return false
  try {
    if (await answers(path)) return false
    await removeStale(path)
    return await bind(server, path)
  } finally {
    await new Promise((closed) => right.close(closed))
  }
}

/** A path beside it that is no longer, since that of a socket may not be: `claim.socl` for `claim.sock`. */
function besides(path: string): string {
  return path.slice(0, -1) + String.fromCharCode(path.charCodeAt(path.length - 1) + 1)
}

/** False where there is a socket, dead or alive. */
async function bind(server: Server, path: string): Promise<boolean> {
  const code = await listen(server, path)
  if (code !== undefined && code !== 'EADDRINUSE') throw unwritable('written', path, code)
  return code === undefined
}

/** Resolves with the code of the error, if there was one. */
function listen(server: Server, path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const settle = (error?: NodeJS.ErrnoException) => {
      server.off('listening', settle).off('error', settle)
      resolve(error === undefined ? undefined : (error.code ?? error.message))
    }
    server.once('listening', settle).once('error', settle)
    // The socket is bound within this call: it never exists with wider rights, not even for a moment.
    const mask = isMainThread ? process.umask(0o177) : undefined
    try {
      // Without `exclusive`, node:cluster gives every worker the same socket, and each would hold the lock.
      server.listen({ path, exclusive: true })
    } finally {
      if (mask !== undefined) process.umask(mask)
    }
    // A worker may not change what is the whole process's: there the rights are taken away at once.
    if (mask === undefined && server.listening) chmodSync(path, 0o600)
  })
}

/** Takes away the socket of a process that is gone, never anything else. */
async function removeStale(path: string): Promise<void> {
  const there = await lstat(path).catch(() => undefined)
  if (there !== undefined && !there.isSocket())
    throw refusal('is taken by a file that is no socket: move it away', path)
  await unlink(path).catch(({ code }: NodeJS.ErrnoException) => {
    if (code !== 'ENOENT') throw unwritable('written', path, code)
  })
}

function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection(path)
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    // A queue of connections that is full belongs to somebody alive; so does a socket of another user.
    socket.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code !== 'ECONNREFUSED' && code !== 'ENOENT'))
  })
}

const REMEDIES: Readonly<Record<string, string>> = {
  EROFS: 'its file system is mounted read-only: mount it writable',
  EACCES: 'this user may not write there: give it the right to',
  EPERM: 'this user may not write there: give it the right to',
  ENOSPC: 'its disk is full: make room',
  EEXIST: 'a file is in its way: move that away',
  ENOTDIR: 'a file is in its way: move that away'
}

function unwritable(what: 'made' | 'written', path: string, code = 'no reason given'): MeshError {
  const folder = resolve(dirname(path))
  const remedy = REMEDIES[code] ?? 'let this user write there'
  const message = `dataDir: the folder ${folder} cannot be ${what} (${code}); ${remedy}, or choose another dataDir`
  return new MeshError('ERR_CONFIG', message, { details: { key: 'dataDir', path: folder, reason: code } })
}

function refusal(what: string, path: string): MeshError {
  return new MeshError('ERR_CONFIG', `the socket ${path} ${what}`, { details: { key: 'dataDir', path } })
}
