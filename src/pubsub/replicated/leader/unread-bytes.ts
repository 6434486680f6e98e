/** Finds the part of the log that positions still need. */

import { hasWanted, selectorOf } from '../core/topic-log.ts'
import type { Consumer, TopicTable } from '../core/topic-table.ts'
import { positionOf } from './positions.ts'

/** Invariant: no position in `#seen` needs a publication up to `#read`, so each batch is passed only once. */
export class UnreadBytes {
  readonly #seen = new WeakMap<Consumer, number>()
  #read = 0

  /** The disk space of the log from the oldest batch that a position has yet to read. */
  measure({ log, consumers }: TopicTable): number {
    const readers = Array.from(consumers.values(), (consumer) => {
      const after = positionOf(consumer)
      if (after < (this.#seen.get(consumer) ?? Infinity)) this.#read = Math.min(this.#read, after)
      this.#seen.set(consumer, after)
      return { after, wants: selectorOf(consumer.pattern, consumer.queue) }
    })
    for (const batch of log.batchesAfter(this.#read)) {
      if (readers.some(({ after, wants }) => hasWanted(batch, after, wants))) return log.addedBytes - batch.offset
      this.#read = batch.first + batch.count - 1
    }
    return 0
  }
}
