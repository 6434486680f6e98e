/**
 * Detects that a publication log was restored from a copy. Each process run writes its entries under a random id, which
 * plays the part of a Raft term: two logs that have an entry with the same number and run agree up to that entry.
 */

import { MAX_HISTORY_RUNS } from '../../../../protocols/publish-subscribe/constants.ts'
import type { LogHistory } from '../../../../protocols/publish-subscribe/messages.ts'

/** The newest sequence number that a history covers. */
export function headOf(history: LogHistory): number {
  return history.at(-1)?.sequence ?? 0
}

/** The sequence number up to which two logs are known to agree. It is 0 if they share no run. */
export function commonPrefix(ours: LogHistory, theirs: LogHistory): number {
  for (const { run, sequence } of theirs.toReversed()) {
    const shared = ours.findLast((mark) => mark.run === run)
    if (shared !== undefined) return Math.min(sequence, shared.sequence)
  }
  return 0
}

/** Adds newer marks of the same log, and keeps the latest runs. */
export function extendHistory(history: LogHistory, marks: LogHistory): LogHistory {
  const newer = marks.filter(({ sequence }) => sequence > headOf(history))
  if (newer.length === 0) return history
  return [...history.filter(({ run }) => run !== newer[0]!.run), ...newer].slice(-MAX_HISTORY_RUNS)
}

/** The earliest known run whose log contained the entry. */
export function runOf(history: LogHistory, sequence: number): number | undefined {
  let i = history.length
  while (i > 0 && history[i - 1]!.sequence >= sequence) i--
  return history[i]?.run
}
