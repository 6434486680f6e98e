/** Wraps a totally ordered incoming message to report when its handling ends. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import { MeshError, wasThrown } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Change } from '../../base/core/change.ts'
import type { CommitRetry, Inbound, Lease } from '../../messaging/point-to-point/inbound.ts'
import type { PausedSenders } from '../../messaging/point-to-point/paused-senders.ts'
import type { SequencedItem } from './core/hold-back.ts'

/** `over` is true if the message will not be retried under this number. */
type EndCallback = (inbound: SequencedInbound, over: boolean) => void

/** Error codes that the sender does not retry. */
const FINAL = new Set([
  'ERR_TERMINATED',
  'ERR_NO_HANDLER',
  'ERR_VALIDATION',
  'ERR_TTL',
  'ERR_FORBIDDEN',
  'ERR_UNTRUSTED'
])

export class SequencedInbound implements Inbound, SequencedItem {
  readonly sequence: string
  readonly number: number
  readonly settled: number
  readonly #inner: Inbound
  readonly #ended: EndCallback
  #over = false

  constructor(inner: Inbound, { sequence, number, settled }: SequencedItem, ended: EndCallback) {
    this.#inner = inner
    this.sequence = sequence
    this.number = number
    this.settled = settled
    this.#ended = ended
  }

  get message(): Message {
    return this.#inner.message
  }
  get target(): string {
    return this.#inner.target
  }
  get instance(): string | undefined {
    return this.#inner.instance
  }
  get position(): ProducerSequence | undefined {
    return this.#inner.position
  }
  get attempt(): number {
    return this.#inner.attempt
  }
  get peer(): string {
    return this.#inner.peer
  }
  get lease(): Lease | undefined {
    return this.#inner.lease
  }
  get timeout(): number | undefined {
    return this.#inner.timeout
  }
  get bytes(): number {
    return this.#inner.bytes
  }
  get bounded(): boolean {
    return this.#inner.bounded
  }
  get orphaned(): boolean {
    return this.#inner.orphaned
  }

  detach(): void {
    this.#inner.detach()
  }
  release(): void {
    this.#inner.release()
  }
  pause(paused: PausedSenders): void {
    this.#inner.pause(paused)
  }

  /** Releases the link's buffer and credit, since the hold-back queue has its own limit. */
  hold(): void {
    this.#inner.detach()
    this.#inner.release()
  }

  done(): void {
    this.#inner.done()
    this.#end(true)
  }

  again(): void {
    this.#inner.again()
    this.#end(true)
  }

  /** The next message starts only once this one's changes are on disk. */
  async commit(changes: readonly Change[], retry?: CommitRetry): Promise<void> {
    const commit = this.#inner.commit?.bind(this.#inner)
    if (commit === undefined) throw new MeshError('ERR_SETTLED', 'This message has no delivery record to commit.')
    try {
      await commit(changes, retry)
    } catch (error) {
      this.#end(false)
      throw error
    }
    this.#end(true)
  }

  refuse(error: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    this.#inner.refuse(error, delay, thrown, advice)
    this.#end(!thrown && !wasThrown(error) && FINAL.has((error as MeshError).code))
  }

  #end(over: boolean): void {
    if (this.#over) return
    this.#over = true
    this.#ended(this, over)
  }
}
