import { randomUUID } from 'node:crypto'
import type { Disk } from '../../../base/ports.ts'
import { readMark, writeMark } from './marks.ts'

const FILE = 'restored'

/**
 * Records that a stopped node's store may have lost writes, as after a restore or a repair. Each consensus group
 * notices the new id when it is next opened, and does not vote until that is safe.
 *
 * @param marks The `groups` folder of the data folder.
 */
export function markRestored(marks: Disk, id: string = randomUUID()): Promise<void> {
  return writeMark(marks, FILE, id)
}

/** The id of the latest restore, or an empty string if there was none. */
export async function latestRestore(marks: Disk | undefined): Promise<string> {
  return (marks && (await readMark(marks, FILE))) ?? ''
}
