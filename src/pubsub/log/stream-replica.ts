/** Feeds a log replica from a publisher's reliable stream. */

import { ByteReader } from '../../../protocols/envelope/bytes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { readBatch } from '../../../protocols/publish-subscribe/codec.ts'
import type { LogEntry, NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import type { LogTailLimits } from '../core/log-tail.ts'
import { LogReplica } from './log-replica.ts'
import type { LogReplicas } from './log-replicas.ts'
import type { ReadableLog } from './types.ts'

/** A stream runs ahead of a slower subscriber by up to its window, which is in bytes and may hold many messages. */
const MESSAGES_FACTOR = 16

/**
 * Derives an epoch that no real log uses. Streamed sequence numbers are valid for one incarnation only, because a crash
 * may lose the latest entries.
 */
export function epochOfIncarnation(incarnation: number): number {
  return 2 * incarnation + 1
}

/**
 * Peers fetch from the replica when the publisher is gone.
 *
 * Invariant: between its first and last entry, it holds every message that this node subscribed to.
 */
export class StreamReplica {
  readonly epoch: number
  readonly #replica: LogReplica
  readonly #replicas: LogReplicas
  /** For each announcement number, the sequence number from which the publisher honoured it. */
  readonly #interests: { interest: number; base: number }[] = []

  /** The replica starts after sequence number `base`, and counts against the memory limit of `replicas`. */
  constructor(replicas: LogReplicas, { messages, bytes }: LogTailLimits, incarnation: number, base: number) {
    this.epoch = epochOfIncarnation(incarnation)
    this.#replicas = replicas
    this.#replica = new LogReplica({ messages: messages * MESSAGES_FACTOR, bytes })
    this.#replica.extend(this.epoch, base, base, [])
  }

  /** Appends the messages of the next batch. `time` is its arrival in wall-clock ms. */
  extend(numbered: NumberedBatch, time: number): void {
    const entries = entriesOf(numbered, time)
    // After a malformed batch, the replica starts afresh.
    this.#replica.extend(this.epoch, entries ? this.#replica.last : numbered.last, numbered.last, entries ?? [])
    this.#replicas.extended(this.#replica)
  }

  /** Records that entries above `base` reflect all announcements up to number `interest`. */
  knows(interest: number, base: number): void {
    if (interest > (this.#interests.at(-1)?.interest ?? 0)) this.#interests.push({ interest, base })
  }

  /** Returns the range that is complete for an announcement, or undefined if the publisher may not have seen it. */
  read(interest: number): ReadableLog | undefined {
    const known = this.#interests.find((one) => one.interest >= interest)
    if (known === undefined) return undefined
    const replica = this.#replica
    return {
      epoch: this.epoch,
      get first() {
        return Math.max(replica.first, known.base + 1)
      },
      get last() {
        return replica.last
      },
      end: () => replica.last,
      before: () => Math.max(replica.before(), known.base),
      scan: (after) => replica.scan(after)
    }
  }

  /** Returns its share of the memory limit. */
  discard(): void {
    this.#replicas.forget(this.#replica)
  }
}

/** The entries are views of the batch. Returns undefined if it is malformed, which its delivery reports. */
function entriesOf({ batch, before, numbers }: NumberedBatch, time: number): LogEntry[] | undefined {
  const entries: LogEntry[] = []
  const steps = new ByteReader(numbers)
  let sequence = before
  try {
    readBatch(batch, (topic, bytes) => {
      sequence += steps.number()
      entries.push({ sequence, time, topic, bytes })
    })
  } catch (error) {
    if (error instanceof MeshError) return undefined
    throw error
  }
  return entries
}
