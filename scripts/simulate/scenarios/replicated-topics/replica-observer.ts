/** Watches the replicas apply commands. It records the group's log, and compares the replicas with each other. */

import { hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { readBatch } from '../../../../protocols/publish-subscribe/codec.ts'
import type { BatchSection, Command } from '../../../../protocols/replicated-topics/messages.ts'
import type { TopicTable } from '../../../../src/pubsub/replicated/core/topic-table.ts'
import { decodeTable, encodeTable } from '../../../../src/pubsub/replicated/leader/table-snapshot.ts'
import { TopicReplica } from '../../../../src/pubsub/replicated/leader/topic-replica.ts'
import { type History, idOf } from './history.ts'

/** One command in this many is followed by the comparisons. */
const COMPARE_EVERY = 4

export class ReplicaObserver {
  /** The latest replica of each host. */
  readonly replicas = new Map<number, TopicReplica>()
  readonly #history: History
  readonly #now: () => number
  /** By log index. */
  readonly #digests = new Map<number, string>()
  /** The size of each stored batch, by its first sequence number. */
  readonly #counts = new Map<number, number>()
  #evicted = 0

  constructor(history: History, now: () => number) {
    this.#history = history
    this.#now = now
  }

  /** The class for a host's platform. */
  replicaClass(host: number): typeof TopicReplica {
    const observe = (replica: TopicReplica): void => this.#observe(host, replica)
    return class extends TopicReplica {
      constructor(...parts: ConstructorParameters<typeof TopicReplica>) {
        super(...parts)
        observe(this)
      }
    }
  }

  #observe(host: number, replica: TopicReplica): void {
    const { state } = replica
    const execute = state['execute'].bind(state)
    this.replicas.set(host, replica)
    state['execute'] = (command, index) => {
      const { head } = state.table.log
      const results = execute(command, index)
      this.#record(state.table, command, head)
      if (index % COMPARE_EVERY === 0) this.#compare(state.table, index, host)
      return results
    }
  }

  #record({ log }: TopicTable, { sections }: Command, before: number): void {
    const { log: stored, problems } = this.#history
    for (const { item, first, count, spans } of log.batchesAfter(before)) {
      this.#counts.set(first, count)
      const isReplay = spans[0]!.key.includes(' ')
      let sequence = first
      readBatch((sections[item] as BatchSection).batch, (topic, bytes) => {
        const id = idOf(Buffer.from(bytes).toString('latin1'))
        const known = (stored[sequence - 1] ??= { id, topic, sequence, isReplay, evictedAt: Number.POSITIVE_INFINITY })
        if (known.id !== id) problems.push(['replicas agree', { known, id }])
        sequence++
      })
    }
    for (const section of sections) {
      if (section.kind !== 'evict') continue
      const kept = new Set(section.indexes)
      for (let index = 0; index < this.#counts.get(section.first)!; index++) {
        const one = stored[section.first + index - 1]!
        if (!kept.has(index)) one.evictedAt = Math.min(one.evictedAt, this.#now())
      }
    }
    for (; this.#evicted < log.first - 1; this.#evicted++)
      stored[this.#evicted]!.evictedAt = Math.min(stored[this.#evicted]!.evictedAt, this.#now())
  }

  #compare(table: TopicTable, index: number, host: number): void {
    const { problems } = this.#history
    const snapshot = encodeTable({ table, fragments: [] })
    const digest = hash('sha1', snapshot)
    const known = this.#digests.get(index)
    this.#digests.set(index, digest)
    if (known !== undefined && known !== digest) problems.push(['replicas agree', { index, host }])
    if (known === undefined && !isDeepStrictEqual(contentsOf(decodeTable(snapshot).table), contentsOf(table)))
      problems.push(['a snapshot equals its table', { index, host }])
  }
}

/** Everything that is replicated, including fields that are added later. */
export function contentsOf({ log, consumers, letters, entryBytes }: TopicTable): unknown {
  const { onReleased: _, thinnings: __, addedBytes, ...fields } = log
  const batches = Array.from(log.batchesAfter(0), (batch) => ({ ...batch, offset: addedBytes - batch.offset }))
  return { ...fields, batches, consumers, letters, entryBytes }
}
