/** Remembers the publications that could not be written, for the log's readers. */

import { MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { matches } from '../../base/core/topic-pattern.ts'

interface Failure {
  /** The last entry before the failed write. */
  readonly after: number
  /** The number of publications on each topic. */
  readonly topics: Map<string, number>
  /** The peers and patterns of the readers that were told. A reader that reopens is not told again. */
  readonly told: Set<string>
}

const MAX_FAILURES = 64

/** A failed write leaves no trace in the log, because its sequence numbers are reused. */
export class UnloggedEntries {
  readonly #failures: Failure[] = []

  add(after: number, topics: Map<string, number>): void {
    if (topics.size > 0 && this.#failures.push({ after, topics, told: new Set() }) > MAX_FAILURES)
      this.#failures.shift()
  }

  /** Returns how many matching publications a reader that started after `position` has not been told of. */
  take(peer: string, pattern: string, position: number): number {
    const reader = `${peer} ${pattern}`
    let messages = 0
    for (const { after, topics, told } of this.#failures) {
      if (after < position || told.has(reader)) continue
      for (const [topic, count] of topics) if (matches(pattern, topic)) messages += count
      if (told.size < MAX_TRACKED_PEERS) told.add(reader)
    }
    return messages
  }
}
