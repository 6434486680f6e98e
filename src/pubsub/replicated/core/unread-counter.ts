/** Counts the retained publications that match a consumer's pattern. */

import { MAX_CONSUMERS } from '../../../../protocols/replicated-topics/constants.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { type Selector, selectorOf, splitKey } from './topic-log.ts'
import type { Consumer, TopicTable } from './topic-table.ts'

/** `since` is the time of the oldest publication, or Infinity. */
export interface Unread {
  readonly messages: number
  readonly since: number
}

/** A range of the log from the start of a matching batch to a matching publication. `time` is that batch's. */
interface Segment {
  readonly first: number
  last: number
  readonly time: number
  /** The matches in earlier segments, evicted ones included. */
  readonly before: number
}

/** The matches of one pattern. Replayed dead letters are under their queue group's name, and the others under ''. */
type Matches = Map<string, { total: number; readonly segments: Segment[] }>

const NONE: Unread = { messages: 0, since: Number.POSITIVE_INFINITY }
/**
 * A segment may be longer by this many publications for each earlier one and each pattern that matches. A pattern's
 * memory then grows with the square root of the log's length, and overlapping patterns take less each.
 */
const SEGMENT_GROWTH = 0.01
const MIN_SEGMENT = 16

/**
 * Prefix sums for each distinct pattern, brought up to date on demand. A count costs a binary search and a scan of at
 * most one segment. Only new patterns cost a pass over the whole log, which they share.
 */
export class UnreadCounter {
  readonly #table: TopicTable
  #patterns = new PatternTrie<Matches>()
  readonly #scans = new BoundedMap<string, Unread>(2 * MAX_CONSUMERS)
  #indexed = new Set<string>()
  #revision = -1
  #head = 0
  #thinnings = 0

  constructor(table: TopicTable) {
    this.#table = table
  }

  /** The publications above `after`. The consumer must be in the table. */
  count({ pattern, queue }: Consumer, after: number): Unread {
    this.#update()
    const from = Math.max(after, this.#table.log.first - 1)
    const plain = this.#count(pattern, '', from)
    const replayed = queue === '' ? NONE : this.#count(pattern, queue, from)
    return { messages: plain.messages + replayed.messages, since: Math.min(plain.since, replayed.since) }
  }

  #count(pattern: string, queue: string, after: number): Unread {
    const { total = 0, segments = [] } = this.#patterns.get(pattern)!.get(queue) ?? {}
    let [low, high] = [0, segments.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (segments[middle]!.last > after) high = middle
      else low = middle + 1
    }
    const segment = segments[low]
    if (segment === undefined) return NONE
    if (segment.first > after) return { messages: total - segment.before, since: segment.time }
    const key = `${after} ${segment.last} ${pattern} ${queue}`
    const wants = selectorOf(pattern, queue)
    const part =
      this.#scans.get(key) ?? this.#scan(after, segment.last, (one) => wants(one) && (!queue || one.includes(' ')))
    this.#scans.set(key, part)
    return { messages: part.messages + total - (segments[low + 1]?.before ?? total), since: part.since }
  }

  #scan(after: number, to: number, wants: Selector): Unread {
    let { messages, since } = NONE
    for (const { first, time, spans } of this.#table.log.batchesAfter(after)) {
      if (first > to) break
      // Within a batch of several topics, this takes a topic's publications to be its last ones.
      for (const { key, last, count } of spans)
        if (first + last > after && wants(key)) messages += Math.min(count, first + last - after)
      if (messages > 0) since = Math.min(since, time)
    }
    return { messages, since }
  }

  #update(): void {
    const { log, consumers, revision } = this.#table
    if (this.#thinnings !== log.thinnings) {
      // The sums include publications that are now holes.
      this.#thinnings = log.thinnings
      this.#patterns = new PatternTrie()
      this.#revision = -1
      this.#indexed.clear()
      this.#scans.clear()
    }
    if (this.#head < log.head) this.#index(this.#patterns, this.#head)
    this.#head = log.head
    if (this.#revision === revision) return
    this.#revision = revision
    const wanted = new Set(consumers.values().map(({ pattern }) => pattern))
    const added = new PatternTrie<Matches>()
    for (const pattern of this.#indexed) if (!wanted.has(pattern)) this.#patterns.delete(pattern)
    for (const pattern of wanted) {
      if (this.#indexed.has(pattern)) continue
      added.set(pattern, new Map())
      this.#patterns.set(pattern, added.get(pattern)!)
    }
    this.#indexed = wanted
    this.#index(added, 0)
  }

  #index(patterns: PatternTrie<Matches>, after: number): void {
    const { log } = this.#table
    for (const batch of patterns.size > 0 ? log.batchesAfter(after) : []) {
      const { first, time } = batch
      for (const { key, last, count } of batch.spans) {
        const [topic, queue] = splitKey(key)
        const matching = patterns.match(topic, [])
        for (const matches of matching) {
          const sums = matches.get(queue) ?? matches.set(queue, { total: 0, segments: [] }).get(queue)!
          const { segments } = sums
          const open = segments.at(-1)
          const longest = MIN_SEGMENT + SEGMENT_GROWTH * segments.length * matching.length
          if (open && (open.last >= first || first + batch.count - open.first <= longest))
            open.last = Math.max(open.last, first + last)
          else segments.push({ first, last: first + last, time, before: sums.total })
          while (segments[0]!.last < log.first) segments.shift()
          sums.total += count
        }
      }
    }
  }
}
