/** Measures how much of the log each topic takes, and how much of that positions still need. */

import { joinedLength } from '../../../../protocols/envelope/header/head.ts'
import { readSplitBatch } from '../../../../protocols/publish-subscribe/batch.ts'
import type { TopicSpan } from '../../../../protocols/replicated-topics/messages.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { MAX_COMPARED, sumOf } from '../../core/fair-cuts.ts'
import { diskSizeOf, hasWanted, type StoredBatch, selectorOf, splitKey, type TopicLog } from '../core/topic-log.ts'
import type { Consumer, TopicTable } from '../core/topic-table.ts'
import { positionOf, replayNameOf } from './positions.ts'

/** The position that is furthest behind among those with one pattern, and the bytes that it needs. */
interface Holder {
  readonly consumer: Consumer
  readonly after: number
  bytes: number
}

/** The bytes under each name. A publication is `read` if no position needs it. */
export interface Census extends Readonly<Record<'read' | 'unread', Map<string, number>>> {
  classify(batch: StoredBatch, span: TopicSpan): [kind: 'read' | 'unread', name: string]
  /** Among the positions that match the topic, the one that needs the most. */
  holderOf(topic: string): Holder | undefined
  /** The number of spans that were visited. */
  readonly spans: number
}

/** A census names this many keys. It counts further ones under their family, so that it stays fast. */
const MAX_NAMED = 4_096
/** A census is repeated once calls and time have paid for it, at this many spans for each call and each ms. */
const SPANS_PER_CALL = 256
const SPANS_PER_MS = 20

export class LogUsage {
  /** The bytes of each span, for batches with several. The index has only the size of a whole batch. */
  readonly weights = new WeakMap<readonly TopicSpan[], number[]>()
  /** Invariant: no position in `#seen` needs a publication up to `#read`, so `#tail` passes each batch only once. */
  readonly #seen = new WeakMap<Consumer, number>()
  #read = 0
  /** The unread disk space of each key at the last census, and the log's counters at that time. */
  #unread = new Map<string, number>()
  /** The same for each family of many topics. It is computed on demand. */
  #families: Map<string, number> | undefined
  #counted = { bytes: 0, addedBytes: 0, time: 0, revision: -1 }
  #debt = 0

  /** The disk space of the log from the oldest batch that a position has yet to read. */
  #tail({ log, consumers }: TopicTable): number {
    const readers = Array.from(consumers.values(), (consumer) => {
      const after = positionOf(consumer)
      if (after < (this.#seen.get(consumer) ?? Infinity)) this.#read = Math.min(this.#read, after)
      this.#seen.set(consumer, after)
      return { after, wants: selectorOf(consumer.pattern, replayNameOf(consumer)) }
    })
    for (const batch of log.batchesAfter(this.#read)) {
      if (readers.some(({ after, wants }) => hasWanted(batch, after, wants))) return log.addedBytes - batch.offset
      this.#read = batch.first + batch.count - 1
    }
    return 0
  }

  /** The disk space of the unread publications. What was stored since the last census counts as unread. */
  unread(table: TopicTable): number {
    const { addedBytes, time } = table.log
    const { revision } = table
    const [tail, last] = [this.#tail(table), this.#counted]
    const isPaid = (this.#debt -= SPANS_PER_CALL) <= SPANS_PER_MS * (time - last.time)
    if (isPaid || revision !== last.revision || Math.abs(addedBytes - last.addedBytes) > table.log.diskBytes / 64) {
      const { unread, spans } = this.census(table.log, table.consumers.values(), diskSizeOf, this.#read)
      this.#debt = spans
      this.#unread = unread
      this.#families = undefined
      this.#counted = { bytes: sumOf(unread), addedBytes, time, revision }
    }
    return Math.min(tail, this.#counted.bytes + addedBytes - this.#counted.addedBytes)
  }

  /** The unread disk space that the topic pays for: that of its family if it is one of many, or else its own. */
  chargeOf(topic: string): number {
    this.#families ??= new Map(
      Map.groupBy(this.#unread, ([key]) => familyOf(key))
        .entries()
        .filter(([family, topics]) => topics.length > MAX_COMPARED || this.#unread.has(family))
        .map(([family, topics]) => [family, sumOf(topics)])
    )
    return this.#families.get(familyOf(topic)) ?? this.#unread.get(topic) ?? 0
  }

  /** Visits every batch above `after`. */
  census(log: TopicLog, consumers: Iterable<Consumer>, sizeOf: (batch: StoredBatch) => number, after = 0): Census {
    // The lowest position of each pattern, by queue group. That of all its consumers is under ''.
    const patterns = new PatternTrie<Map<string, Holder>>()
    for (const consumer of consumers) {
      const lowest = patterns.get(consumer.pattern) ?? new Map<string, Holder>()
      const position = positionOf(consumer)
      patterns.set(consumer.pattern, lowest)
      for (const queue of ['', replayNameOf(consumer)])
        if (position < (lowest.get(queue)?.after ?? Infinity))
          lowest.set(queue, { consumer, after: position, bytes: 0 })
    }
    const named = new Map<string, Holder[]>()
    const holdersOf = (key: string): Holder[] => {
      let holders = named.get(key)
      if (holders === undefined) {
        const [topic, queue] = splitKey(key)
        holders = patterns.match(topic, []).flatMap((lowest) => lowest.get(queue) ?? [])
        if (named.size < MAX_NAMED) named.set(key, holders)
      }
      return holders
    }
    const classify = ({ first }: StoredBatch, { key, last }: TopicSpan, size = 0): ReturnType<Census['classify']> => {
      const behind = holdersOf(key).filter((holder) => holder.after < first + last)
      for (const holder of behind) holder.bytes += size
      return [behind.length > 0 ? 'unread' : 'read', named.has(key) ? key : familyOf(key)]
    }
    const holderOf = (topic: string): Holder | undefined => holdersOf(topic).toSorted((a, b) => b.bytes - a.bytes)[0]
    const census = { read: new Map<string, number>(), unread: new Map<string, number>(), classify, holderOf, spans: 0 }
    for (const batch of log.batchesAfter(after)) {
      const sizes = this.divide(batch, sizeOf(batch))
      census.spans += sizes.length
      for (const [index, span] of batch.spans.entries()) {
        const [kind, name] = classify(batch, span, sizes[index])
        census[kind].set(name, (census[kind].get(name) ?? 0) + sizes[index]!)
      }
    }
    return census
  }

  weigh(spans: readonly TopicSpan[], batch: Uint8Array): void {
    if (spans.length < 2) return
    const sizes = new Map<string, number>()
    readSplitBatch(batch, (topic, rest, _stamp, head) => {
      sizes.set(topic, joinedLength(head, rest) + (sizes.get(topic) ?? 0))
    })
    this.weights.set(
      spans,
      spans.map(({ key }) => sizes.get(key) ?? 1)
    )
  }

  /** The part of a batch's size that each of its spans takes, in whole bytes. It is estimated until they are weighed. */
  divide({ spans }: StoredBatch, size: number): number[] {
    if (spans.length === 1) return [size]
    const weights = this.weights.get(spans) ?? spans.map(({ count }) => count)
    const total = weights.reduce((sum, weight) => sum + weight)
    return weights.map((weight) => Math.ceil((size * weight) / total))
  }
}

/** Topics that differ only from the first digit of a token on, which usually starts an id, are one family. */
function familyOf(topic: string): string {
  return topic.replace(/\d[^.]*/g, '*')
}
