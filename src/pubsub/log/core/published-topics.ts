/** Records where each topic occurs in this node's log, also after the entries themselves are gone. */

import { matches } from '../../../base/core/topic-pattern.ts'

/** The first and last sequence number of a topic. */
interface Occurrence {
  readonly first: number
  last: number
}

const MAX_TOPICS = 4_096
const MAX_PREFIXES = 256

/**
 * A bounded index that may answer "yes" wrongly but never "no". Topics beyond the limit are recorded by their first
 * token, and beyond that limit together.
 */
export class PublishedTopics {
  readonly #topics = new Map<string, Occurrence>()
  /** By first token. The empty key stands for any token. */
  readonly #prefixes = new Map<string, Occurrence>()
  #latestTopic = ''
  #latest: Occurrence = { first: 0, last: 0 }
  /** Entries up to this sequence number were deleted before this process started, so their topics are unknown. */
  unknownThrough = 0

  note(topic: string, sequence: number): void {
    if (topic !== this.#latestTopic) {
      this.#latestTopic = topic
      this.#latest = this.#topics.get(topic) ?? this.#add(topic, sequence)
    }
    // A failed write makes the log reuse numbers.
    if (sequence > this.#latest.last) this.#latest.last = sequence
  }

  #add(topic: string, sequence: number): Occurrence {
    const isExact = this.#topics.size < MAX_TOPICS
    const index = isExact ? this.#topics : this.#prefixes
    let key = isExact ? topic : firstToken(topic)
    if (!isExact && !index.has(key) && index.size >= MAX_PREFIXES) key = ''
    let occurrence = index.get(key)
    if (occurrence === undefined) index.set(key, (occurrence = { first: sequence, last: sequence }))
    return occurrence
  }

  /** Whether a recorded entry in `(after, to]` may match. */
  mayMatch(pattern: string, after = 0, to = Number.POSITIVE_INFINITY): boolean {
    return this.find(pattern, after, to) !== undefined
  }

  /** Returns a topic for which `mayMatch` holds. If only its first token is recorded, returns one made of the pattern. */
  find(pattern: string, after: number, to: number): string | undefined {
    if (after >= to) return undefined
    const overlaps = ({ first, last }: Occurrence): boolean => last > after && first <= to
    for (const [topic, occurrence] of this.#topics) if (overlaps(occurrence) && matches(pattern, topic)) return topic
    const token = firstToken(pattern)
    const isWildcard = token === '*' || token === '>'
    for (const [key, occurrence] of this.#prefixes) {
      if (overlaps(occurrence) && (isWildcard || key === '' || key === token)) return pattern.replace(/[*>]/g, '_')
    }
    return undefined
  }

  /** Whether it is certain that no entry in `(after, to]` matches. */
  excludes(pattern: string, after: number, to: number): boolean {
    return after >= this.unknownThrough && !this.mayMatch(pattern, after, to)
  }
}

function firstToken(topic: string): string {
  const dot = topic.indexOf('.')
  return dot < 0 ? topic : topic.slice(0, dot)
}
