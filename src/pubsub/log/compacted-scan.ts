/** Scans this node's log: first its compacted part, then its contiguous part. */

import type { LogEntry } from '../../../protocols/publish-subscribe/messages.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { PackEntry } from './core/compacted-log.ts'
import type { Chunk, Compactor, LogScan } from './types.ts'

/**
 * A chunk covers evicted entries only if none of them can match the pattern. Otherwise it starts after them, which
 * reveals the gap. Gaps without a matching entry between them become one.
 */
export class CompactedScan implements LogScan {
  readonly #compactor: Compactor
  readonly #pattern: string
  readonly #tail: { readonly base: number }
  readonly #open: (after: number) => LogScan
  #contiguous: LogScan | undefined
  /** The end of the last chunk. */
  #at: number
  /** The pack being read, and the next index in it. */
  #entries: readonly PackEntry[] = []
  #index = 0
  /** No matching entry above this one had been evicted when the pack was read. */
  #lostThrough = 0
  #closed = false

  /** `open` starts a scan of the contiguous part. */
  constructor(
    compactor: Compactor,
    pattern: string,
    after: number,
    tail: { readonly base: number },
    open: (after: number) => LogScan
  ) {
    this.#compactor = compactor
    this.#pattern = pattern
    this.#at = after
    this.#tail = tail
    this.#open = open
  }

  next(bytes: number): Chunk | Promise<Chunk> {
    if (this.#closed) return this.#emit(this.#at, this.#at, [])
    // The tail in memory may still hold entries that a small log on disk has evicted.
    if (this.#at < Math.min(this.#compactor.log.through, this.#tail.base)) {
      this.#contiguous?.close()
      this.#contiguous = undefined
      return this.#readPacks(bytes, this.#at, this.#at)
    }
    this.#entries = []
    const chunk = (this.#contiguous ??= this.#open(this.#at)).next(bytes)
    return chunk instanceof Promise ? chunk.then((read) => this.#accept(read, bytes)) : this.#accept(chunk, bytes)
  }

  /** Entries that were deleted during a read may have moved to a pack. */
  #accept({ after, to, entries }: Chunk, bytes: number): Chunk | Promise<Chunk> {
    const mayHaveMoved = after > this.#at && this.#at < this.#compactor.log.through
    return mayHaveMoved ? this.next(bytes) : this.#emit(after, to, entries)
  }

  #emit(after: number, to: number, entries: readonly LogEntry[]): Chunk {
    this.#at = to
    return { after, to, entries }
  }

  /** Continues a chunk that covers `(start, end]` and has no entry yet. */
  #readPacks(bytes: number, start: number, end: number): Chunk | Promise<Chunk> {
    const entries: LogEntry[] = []
    let [after, to, size] = [start, end, 0]
    for (; this.#index < this.#entries.length && size < bytes; this.#index++) {
      const entry = this.#entries[this.#index]!
      if (entry.sequence <= to) continue
      if (entry.sequence > to + 1 && to < this.#lostThrough) {
        if (entries.length > 0) break
        after = entry.sequence - 1
      }
      to = entry.sequence
      if (!matches(this.#pattern, entry.topic)) continue
      entries.push(logEntryOf(entry))
      size += entries.at(-1)!.bytes.length
    }
    return entries.length > 0 || this.#closed ? this.#emit(after, to, entries) : this.#nextPack(bytes, after, to)
  }

  #nextPack(bytes: number, after: number, to: number, above = to): Chunk | Promise<Chunk> {
    const { packs, through, evicted } = this.#compactor.log
    const pack = packs.find(({ last }) => last > above)
    if (pack === undefined) return this.#emit(to < evicted.of(this.#pattern).through ? through : after, through, [])
    const resume = (entries: readonly PackEntry[] | undefined): Chunk | Promise<Chunk> => {
      if (entries === undefined) return this.#nextPack(bytes, after, to)
      if (entries.length === 0) return this.#nextPack(bytes, after, to, pack.last)
      this.#entries = entries
      this.#index = 0
      this.#lostThrough = evicted.of(this.#pattern).through
      return this.#readPacks(bytes, after, to)
    }
    const entries = this.#compactor.read(pack)
    return entries instanceof Promise ? entries.then(resume) : resume(entries)
  }

  close(): void {
    this.#closed = true
    this.#contiguous?.close()
  }
}

export function logEntryOf({ sequence, time, topic, head, rest }: PackEntry): LogEntry {
  const bytes = new Uint8Array((head?.length ?? 0) + rest.length)
  if (head !== undefined) bytes.set(head)
  bytes.set(rest, bytes.length - rest.length)
  return { sequence, time, topic, bytes }
}
