/** A ring buffer of recently sent messages, for `node.explain()` and the send counters. */

import type { PublishResult } from '../types.ts'
import type { Draft } from './message-builder.ts'
import { type ReceiptLog, type SendPath, type SentFacts, SettledReceipt } from './receipt.ts'

/** Must be a power of two. */
const CAPACITY = 1_024

/** A sent publication, without its data. */
export interface SentPublication extends SentFacts {
  readonly id: string
  readonly result: PublishResult
}

/** Logs each message, request and publication with a single array write. */
export class SentLog implements ReceiptLog {
  readonly transportTo: (peer: string) => string
  readonly #ring: (SettledReceipt | SentPublication | undefined)[] = new Array(CAPACITY).fill(undefined)
  #next = 0
  #requests = 0
  publications = 0
  stored = 0

  constructor(transportTo: (peer: string) => string) {
    this.transportTo = transportTo
  }

  /** Messages that were acknowledged or, if they need no acknowledgement, accepted by a link. */
  get messages(): number {
    return this.#next - this.#requests - this.publications - this.stored
  }

  keep(sent: SettledReceipt | SentPublication): void {
    this.#ring[this.#next++ & (CAPACITY - 1)] = sent
  }

  /** Logs a request. Its receipt is internal and does not track the outcome. */
  asked(draft: Draft, peer: string, way: SendPath): SettledReceipt {
    this.#requests++
    return new SettledReceipt(draft, 'sent', 1, peer, this, way)
  }

  published({ attributes, extra, code, data, size, ms }: Draft, result: PublishResult): void {
    this.publications++
    this.keep({ id: result.id, result, attributes, extra, code, bytes: data.length, size, at: ms })
  }

  /** The most recent entry with that id. */
  find(id: string): SettledReceipt | SentPublication | undefined {
    for (let i = 1; i <= CAPACITY; i++) {
      const sent = this.#ring[(this.#next - i) & (CAPACITY - 1)]
      if (sent?.id === id) return sent
    }
    return undefined
  }
}
