/** Maps a socket's path in a data folder to an address that this platform can bind and connect to. */

import { createHash } from 'node:crypto'
import { closeSync, existsSync, mkdtempSync, openSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'

/** Portable limit. Including the terminating zero, macOS allows 104 bytes and Linux 108. */
const MAX_PATH_BYTES = 103

/** Valid until disposed. A server needs it until it has closed, because it unlinks the socket by this name. */
export interface SocketAddress extends Disposable {
  readonly name: string
}

export function controlPath(dataDir: string): string {
  return join(resolve(dataDir), 'control.sock')
}

/**
 * A long path is reached through a short alias of its folder. The socket itself stays in the folder, so containers that
 * share the volume find it. Windows uses a named pipe. May throw a system error, such as ENOENT for a missing folder.
 */
export function socketAddress(path: string): SocketAddress {
  if (process.platform === 'win32') return { name: pipeName(path), [Symbol.dispose]: () => {} }
  if (Buffer.byteLength(path) <= MAX_PATH_BYTES) return { name: path, [Symbol.dispose]: () => {} }
  return process.platform === 'linux' && existsSync('/proc/self/fd') ? byDescriptor(path) : bySymlink(path)
}

/** Every spelling of a folder's path must give the same pipe, or two nodes could lock it. */
function pipeName(path: string): string {
  const folder = realpathSync.native(dirname(path)).toLowerCase()
  return `\\\\.\\pipe\\phoenix-${createHash('sha256').update(folder).digest('hex').slice(0, 32)}-${basename(path)}`
}

/** Writes nothing, so it works with a read-only root. */
function byDescriptor(path: string): SocketAddress {
  const descriptor = openSync(dirname(path), 'r')
  return { name: `/proc/self/fd/${descriptor}/${basename(path)}`, [Symbol.dispose]: () => closeSync(descriptor) }
}

/** Uses /tmp, because TMPDIR may itself be too long. */
function bySymlink(path: string): SocketAddress {
  const temporary = mkdtempSync('/tmp/phoenix-')
  const alias = join(temporary, 'data')
  symlinkSync(resolve(dirname(path)), alias)
  return {
    name: join(alias, basename(path)),
    [Symbol.dispose]: () => rmSync(temporary, { recursive: true, force: true })
  }
}
