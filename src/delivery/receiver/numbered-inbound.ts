/** Wraps an incoming numbered message so that it is recorded before it is acknowledged. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Change } from '../../base/core/change.ts'
import type { CommitRetry, Inbound, Lease } from '../../messaging/point-to-point/inbound.ts'
import type { PausedSenders } from '../../messaging/point-to-point/paused-senders.ts'
import type { DedupEntry } from '../core/dedup-window.ts'

const MAX_FREE_COPIES = 4

export interface DeliveryRecorder {
  /** Records the message as handled, then acknowledges it. */
  record(delivery: NumberedInbound): void
  /** Like `record`, atomically with the handler's changes. On `ERR_STORAGE` the message is rejected. */
  commit(delivery: NumberedInbound, changes: readonly Change[], retry?: CommitRetry): Promise<void>
  /** The message was not handled and may be redelivered. */
  refused(delivery: NumberedInbound): void
}

/**
 * Duplicates that arrive meanwhile share the first copy's outcome. It is settled once, by the first call of `done`,
 * `again`, `commit` or `refuse`.
 */
export class NumberedInbound implements Inbound, DedupEntry {
  readonly position: ProducerSequence
  readonly #first: Inbound
  readonly #recorder: DeliveryRecorder
  /** Beyond `MAX_FREE_COPIES`, each copy keeps its sender's credit, which bounds this list. */
  #copies: Inbound[] | undefined
  #settled = false
  #recognised = false

  constructor(first: Inbound, position: ProducerSequence, recorder: DeliveryRecorder) {
    this.#first = first
    this.position = position
    this.#recorder = recorder
  }

  get epoch(): number {
    return this.position.epoch
  }
  get number(): number {
    return this.position.number
  }
  get message(): Message {
    return this.#first.message
  }
  get target(): string {
    return this.#first.target
  }
  get instance(): string | undefined {
    return this.#first.instance
  }
  get attempt(): number {
    return this.#first.attempt
  }
  get peer(): string {
    return this.#first.peer
  }
  get lease(): Lease | undefined {
    return (this.#copies?.at(-1) ?? this.#first).lease
  }
  get timeout(): number | undefined {
    return this.#first.timeout
  }
  get bytes(): number {
    return this.#first.bytes
  }
  get bounded(): boolean {
    return this.#first.bounded
  }
  /** Never orphaned, because the sender retries with the same number and then learns the outcome. */
  get orphaned(): boolean {
    return false
  }

  detach(): void {
    this.#first.detach()
  }
  release(): void {
    this.#first.release()
  }
  pause(paused: PausedSenders): void {
    this.#first.pause(paused)
  }

  /** Adds a duplicate that arrived during handling. */
  join(copy: Inbound): void {
    copy.detach()
    const running = !this.#settled && this.lease?.started === true
    this.#copies = [...(this.#copies ?? []).filter(({ orphaned }) => !orphaned), copy]
    if (this.#copies.length <= MAX_FREE_COPIES) copy.release()
    if (running) void copy.lease?.start()
  }

  done(): void {
    if (this.#settled) return
    this.#settled = true
    this.lease?.stop()
    this.#recorder.record(this)
  }

  again(): void {
    this.#recognised = true
    this.done()
  }

  commit(changes: readonly Change[], retry?: CommitRetry): Promise<void> {
    this.#settled = true
    this.lease?.stop()
    return this.#recorder.commit(this, changes, retry)
  }

  refuse(error: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    if (this.#settled) return
    this.#settled = true
    this.#recorder.refused(this)
    this.reject(error, delay, thrown, advice)
  }

  /** Called by the recorder once the delivery is on disk. */
  acknowledge(): void {
    this.#answer(this.#first)
    if (this.#copies !== undefined) for (const copy of this.#copies) this.#answer(copy)
  }

  reject(error: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    this.#first.refuse(error, delay, thrown, advice)
    if (this.#copies !== undefined) for (const copy of this.#copies) copy.refuse(error, delay, thrown, advice)
  }

  #answer(copy: Inbound): void {
    if (this.#recognised) copy.again()
    else copy.done()
  }
}
