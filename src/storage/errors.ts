/** Constructors for storage errors. */

import { MeshError } from '../../protocols/errors.ts'
import type { Disk } from '../base/ports.ts'

/** Wraps a system error in `ERR_STORAGE`, with its code as `details.reason`. A `MeshError` is returned unchanged. */
export function storageError(what: string, cause: unknown): MeshError {
  if (cause instanceof MeshError) return cause
  const { code, path } = cause as NodeJS.ErrnoException
  const reason = code ?? String(cause)
  const where = path === undefined ? '' : `: ${path}`
  return new MeshError('ERR_STORAGE', `${what} (${reason}${where})`, { cause, details: { key: 'dataDir', reason } })
}

export function closedError(): MeshError {
  return new MeshError('ERR_STORAGE', 'the store is closed', { details: { reason: 'closed' } })
}

/** `ERR_CORRUPT` naming the damaged file and the way out. */
export function corruptError(file: string, offset: number): MeshError {
  const message =
    `The data file ${file} is damaged at byte ${offset}. ` +
    'Stop the node, then run `phoenix data repair` on its data folder or restore a backup.'
  return new MeshError('ERR_CORRUPT', message, { details: { key: 'dataDir', file, offset } })
}

/** A file's name for messages. */
export function pathOf(disk: Disk, name: string): string {
  return disk.path ? `${disk.path}/${name}` : name
}

export function noDataDirError(): MeshError {
  return new MeshError('ERR_NO_DATA_DIR', `overflow: 'spill-to-disk' needs a dataDir`, { details: { key: 'dataDir' } })
}
