/** Reads a publication log in order: its packs, then its segments, then its tail in memory. */

import type { LogEntry } from '../../../protocols/publish-subscribe/messages.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { CompactedLog, Pack, PackEntry } from './core/compacted-log.ts'
import type { LogTail, SplitEntry } from './core/log-tail.ts'
import { readEntries } from './records.ts'

/** The retained entries in `(after, to]`. If `after` is above the position that was asked for, the rest is damaged. */
export interface Chunk {
  readonly after: number
  readonly to: number
  readonly entries: readonly SplitEntry[]
}

/** Holds the compacted part of this node's log, in memory or on disk. */
export interface Compactor {
  readonly log: CompactedLog
  /** Resolves with no entries if the pack is damaged, and with undefined if it was replaced meanwhile. */
  read(pack: Pack): readonly PackEntry[] | Promise<readonly PackEntry[] | undefined>
  /** Evicts the entries that are too old at this wall-clock time. */
  expire(now: number): void
}

/** About the size of one link write. */
const CHUNK_BYTES = 65_536

/** It keeps a file open between consecutive chunks, which delays freeing a dropped segment. */
export class LogScan {
  readonly #compactor: Compactor
  readonly #tail: LogTail
  readonly #disk: SegmentLog | undefined
  #records: AsyncGenerator<LogEntry> | undefined
  /** The entry that `#records` yielded last. */
  #at = 0

  constructor(compactor: Compactor, tail: LogTail, disk: SegmentLog | undefined) {
    this.#compactor = compactor
    this.#tail = tail
    this.#disk = disk
  }

  /** `after` must be below the newest entry. Calls must not overlap. Rejects with `ERR_STORAGE`. */
  read(after: number): Chunk | Promise<Chunk> {
    const { through } = this.#compactor.log
    const { base } = this.#tail
    if (after !== this.#at || after < through || after >= base) this.close()
    // The tail may still hold entries that a small log on disk has evicted.
    if (after < Math.min(through, base)) return this.#readPack(after)
    if (after < base) return this.#readDisk(after)
    const entries = this.#tail.above(after, CHUNK_BYTES)
    return { after, to: entries.at(-1)!.sequence, entries }
  }

  #readPack(after: number): Chunk | Promise<Chunk> {
    const { packs, through } = this.#compactor.log
    const pack = packs.find(({ last }) => last > after)
    if (pack === undefined) return { after, to: Math.min(through, this.#tail.base), entries: [] }
    const chunkOf = (all: readonly PackEntry[] | undefined): Chunk | Promise<Chunk> => {
      if (all === undefined) return this.read(after)
      if (all.length === 0) return { after: pack.last, to: pack.last, entries: [] }
      const to = Math.min(pack.last, this.#tail.base)
      return { after, to, entries: all.filter(({ sequence }) => sequence > after && sequence <= to).map(joined) }
    }
    const entries = this.#compactor.read(pack)
    return entries instanceof Promise ? entries.then(chunkOf) : chunkOf(entries)
  }

  async #readDisk(after: number): Promise<Chunk> {
    const { base } = this.#tail
    const isFresh = this.#records === undefined
    const records = (this.#records ??= readEntries(this.#disk!, after + 1))
    const entries: LogEntry[] = []
    let damagedThrough = base
    try {
      for (let size = 0; size < CHUNK_BYTES; size += entries.at(-1)!.bytes.length) {
        const { done, value } = await records.next()
        if (done || value.sequence > after + entries.length + 1) {
          damagedThrough = done ? base : value.sequence - 1
          this.close()
          break
        }
        entries.push(value)
      }
    } catch (error) {
      this.close()
      // A read error is expected if retention dropped the segment meanwhile.
      if (this.#compactor.log.through <= after) throw error
    }
    this.#at = after + entries.length
    if (entries.length > 0) return { after, to: this.#at, entries }
    // An older iterator misses later appends, and deleted entries may have moved to a pack.
    if (!isFresh || this.#compactor.log.through > after) return this.read(after)
    return { after: damagedThrough, to: damagedThrough, entries }
  }

  /** Releases any open file. */
  close(): void {
    void this.#records?.return(undefined).catch(() => {})
    this.#records = undefined
  }
}

function joined({ sequence, time, topic, head, rest }: PackEntry): LogEntry {
  const bytes = new Uint8Array((head?.length ?? 0) + rest.length)
  if (head !== undefined) bytes.set(head)
  bytes.set(rest, bytes.length - rest.length)
  return { sequence, time, topic, bytes }
}
