/** Builds and validates Unix socket paths in a data folder. */

import { join, resolve } from 'node:path'
import { MeshError } from '../../../protocols/errors.ts'

/** Portable limit. Including the terminating zero, macOS allows 104 bytes and Linux 108. */
const MAX_PATH_BYTES = 103

/** Throws `ERR_CONFIG` if the path is too long for a socket. */
export function controlPath(dataDir: string): string {
  return checkSocketPath(join(resolve(dataDir), 'control.sock'), dataDir)
}

/** Returns `path`, or throws `ERR_CONFIG` if it is too long for a socket. */
export function checkSocketPath(path: string, dataDir: string): string {
  const bytes = Buffer.byteLength(path)
  if (bytes <= MAX_PATH_BYTES) return path
  const message = `A socket path in dataDir has ${bytes} bytes and the limit is ${MAX_PATH_BYTES}: choose a data folder with a shorter path than ${resolve(dataDir)}`
  throw new MeshError('ERR_CONFIG', message, { details: { key: 'dataDir' } })
}
