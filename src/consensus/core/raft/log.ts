/** The in-memory Raft log. */

import { ConfigurationHistory } from './configuration-history.ts'
import type { Entry, Hint, Snapshot } from './types.ts'
import { WriteTracker } from './write-tracker.ts'

/** An upper bound on the encoded index, term and kind of an entry. */
const ENTRY_OVERHEAD = 24

/** Holds the latest snapshot and the entries since the last compaction. */
export class RaftLog {
  snapshot: Snapshot
  readonly writes: WriteTracker
  configurations: ConfigurationHistory
  /** The index before the first entry. Only its term is known. */
  #offset: number
  #offsetTerm: number
  #entries: Entry[] = []

  /** `entries` must be contiguous and, like `term`, on disk. Those covered by the snapshot are skipped. */
  constructor(snapshot: Snapshot, entries: readonly Entry[], term: number) {
    this.snapshot = snapshot
    this.#offset = snapshot.index
    this.#offsetTerm = snapshot.term
    this.configurations = new ConfigurationHistory(snapshot.index, snapshot.configuration)
    for (const entry of entries) if (entry.index > snapshot.index) this.append(entry)
    this.writes = new WriteTracker(this.last, term)
  }

  get last(): number {
    return this.#offset + this.#entries.length
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#offsetTerm
  }

  /** Returns undefined if the entry is compacted or does not exist. */
  term(index: number): number | undefined {
    return index === this.#offset ? this.#offsetTerm : this.#entries[index - this.#offset - 1]?.term
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term
  }

  /** Whether a log with this last entry is at least as up to date as this one (thesis 3.6.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.last)
  }

  append(entry: Entry): void {
    if (entry.index !== this.last + 1) throw new RangeError(`Entry ${entry.index} cannot follow entry ${this.last}.`)
    this.#entries.push(entry)
    this.configurations.add(entry)
  }

  /**
   * Appends entries after a matching one. It truncates only on a conflict, so a delayed append cannot remove newer
   * entries (thesis, figure 3.1). It never truncates at or below `commit`.
   */
  merge(entries: readonly Entry[], commit: number): void {
    for (const entry of entries) {
      const term = this.term(entry.index)
      if (entry.index <= this.#offset || term === entry.term) continue
      if (term !== undefined) this.#cutFrom(entry.index, commit)
      this.append(entry)
    }
  }

  #cutFrom(index: number, commit: number): void {
    if (index <= commit)
      throw new RangeError(`Cannot truncate at entry ${index}: the log is committed up to ${commit}.`)
    this.#entries.length = index - this.#offset - 1
    this.configurations.truncateFrom(index)
    this.writes.truncateFrom(index)
  }

  /**
   * Finds the last entry at or before `index` with a term of at most `term`. No later entry can match the peer's log,
   * so one rejection skips a whole term (thesis 3.5).
   */
  hint(index: number, term: number): Hint {
    let at = Math.min(index, this.last)
    while (at > this.#offset && this.term(at)! > term) at--
    return { index: at, term: this.term(at) ?? 0 }
  }

  /** Returns entries from `first` to `last` inclusive, limited to `maxBytes` but at least one. */
  slice(first: number, last: number, maxBytes: number): Entry[] {
    const found: Entry[] = []
    let bytes = 0
    for (let index = first; index <= last; index++) {
      const entry = this.#entries[index - this.#offset - 1]!
      bytes += sizeOf(entry)
      if (found.length > 0 && bytes > maxBytes) break
      found.push(entry)
    }
    return found
  }

  /** The entries not yet submitted to storage. */
  unwritten(): readonly Entry[] {
    return this.#entries.slice(this.writes.next - this.#offset - 1)
  }

  /** Discards the entries up to `index`, which `snapshot` covers. */
  compact(index: number, snapshot: Snapshot): void {
    this.snapshot = snapshot
    if (index <= this.#offset) return
    this.#offsetTerm = this.term(index)!
    this.#entries.splice(0, index - this.#offset)
    this.#offset = index
    this.configurations.compact(index)
  }

  /** Replaces the whole log with a snapshot (thesis 5.1). */
  restore(snapshot: Snapshot): void {
    this.snapshot = snapshot
    this.#offset = snapshot.index
    this.#offsetTerm = snapshot.term
    this.#entries = []
    this.configurations = new ConfigurationHistory(snapshot.index, snapshot.configuration)
    this.writes.restart(snapshot.index)
  }
}

/** Estimates an entry's encoded size. */
export function sizeOf(entry: Entry): number {
  if (entry.kind === 'command') return ENTRY_OVERHEAD + entry.data.byteLength
  let bytes = ENTRY_OVERHEAD
  // Configurations must count too, or a batch of them could exceed the frame limit.
  if (entry.kind === 'configuration')
    for (const ids of Object.values<readonly string[]>({ ...entry.configuration }))
      for (const id of ids) bytes += 2 + id.length
  return bytes
}
