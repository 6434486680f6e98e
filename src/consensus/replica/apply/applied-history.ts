/** The results of applied entries, kept for watchers until the log is compacted. */

import type { Applied } from '../types.ts'

/** Maximum entries per watcher callback. */
const BATCH = 256

interface HistoryEntry {
  readonly bytes: number
  readonly applied: Applied | undefined
}

export class AppliedHistory {
  /** Index of the first entry. */
  first: number
  /** The cumulative size of all entries added. */
  bytes = 0
  #entries: HistoryEntry[] = []

  constructor(first: number) {
    this.first = first
  }

  /** The index of the last entry, or `first - 1` if empty. */
  get last(): number {
    return this.first + this.#entries.length - 1
  }

  /** Adds the next entry. `applied` is undefined if it executed no command. */
  add(bytes: number, applied: Applied | undefined): void {
    this.#entries.push({ bytes, applied })
    this.bytes += bytes
  }

  /** Starts again after an installed snapshot. */
  restart(first: number): void {
    this.first = first
    this.#entries = []
  }

  /** Discards the entries up to `index`. */
  compact(index: number): void {
    const count = Math.max(0, index - this.first + 1)
    this.first += count
    this.#entries = this.#entries.slice(count)
  }

  /** Returns the compaction index that leaves at most `entries` entries and `bytes` bytes. */
  trailing(entries: number, bytes: number): number {
    let left = bytes
    let at = this.#entries.length
    while (at > 0 && this.#entries.length - at < entries) {
      left -= this.#entries[at - 1]!.bytes
      if (left < 0) break
      at--
    }
    return this.first + at - 1
  }

  /** Reads one batch from `index`, which must be at least `first`. */
  read(index: number): { applied: Applied[]; index: number } {
    const end = Math.min(this.#entries.length, index - this.first + BATCH)
    const applied: Applied[] = []
    for (let at = index - this.first; at < end; at++) {
      const known = this.#entries[at]!.applied
      if (known !== undefined) applied.push(known)
    }
    return { applied, index: this.first + end - 1 }
  }
}
