/** Constructors for storage errors. */

import { MeshError } from '../../protocols/errors.ts'
import type { Disk } from '../base/ports.ts'

/** What can be wrong with a file apart from its bytes, as the end of a sentence. */
export const FAULTS = { missing: 'is missing', foreign: 'belongs to another data folder' } as const
type FileFault = keyof typeof FAULTS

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
  return fileError(file, { offset })
}

const VERIFY_ADVICE = 'Run `phoenix data verify` on its data folder to see what may be lost.'
export const REPAIR_ADVICE =
  'Restore a backup, or run `phoenix data repair`, which gives up the affected data for good.'

/** Like `corruptError`, but also for a file that is missing or foreign. */
export function fileError(
  file: string,
  { offset, reason }: { offset: number; reason?: FileFault },
  advice = `${VERIFY_ADVICE} ${REPAIR_ADVICE}`
): MeshError {
  const message = `The data file ${file} ${faultOf({ offset, reason })}. ${advice}`
  const details = { key: 'dataDir', file, offset, ...(reason && { reason }) }
  return new MeshError('ERR_CORRUPT', message, { details })
}

/** What is wrong with a file, as the end of a sentence. */
export function faultOf({ offset, reason }: { offset: number; reason?: FileFault | undefined }): string {
  return reason === undefined ? `is damaged at byte ${offset}` : FAULTS[reason]
}

export function foreignIdentityError(owner: string, peer: string): MeshError {
  const message =
    `The data folder belongs to ${owner}, but its identity.key is that of ${peer}. ` +
    'Put the right key back, or use an empty folder to start as a new node.'
  return new MeshError('ERR_IDENTITY', message, { details: { key: 'dataDir', owner, peer } })
}

/** A file's name for messages. */
export function pathOf(disk: Disk, name: string): string {
  return disk.path ? `${disk.path}/${name}` : name
}

export function noDataDirError(): MeshError {
  return new MeshError('ERR_NO_DATA_DIR', `overflow: 'spill-to-disk' needs a dataDir`, { details: { key: 'dataDir' } })
}
