/** The retry policy for failed disk writes. */

import type { MeshError } from '../../protocols/errors.ts'

/** The delay between attempts to write to a disk that has refused a write. */
export const WRITE_RETRY_MS = 250

/** Whether the same write may succeed later. */
export function isRetryableWrite(error: unknown): boolean {
  const { code, details } = error as MeshError
  return code === 'ERR_STORAGE' && details?.reason !== 'closed' && details?.reason !== 'format'
}
