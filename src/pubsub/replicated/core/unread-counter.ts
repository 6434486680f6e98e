/** Counts the publications that a queue group has yet to read. */

import { type Selector, selectorOf, type TopicLog } from './topic-log.ts'
import type { Consumer } from './topic-table.ts'

/** Keeps a running total, so that a call costs only the batches that were stored or read since the last one. */
export class UnreadCounter {
  readonly #log: TopicLog
  readonly #consumer: Consumer
  readonly #wants: Selector
  /** `#total` covers the wanted publications in `(#from, #to]`. */
  #from = 0
  #to = 0
  #total = 0

  constructor(log: TopicLog, consumer: Consumer) {
    this.#log = log
    this.#consumer = consumer
    this.#wants = selectorOf(consumer.pattern, consumer.queue)
  }

  count(): number {
    const { head, first } = this.#log
    const read = Math.max(this.#consumer.read, first - 1)
    // Evicted batches can no longer be subtracted.
    if (this.#from < first - 1 || read >= this.#to) [this.#from, this.#to, this.#total] = [read, read, 0]
    this.#total += this.#between(this.#to, head) - this.#between(this.#from, read)
    ;[this.#from, this.#to] = [read, head]
    return this.#total
  }

  #between(after: number, to: number): number {
    let total = 0
    for (const { first, spans } of after < to ? this.#log.batchesAfter(after) : []) {
      if (first > to) break
      for (const { key, last, count } of spans) {
        // Within a batch of several topics, this takes a topic's publications to be its last ones.
        const above = (sequence: number): number => Math.max(0, Math.min(count, first + last - sequence))
        if (this.#wants(key)) total += above(after) - above(to)
      }
    }
    return total
  }
}
