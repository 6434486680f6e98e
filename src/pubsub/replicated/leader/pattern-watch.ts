/** The patterns of one `watch` call. */

import type { WatchedPattern, WatchReply } from '../../../../protocols/replicated-topics/messages.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { validatePattern } from '../../../base/core/topic.ts'
import { splitKey, type TopicLog } from '../core/topic-log.ts'

/** A scan ends with the batch that takes it past this many steps. The next call continues from there. */
const MAX_STEPS = 65_536

export class PatternWatch {
  /** A measure of its memory: the tokens of the distinct patterns, and one for each cursor. */
  tokens: number
  readonly #watched: readonly WatchedPattern[]
  /** The patterns that the caller may read. `newest` is the last matching publication that a scan has seen. */
  readonly #patterns = new PatternTrie<{ newest: number }>()

  /** Throws `ERR_INVALID_TOPIC`. */
  constructor(watched: readonly WatchedPattern[], mayRead: (pattern: string) => boolean) {
    this.#watched = watched
    this.tokens = watched.length
    for (const pattern of new Set(watched.map((one) => one.pattern))) {
      validatePattern(pattern)
      if (mayRead(pattern)) this.#patterns.set(pattern, { newest: 0 })
      this.tokens += pattern.split('.').length
    }
  }

  wants(key: string): boolean {
    return this.#patterns.match(splitKey(key)[0], []).length > 0
  }

  /** A pattern that is in doubt is due, and its `fetch` finds out what is wrong. */
  scan(log: TopicLog): WatchReply {
    const patterns = this.#patterns
    const isSound = (cursor: WatchedPattern): boolean =>
      log.continues(cursor) && cursor.after >= log.evictedTo && patterns.get(cursor.pattern) !== undefined
    let after = this.#watched.reduce((min, cursor) => (isSound(cursor) ? Math.min(min, cursor.after) : min), log.head)
    let steps = 0
    for (const { first, count, spans } of log.batchesAfter(after)) {
      after = first + count - 1
      for (const { key, last } of spans) {
        const matching = patterns.match(splitKey(key)[0], [])
        for (const pattern of matching) pattern.newest = Math.max(pattern.newest, first + last)
        steps += 1 + matching.length
      }
      if (steps >= MAX_STEPS) break
    }
    const isDue = (cursor: WatchedPattern): boolean =>
      !isSound(cursor) || patterns.get(cursor.pattern)!.newest > cursor.after
    return { due: this.#watched.flatMap((cursor, index) => (isDue(cursor) ? index : [])), after, run: log.run }
  }
}
