/** Finds where a cursor comes across evicted or damaged entries in a chunk of the log. */

import { matches } from '../../../base/core/topic-pattern.ts'
import type { Cursor } from './cursor.ts'

export interface Hole {
  /** The cursor may read up to here. */
  readonly to: number
  /** Whether the entries that it then passes are a gap. Otherwise they are retained, and a hole may follow. */
  readonly isGap: boolean
  /** Whether the gap continues in the next chunk. */
  readonly goesOn: boolean
}

interface Chunk {
  readonly after: number
  readonly to: number
  readonly entries: readonly { readonly sequence: number; readonly topic: string }[]
}

/** `lost` is the newest evicted entry that may match, or 0. Holes without a matching entry between them are one gap. */
export function firstHole({ scanned, patterns, gapAfter }: Cursor, chunk: Chunk, lost: number): Hole | undefined {
  if (chunk.after > scanned) return { to: chunk.after, isGap: true, goesOn: false }
  if (lost === 0) return undefined
  const entries = chunk.entries.filter(({ sequence }) => sequence > scanned)
  const retained = entries.findLastIndex(({ sequence }, i) => sequence === scanned + 1 + i) + 1
  if (retained > 0 && gapAfter === undefined) return { to: scanned + retained, isGap: false, goesOn: false }
  const next = entries.find(({ topic }) => patterns.values().some((pattern) => matches(pattern, topic)))
  const to = Math.min(lost, next === undefined ? chunk.to : next.sequence - 1)
  return { to, isGap: true, goesOn: next === undefined && to < lost }
}
