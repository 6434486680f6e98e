/** Finds the position in this node's log that a seek asks for. */

import type { LogHistory, Seek } from '../../../../protocols/publish-subscribe/messages.ts'
import { commonPrefix, headOf } from '../../log/core/log-history.ts'
import { followsCut, type LogCut } from '../../log/core/log-timeline.ts'
import type { TopicIndex } from '../../log/core/topic-index.ts'

export interface SeekableLog {
  readonly logId: number
  readonly first: number
  readonly newest: number
  /** The last entry that a previous run wrote. */
  readonly began: number
  readonly history: LogHistory
  readonly topics: Pick<TopicIndex, 'find' | 'unknownThrough'>
  before(time: number): number
}

export interface Start {
  /** The reader continues after this entry. */
  readonly position: number
  /** The log lacks entries that the reader has seen. */
  readonly isDiverged?: boolean
  /** Entries before it are left out. */
  readonly cut?: LogCut
  /** Evicted entries up to this one are no gap, because the reader has asked only for what is retained. */
  readonly excused?: number
}

/** `creation` locates the subscription's creation, if the seek starts there. */
export function startOf(seek: Seek, pattern: string, log: SeekableLog, creation: LogCut | undefined): Start {
  if (seek.start === 'position') return resume(seek, log)
  if (seek.start === 'sequence') return { position: Math.min(log.newest, Math.max(0, seek.value - 1)) }
  const { first, topics } = log
  const { lost, lostTime, certain } = topics.find(pattern)
  const excused = Math.max(lost, topics.unknownThrough)
  // A reader without a position starts where the log is complete for its pattern.
  const oldest = Math.max(first - 1, certain)
  if (seek.start === 'start') return { position: oldest, excused }
  if (creation === undefined) {
    const cut = { after: 0, time: seek.value, timedThrough: Number.POSITIVE_INFINITY }
    return { position: Math.max(oldest, log.before(seek.value)), cut, excused }
  }
  const isMissed = lost > 0 && followsCut(creation, lost, lostTime)
  const timed = isMissed ? 0 : Math.min(creation.timedThrough, log.before(creation.time))
  return { position: Math.max(creation.after, timed), cut: creation, excused: isMissed ? 0 : excused }
}

function resume({ log: logId, value, history }: Seek, log: SeekableLog): Start {
  if (logId !== log.logId) return { position: 0 }
  // Without a history, a position beyond the end is the only sign of a restore.
  if (history.length === 0) return value > log.newest ? { position: log.began, isDiverged: true } : { position: value }
  const common = log.history.length === 0 ? log.newest : commonPrefix(log.history, history)
  // Entries that are no longer retained cannot be compared.
  const agreed = common > 0 ? common : log.first - 1
  return { position: Math.min(value, agreed), isDiverged: agreed < headOf(history) }
}
