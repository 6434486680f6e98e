import { MAX_NUMBER } from '../../../../protocols/raft/constants.ts'
import type { Message, MessageOf } from './types.ts'

/*
 * A group that may have lost committed entries continues from a recovery index. That number is both the
 * index and the term of a snapshot that replaces the log. Session ids, fencing tokens and sequence numbers derive from
 * indexes, so all new ones exceed those of the lost entries. protocols/raft/README.md specifies the messages.
 */

/** A group is assumed to commit fewer entries than this per millisecond, averaged between recoveries. */
const INDEXES_PER_MS = 1_000
/** The smallest recovery index, and the step that is used when the clock is unusable. */
export const RECOVERY_STEP = 2 ** 32
/** Leaves room for entries when a clock is set far into the future. */
const MAX_CLOCK_INDEX = MAX_NUMBER - 2 ** 48

/**
 * Chooses a recovery index above `highest`, the highest index or term known locally. It follows the wall clock, so that
 * restoring one backup twice gives two rising indexes.
 */
export function nextRecoveryIndex(highest: number, wallClockMs: number): number {
  const fromClock = Math.floor(wallClockMs) * INDEXES_PER_MS
  const usable = fromClock > Math.max(highest, RECOVERY_STEP) && fromClock <= MAX_CLOCK_INDEX
  return usable ? fromClock : highest + RECOVERY_STEP
}

/** The recovery index that a fence announces, or undefined for any other message. Real heartbeat rounds start at 1. */
export function fencedIndex(message: Message): number | undefined {
  const isFence = message.kind === 'heartbeat' && message.round === 0 && message.commit >= RECOVERY_STEP
  return isFence ? message.commit : undefined
}

/** Whether the candidate has just recovered the group: its log ends with the recovery's snapshot. */
export function opensRecovery({ lastIndex, lastTerm }: MessageOf<'vote'>): boolean {
  return lastIndex === lastTerm && lastIndex >= RECOVERY_STEP
}

/** Whether the message comes from a leader or candidate whose log ends before the recovery index. */
export function predatesRecovery(message: Message, recoveryIndex: number): boolean {
  switch (message.kind) {
    case 'vote':
      return message.lastIndex < recoveryIndex
    case 'append':
      return message.prevIndex < recoveryIndex
    case 'snapshot':
      return message.meta.index < recoveryIndex
    case 'heartbeat':
      return message.term < recoveryIndex || (message.commit > 0 && message.commit < recoveryIndex)
    default:
      return false
  }
}
