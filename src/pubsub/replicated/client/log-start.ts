/** Finds where a new reader starts in the group's log. */

import { REPLICATED_LOG } from '../../../../protocols/replicated-topics/constants.ts'
import type { Call, Cursor, LocateReply } from '../../../../protocols/replicated-topics/messages.ts'
import type { LogStart } from '../../log/log-start.ts'

export type Locate = (call: Extract<Call, { op: 'locate' }>) => Promise<LocateReply>

/** Returns undefined if the reader starts at the end. */
export function locateFrom({ kind, value, publisher, after }: LogStart, locate: Locate): Promise<Cursor> | undefined {
  const position = after?.find((one) => one.publisher === REPLICATED_LOG)
  if (position !== undefined) return Promise.resolve({ after: position.sequence, run: position.epoch })
  if (kind === 'now' || (publisher ?? REPLICATED_LOG) !== REPLICATED_LOG) return undefined
  return locate(kind === 'time' ? { op: 'locate', time: value } : { op: 'locate', sequence: value })
}

/**
 * Finds the end of the log as it was when the subscription began. `age` returns undefined while the application still
 * waits for the subscription, and otherwise its age in ms. Using an age keeps clock skew out of it.
 */
export async function locateEnd(locate: Locate, age: () => number | undefined): Promise<Cursor> {
  const end = await locate({ op: 'locate' })
  const elapsed = age()
  if (elapsed === undefined) return end
  return locate({ op: 'locate', time: Math.max(0, end.time - Math.ceil(elapsed) - 1), owed: true })
}
