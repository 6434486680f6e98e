import { MAX_NUMBER } from '../../../../protocols/raft/constants.ts'
import type { Message, MessageOf } from './types.ts'

/*
 * A group that may have lost committed entries continues in a new epoch. The epoch is one number, used as both the
 * index and the term of a snapshot that replaces the log. Session ids, fencing tokens and sequence numbers derive from
 * indexes, so all new ones exceed those of the lost entries. protocols/raft/README.md specifies the messages.
 */

/** A group is assumed to commit fewer entries than this per millisecond, averaged over an epoch. */
const INDEXES_PER_MS = 1_000
/** The smallest epoch, and the step that is used when the clock is unusable. */
export const EPOCH_STEP = 2 ** 32
/** Leaves room for entries when a clock is set far into the future. */
const MAX_CLOCK_EPOCH = MAX_NUMBER - 2 ** 48

/**
 * Chooses an epoch above `highest`, the highest index, term or epoch known locally. It follows the wall clock, so that
 * restoring one backup twice gives two rising epochs.
 */
export function nextEpoch(highest: number, wallClockMs: number): number {
  const fromClock = Math.floor(wallClockMs) * INDEXES_PER_MS
  const usable = fromClock > Math.max(highest, EPOCH_STEP) && fromClock <= MAX_CLOCK_EPOCH
  return usable ? fromClock : highest + EPOCH_STEP
}

/** The epoch that a fence announces, or undefined for any other message. Real heartbeat rounds start at 1. */
export function fencedEpoch(message: Message): number | undefined {
  const isFence = message.kind === 'heartbeat' && message.round === 0 && message.commit >= EPOCH_STEP
  return isFence ? message.commit : undefined
}

/** Whether the candidate has just started an epoch: its log ends with the epoch's snapshot. */
export function opensEpoch({ lastIndex, lastTerm }: MessageOf<'vote'>): boolean {
  return lastIndex === lastTerm && lastIndex >= EPOCH_STEP
}

/** Whether the message comes from a leader or candidate whose log ends before the epoch. */
export function predatesEpoch(message: Message, epoch: number): boolean {
  switch (message.kind) {
    case 'vote':
      return message.lastIndex < epoch
    case 'append':
      return message.prevIndex < epoch
    case 'snapshot':
      return message.meta.index < epoch
    case 'heartbeat':
      return message.term < epoch || (message.commit > 0 && message.commit < epoch)
    default:
      return false
  }
}
