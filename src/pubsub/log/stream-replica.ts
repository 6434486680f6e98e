/** In-memory replica of the latest batches from a publisher's at-least-once stream. */

import { ByteReader } from '../../../protocols/envelope/bytes/bytes.ts'
import { readBatch } from '../../../protocols/publish-subscribe/codec.ts'
import type { LogEntry, NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import type { LogTailLimits } from './core/log-tail.ts'
import { cutAfter } from './core/log-timeline.ts'
import type { LogReplicas } from './log-replicas.ts'
import type { Chunk, LogScan, ReadableLog } from './types.ts'

interface ReplicaBatch {
  readonly numbered: NumberedBatch
  /** Arrival time in wall-clock ms. */
  readonly time: number
  /** The same in monotonic ms. */
  readonly receivedAt: number
}

/**
 * Derives a log ID that no real log uses. Streamed sequence numbers are valid for one incarnation only, because a crash
 * may lose the latest entries.
 */
export function logIdOfIncarnation(incarnation: number): number {
  return 2 * incarnation + 1
}

/**
 * Peers fetch from the replica when the publisher is gone. That is rare, so batches are stored unparsed.
 *
 * Invariant: it holds every message in `(base, last]` that this node subscribed to.
 */
export class StreamReplica {
  readonly logId: number
  readonly #replicas: LogReplicas
  readonly #limits: LogTailLimits
  readonly #batches: ReplicaBatch[] = []
  /** For each announcement number, the sequence number from which the publisher honoured it. */
  readonly #interests: { interest: number; base: number }[] = []
  bytes = 0
  base: number
  last: number

  /** The replica starts after sequence number `base`, and counts against the memory limit of `replicas`. */
  constructor(replicas: LogReplicas, limits: LogTailLimits, incarnation: number, base: number) {
    this.#replicas = replicas
    this.#limits = limits
    this.logId = logIdOfIncarnation(incarnation)
    this.base = this.last = base
  }

  /** Appends a copy of the next batch. */
  extend(numbered: NumberedBatch, time: number, receivedAt: number): void {
    const batch = numbered.batch.slice()
    this.#batches.push({ numbered: { ...numbered, numbers: numbered.numbers.slice(), batch }, time, receivedAt })
    this.bytes += batch.length
    this.last = numbered.last
    while (this.bytes > this.#limits.bytes || this.#batches.length > this.#limits.messages) this.#drop()
    this.#replicas.extended(this)
  }

  clear(): void {
    while (this.#batches.length > 0) this.#drop()
  }

  /** Returns its share of the memory limit. */
  discard(): void {
    this.#replicas.forget(this)
  }

  /** Evicts the oldest batch. */
  #drop(): void {
    const oldest = this.#batches.shift()
    if (oldest === undefined) return
    this.bytes -= oldest.numbered.batch.length
    this.base = oldest.numbered.last
  }

  /** Records that entries above `base` reflect all announcements up to number `interest`. */
  knows(interest: number, base: number): void {
    const interests = this.#interests
    const latest = interests.at(-1)
    if (interest <= (latest?.interest ?? 0)) return
    // `read` falls back to the next record. That is always safe, and loses nothing unless its range starts later.
    while (interests.length > 1 && interests[1]!.base <= this.base) interests.shift()
    if (latest?.base === base || interests.length > this.#limits.messages) interests.pop()
    interests.push({ interest, base })
  }

  /** Returns the range that is complete for an announcement, or undefined if the publisher may not have seen it. */
  read(interest: number): ReadableLog | undefined {
    const known = this.#interests.find((one) => one.interest >= interest)
    if (known === undefined) return undefined
    const replica = this
    return {
      logId: this.logId,
      get first() {
        return Math.max(replica.base, known.base) + 1
      },
      get last() {
        return replica.last
      },
      end: () => replica.last,
      before: () => Math.max(replica.base, known.base),
      cutAt: (time) => cutAfter(this.#batches.findLast(({ receivedAt }) => receivedAt < time)?.numbered.last ?? 0),
      scan: (after) => new BatchScan(replica, after)
    }
  }

  between(after: number, bytes: number): Chunk {
    const entries: LogEntry[] = []
    let size = 0
    for (const { numbered, time } of this.#batches) {
      if (numbered.last <= after) continue
      const numbers = new ByteReader(numbered.numbers)
      let sequence = numbered.before
      readBatch(numbered.batch, (topic, message) => {
        sequence += numbers.number()
        if (sequence <= after) return
        entries.push({ sequence, time, topic, bytes: message })
        size += message.length
      })
      if (size >= bytes) return { after, to: numbered.last, entries }
    }
    return { after, to: Math.max(after, this.last), entries }
  }
}

class BatchScan implements LogScan {
  readonly #replica: StreamReplica
  #at: number

  constructor(replica: StreamReplica, after: number) {
    this.#replica = replica
    this.#at = after
  }

  next(bytes: number): Chunk {
    const chunk = this.#replica.between(Math.max(this.#at, this.#replica.base), bytes)
    this.#at = chunk.to
    return chunk
  }

  close(): void {}
}
