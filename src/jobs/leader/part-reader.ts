/** Reads the progress of a job from its pages. */

import { FOLLOWED_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import type { PollReply, UpdateOf, Value, Wait } from '../../../protocols/replicated-jobs/messages.ts'
import type { JobState } from '../replica/job-state.ts'

const POLL_PARTS = 1_024
const POLL_BYTES = 1_048_576
/** The estimated size of a part in a reply, without its value. */
const PART_BYTES = 8

type ShownPart = PollReply['parts'][number]

/** The number of the last part that is not lost. */
export function lastPart({ table, pages }: JobState, row: number): number {
  const progress = table.progress.get(row)
  if (progress === undefined) return 0
  const { dropped, parts } = progress
  let end = parts.length
  while (end > 0 && pages.lost.has(parts[end - 3]!)) end -= 3
  return end === 0 ? 0 : dropped + end / 3
}

/** Undefined if the part has been dropped meanwhile, or is lost. */
export async function readPart(state: JobState, page: number, item: number): Promise<UpdateOf<'progress'> | undefined> {
  const { pages, table } = state
  try {
    return (await pages.read(page)).items[item] as UpdateOf<'progress'>
  } catch (error) {
    if (table.pages.has(page) && !pages.lost.has(page)) throw error
    return undefined
  }
}

/** The next consecutive parts, as many as one reply takes. */
export async function partsAfter(state: JobState, row: number, after: number): Promise<ShownPart[]> {
  const { table, pages } = state
  const { dropped = 0, parts = [] } = table.progress.get(row) ?? {}
  let first = Math.max(after, dropped)
  while (pages.lost.has(parts[3 * (first - dropped)]!)) first++
  const wanted = parts.slice(3 * (first - dropped), 3 * (first - dropped + POLL_PARTS))
  const found: ShownPart[] = []
  for (let at = 0, bytes = 0; at < wanted.length && bytes < POLL_BYTES; at += 3) {
    const part = await readPart(state, wanted[at]!, wanted[at + 1]!)
    if (part === undefined) break
    found.push({ ...shown(part, first + at / 3 + 1), ...copied(part) })
    bytes += part.data.length
  }
  return found
}

/** All parts that follow `after`, as views of their pages. None unless they are few, small and in memory. */
export function recentParts({ table, pages }: JobState, row: number, { id, after }: Wait): ShownPart[] {
  const { dropped = 0, parts = [] } = table.progress.get(row) ?? {}
  const found: ShownPart[] = []
  for (let at = 3 * (after - dropped), bytes = 0; at >= 0 && at < parts.length; at += 3) {
    const part = pages.peek(parts[at]!)?.items[parts[at + 1]!] as UpdateOf<'progress'> | undefined
    if (part?.id !== id || (bytes += part.data.length + PART_BYTES) > FOLLOWED_BYTES) return []
    found.push(shown(part, dropped + at / 3 + 1))
  }
  return found
}

function shown({ facts, attempt, code, data }: UpdateOf<'progress'>, sequence: number): ShownPart {
  return { sequence, attempt: facts?.shownAttempt ?? attempt, step: facts?.step, code, data }
}

/** A view would keep its page in memory. */
export function copied({ code, data }: Value): Value {
  return { code, data: new Uint8Array(data) }
}
