/** Tracks a reader's position in a group's log and detects gaps in its sequences. */

import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'

/** The last number of a sequence and its log index. */
export interface LastOf {
  readonly key: string
  readonly number: number
  readonly index: number
}

/** An unavailable range of numbers. `from` is undefined if its start is unknown. */
export interface Missing {
  readonly sequence: string
  readonly from: number | undefined
  readonly to: number
}

/** The position in a sequence is needed to report where a gap starts. */
const MAX_TRACKED_SEQUENCES = 65_536

/**
 * Passes each number of a sequence once and in order, or reports it as missing. After compaction, the snapshot supplies
 * the last number of each sequence.
 */
export class SequenceCursor {
  /** The next log index to read. */
  next: number
  readonly #last = new BoundedMap<string, number>(MAX_TRACKED_SEQUENCES)
  /** False while a reader that starts at the oldest retained entry has read nothing. */
  #begun: boolean

  /** With `begun`, compacted entries from `next` on are reported as missing. */
  constructor(next: number, begun: boolean) {
    this.next = next
    this.#begun = begun
  }

  /**
   * Accepts a number and returns any gap before it, or false for a duplicate. `isFirst` means that the group has
   * restarted an evicted sequence, which is not a gap.
   */
  pass(sequence: string, number: number, index: number, isFirst = false): { missing: Missing | undefined } | false {
    this.next = Math.max(this.next, index)
    const known = this.#last.get(sequence)
    if (known !== undefined && number <= known) return false
    this.#begun = true
    this.#last.touch(sequence, number)
    const gap = !isFirst && known !== undefined && number > known + 1
    return { missing: gap ? { sequence, from: known + 1, to: number - 1 } : undefined }
  }

  /** Records that all entries before `next` were read. */
  read(next: number): void {
    this.next = Math.max(this.next, next)
    this.#begun = true
  }

  /** Skips to a snapshot at `index` and returns the missed ranges. */
  skip(index: number, last: Iterable<LastOf>): Missing[] {
    const missing: Missing[] = []
    for (const { key: sequence, number, index: at } of last) {
      if (at < this.next) {
        // Nothing was missed, but the numbers jump when a group is recovered.
        if (this.#last.has(sequence)) this.#last.touch(sequence, number)
        continue
      }
      const known = this.#last.get(sequence)
      this.#last.touch(sequence, number)
      const from = known === undefined ? undefined : known + 1
      if (this.#begun && (from === undefined || from <= number)) missing.push({ sequence, from, to: number })
    }
    this.read(index + 1)
    return missing
  }
}
