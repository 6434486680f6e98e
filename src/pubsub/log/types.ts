/** Interfaces shared by publication logs, their replicas and their readers. */

import type { LogEntry, LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import type { CompactedLog, Pack, PackEntry } from './core/compacted-log.ts'
import type { EvictedTopics } from './core/evicted-topics.ts'
import type { LogCut } from './core/log-timeline.ts'
import type { PublishedTopics } from './core/published-topics.ts'

/** All entries in `(after, to]` that match the scan's pattern, and perhaps others. */
export interface Chunk {
  after: number
  to: number
  entries: readonly LogEntry[]
}

export interface LogScan {
  /** Returns about `bytes` of entries. At the end, `to` equals `after`. Rejects with `ERR_STORAGE`. */
  next(bytes: number): Chunk | Promise<Chunk>
  /** Releases any open file. */
  close(): void
}

export interface ReadableLog {
  readonly logId: number
  /** The oldest sequence number, or `last + 1` if the log is empty. */
  readonly first: number
  /** The newest readable sequence number. */
  readonly last: number
  /** The runs that wrote the readable entries. A replica may not know them. */
  readonly history?: LogHistory | undefined
  /** The newest number written before this run. Undefined for a replica. */
  readonly began?: number
  /** The newest number assigned, which may not be readable yet. Undefined for a replica. */
  readonly newest?: number
  /** Undefined for a replica. */
  readonly topics?: Pick<PublishedTopics, 'excludes'>
  /** Undefined for a replica. */
  readonly evicted?: Pick<EvictedTopics, 'of'>
  /** Returns the current end of the log once pending writes have succeeded or failed. */
  end(): number | Promise<number>
  /** Returns a sequence number below all entries published at or after `time` (wall-clock ms). */
  before(time: number): number
  /** Locates a monotonic time in the log. It may be too early, but is never too late. */
  cutAt?(time: number): LogCut
  scan(after: number, pattern: string): LogScan
}

/** Holds the compacted part of this node's log, in memory or on disk. */
export interface Compactor {
  readonly log: CompactedLog
  /** Resolves with no entries if the pack is damaged, and with undefined if it was replaced meanwhile. */
  read(pack: Pack): readonly PackEntry[] | Promise<readonly PackEntry[] | undefined>
  /** Evicts the entries that are too old at this wall-clock time. */
  expire(now: number): void
}
