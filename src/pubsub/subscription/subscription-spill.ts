/** The disk queue of a subscription with `overflow: 'spill-to-disk'`. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { join, joinedLength } from '../../../protocols/envelope/header/head.ts'
import { MAX_PEER_BYTES, MAX_TOPIC_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import type { Spill } from '../../storage/spill/chained-spill-queue.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { SubscriptionOverflow } from '../common/types.ts'
import type { SubscribeRequest } from './open-subscription.ts'

export interface SubscriptionSpillHost {
  /** Receives publications read back from disk, in order. */
  restored(publications: QueuedPublication[]): void
  lost(bytes: number): void
}

/** Limits of one read from disk. */
const REFILL_BYTES = 2 ** 20
const REFILL_MESSAGES = 1_024

/** Holds the messages that follow those in memory. Publishers do not resend them. */
export class SubscriptionSpill {
  readonly #overflow: SubscriptionOverflow
  readonly #host: SubscriptionSpillHost
  readonly #queue: Spill<QueuedPublication>
  #refilling = false
  #closed = false

  /** Throws `ERR_NO_DATA_DIR`. */
  constructor(overflow: SubscriptionOverflow, { owner, pattern }: SubscribeRequest, host: SubscriptionSpillHost) {
    this.#overflow = overflow
    this.#host = host
    // A refill in progress will wake the readers itself.
    const wake = (): void => {
      if (!this.#refilling) host.restored([])
    }
    this.#queue = overflow.openSpill(owner, pattern, {
      stored: () => {},
      failed: ({ head, bytes }) => host.lost(joinedLength(head, bytes)),
      lost: (records) => {
        for (const { length } of records) host.lost(length)
      },
      opened: wake,
      broken: wake
    })
  }

  get length(): number {
    return this.#queue.length
  }

  /** Whether new messages must also be spilled, to preserve order. */
  get active(): boolean {
    return this.#refilling || this.#queue.active
  }

  /** Returns false if the disk queue is full. */
  push(publication: QueuedPublication): boolean {
    const { publisher, topic } = publication
    const bytes = join(publication.head, publication.bytes)
    const record = new ByteWriter(bytes.length + 256).text(publisher).text(topic).raw(bytes).finish()
    return this.#queue.push(record, publication, false)
  }

  /** Reads the next batch when the memory queue runs low. */
  refill(): void {
    if (this.#refilling || this.#closed || this.#queue.length === 0) return
    this.#refilling = true
    void this.#queue
      .take(REFILL_MESSAGES, REFILL_BYTES)
      .then((taken) => this.#restore(taken.map(({ bytes }) => read(bytes))))
  }

  /** `discard` deletes the unread messages. */
  close(discard: boolean): void {
    this.#closed = true
    this.#overflow.closeSpill(this.#queue, discard)
  }

  #restore(publications: QueuedPublication[]): void {
    this.#refilling = false
    if (!this.#closed) this.#host.restored(publications)
  }
}

function read(record: Uint8Array): QueuedPublication {
  const reader = new ByteReader(record)
  const [publisher, topic] = [reader.text(MAX_PEER_BYTES), reader.text(MAX_TOPIC_BYTES)]
  // Copy, because the record is a view into a large read buffer.
  return { publisher, topic, bytes: Uint8Array.prototype.slice.call(reader.rest()) }
}
