/** Sequential scans of a publication log, in memory and on disk. */

import type { LogEntry } from '../../../protocols/publish-subscribe/messages.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { LogTail } from './core/log-tail.ts'
import { readEntries } from './records.ts'
import type { Chunk, LogScan, ReadableLog } from './types.ts'

/** Scans the in-memory tail, skipping entries that have been evicted. */
export class TailScan implements LogScan {
  readonly #log: Pick<ReadableLog, 'last'>
  readonly #recent: LogTail
  at: number

  constructor(log: Pick<ReadableLog, 'last'>, recent: LogTail, after: number) {
    this.#log = log
    this.#recent = recent
    this.at = after
  }

  next(bytes: number): Chunk {
    const after = Math.max(this.at, this.#recent.base)
    const { last } = this.#log
    const entries = this.#recent.between(after, last, bytes)
    // Unless the byte limit was reached, the chunk covers the rest of the log.
    const more = entries.reduce((total, entry) => total + entry.bytes.length, 0) >= bytes
    const to = Math.max(after, more ? entries.at(-1)!.sequence : last)
    this.at = to
    return { after, to, entries }
  }

  close(): void {}
}

/**
 * Scans the disk until it reaches the in-memory tail. It keeps a file open between chunks, which delays freeing a
 * dropped segment.
 */
export class DiskScan implements LogScan {
  readonly #compacted: { readonly through: number }
  readonly #recent: LogTail
  readonly #disk: SegmentLog
  readonly #memory: TailScan
  #records: AsyncGenerator<LogEntry> | undefined
  /** An entry after a gap, saved for the next chunk. */
  #ahead: LogEntry | undefined
  #closed = false

  constructor(compacted: { readonly through: number }, recent: LogTail, disk: SegmentLog, memory: TailScan) {
    this.#compacted = compacted
    this.#recent = recent
    this.#disk = disk
    this.#memory = memory
  }

  next(bytes: number): Chunk | Promise<Chunk> {
    if (this.#memory.at < this.#recent.base) return this.#read(bytes)
    this.#release()
    return this.#memory.next(bytes)
  }

  close(): void {
    this.#closed = true
    this.#release()
  }

  #release(): void {
    void this.#records?.return(undefined)
    this.#records = undefined
    this.#ahead = undefined
  }

  async #read(bytes: number): Promise<Chunk> {
    const after = this.#memory.at
    const entries: LogEntry[] = []
    let size = 0
    let to = after
    try {
      while (size < bytes) {
        const entry = this.#ahead ?? (await this.#entry(to))
        this.#ahead = undefined
        // End the chunk at damage. The start of the next chunk reveals the gap.
        if (entry === undefined || (entry.sequence > to + 1 && entries.length > 0)) {
          this.#ahead = entry
          break
        }
        if (entry.sequence > to + 1) {
          this.#ahead = entry
          return this.#skip(entry.sequence - 1)
        }
        entries.push(entry)
        size += entry.bytes.length
        to = entry.sequence
      }
      if (entries.length === 0) return this.#skip(this.#recent.base)
    } catch (error) {
      this.#records = undefined
      this.#ahead = undefined
      // A read error is expected if retention dropped the segment meanwhile.
      if (this.#compacted.through <= to && entries.length === 0) throw error
    }
    this.#memory.at = to
    return { after, to, entries }
  }

  #skip(to: number): Chunk {
    this.#memory.at = to
    return { after: to, to, entries: [] }
  }

  /** Returns the next entry above `after`, or undefined at the end of the files. */
  async #entry(after: number): Promise<LogEntry | undefined> {
    for (const begun of [this.#records !== undefined, false]) {
      // An iterator opened now would never be closed.
      if (this.#closed) return undefined
      this.#records ??= readEntries(this.#disk, after + 1)
      const { done, value } = await this.#records.next()
      if (!done) return value
      this.#records = undefined
      // An older iterator misses later appends, so retry once with a new one.
      if (!begun) break
    }
    return undefined
  }
}
