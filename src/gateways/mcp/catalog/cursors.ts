/** The cursors of the mesh's own lists. They hold the whole position, so any gateway can continue a list. */

import * as v from 'valibot'
import { invalidParams } from '../mesh-requests.ts'

/** Large, because some clients read only the first page. The official stdio client reads lines of up to 10 MB. */
export const PAGE_BYTES = 8 * 2 ** 20

export function encodeCursor(position: unknown): string {
  return Buffer.from(JSON.stringify(position)).toString('base64url')
}

export function decodeCursor<T>(schema: v.GenericSchema<unknown, T>, cursor: string): T {
  try {
    return v.parse(schema, JSON.parse(Buffer.from(cursor, 'base64url').toString()))
  } catch {
    throw invalidParams('The cursor is not valid. List again without a cursor.')
  }
}
