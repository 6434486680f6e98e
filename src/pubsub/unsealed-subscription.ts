/** Subscription wrapper that verifies and decrypts protected publications. */

import type { Message } from '../../protocols/envelope/message.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import type { MeshError } from '../../protocols/errors.ts'
import { authorOf } from '../messaging/source.ts'
import type { Author } from '../security/sealed/opener.ts'
import type { Unsealer } from '../security/sealed/unsealer.ts'
import type { LogOffset, LogProgress, SubscribeOptions, Subscription, SubscriptionStats } from './common/types.ts'
import { type QueueIterator, QueueSubscription } from './queue/queue-subscription.ts'
import type { Postponement, ReliableIterator } from './subscription/pending-key-queue.ts'

/** Observes one loop over a subscription, so that the handling of each message can be traced. */
export interface ReadObserver {
  started(message: Message): void
  ended(): void
}

export interface UnsealedSubscriptionComponents {
  readonly unsealing: Unsealer
  /** Checks the access rules again, now that the signing key is verified. */
  readonly mayDeliver: (message: Message, publisher: string) => boolean
  /** Whether a message needs no protection, whatever the policy says. */
  readonly isExempt?: ((message: Message) => boolean) | undefined
  /** Creates the tracing state of a loop. */
  readonly reading?: (() => ReadObserver) | undefined
}

/**
 * Opens each message just before delivery, and skips those that are forged or not meant for the reader. Messages stay
 * sealed in all queues, so the filter runs here on the plaintext.
 *
 * If a publisher does not supply its keys, other publishers are delayed only for seconds. An at-most-once subscription
 * then drops the message. An at-least-once subscription postpones all messages of that publisher until it answers.
 * Total order allows neither, so the loop fails with `ERR_PEER_UNREACHABLE` and the next loop retries.
 */
export class UnsealedSubscription implements Subscription {
  readonly #inner: Subscription
  readonly #components: UnsealedSubscriptionComponents
  readonly #reader: string
  readonly #filter: SubscribeOptions['filter']
  readonly #isReliable: boolean
  readonly #counts = { filtered: 0, filterErrors: 0, refused: 0 }
  #failure: MeshError | undefined

  constructor(
    inner: Subscription,
    reader: string,
    { filter, ...options }: SubscribeOptions,
    components: UnsealedSubscriptionComponents
  ) {
    this.#inner = inner
    this.#components = components
    this.#reader = reader
    this.#filter = filter
    this.#isReliable = options.delivery === 'at-least-once' || options.durable === true || options.from !== undefined
  }

  get pattern(): string {
    return this.#inner.pattern
  }

  get ready(): Promise<void> {
    return this.#inner.ready
  }

  get position(): LogOffset | undefined {
    return this.#inner.position
  }

  offsets(): LogProgress[] {
    return this.#inner.offsets?.() ?? []
  }

  close(): Promise<void> {
    return this.#inner.close()
  }

  /** Whether a member of a queue group is working on a message. */
  get busy(): boolean {
    return this.#inner instanceof QueueSubscription && this.#inner.busy
  }

  /** Closes the subscription. A member of a queue group first finishes its current messages. */
  finish(): Promise<void> {
    return this.#inner instanceof QueueSubscription ? this.#inner.finish() : this.#inner.close()
  }

  /** Fails all loops and closes the subscription, after its reader has lost access. */
  fail(error: MeshError): void {
    this.#failure = error
    this.#inner.close().catch(() => {})
  }

  unsubscribe(): Promise<void> {
    return this.#inner.unsubscribe()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#inner.close()
  }

  stats(): SubscriptionStats {
    const { filtered, filterErrors, refused } = this.#counts
    const stats = this.#inner.stats()
    const delivered = stats.delivered - filtered - filterErrors - refused
    return {
      ...stats,
      delivered,
      filtered: stats.filtered + filtered,
      filterErrors: stats.filterErrors + filterErrors,
      malformed: stats.malformed + refused
    }
  }

  [Symbol.asyncIterator](): AsyncIterator<Message> {
    const inner: AsyncIterator<Message> & Partial<QueueIterator> = this.#inner[Symbol.asyncIterator]()
    const reading = this.#components.reading?.()
    const next = (): Promise<IteratorResult<Message>> => {
      reading?.ended()
      return inner.next().then(opened)
    }
    const deliver = (result: IteratorResult<Message>) => {
      reading?.started(result.value)
      return result
    }
    const opened = (result: IteratorResult<Message>) => {
      if (result.done === true && this.#failure !== undefined) throw this.#failure
      if (result.done === true) return result
      if (!this.#components.unsealing.concerns(result.value)) return deliver(result)
      return this.#open(result.value as WireMessage, inner).then((isFor) => {
        if (isFor) return deliver(result)
        inner.decline?.()
        return next()
      })
    }
    const left = () => {
      reading?.ended()
      return inner.return!()
    }
    return { next, return: left }
  }

  async #open(
    message: WireMessage,
    inner: AsyncIterator<Message> & Partial<ReliableIterator & QueueIterator>
  ): Promise<boolean> {
    if (this.#components.isExempt?.(message)) return this.#wants(message)
    const author = authorOf(message.source)
    const { unsealing } = this.#components
    let refusal = await unsealing.openWithinBudget(message, this.#reader, author, this.#isReliable)
    if (refusal?.code === 'ERR_PEER_UNREACHABLE' && this.#isReliable) {
      const postponement = inner.postpone?.()
      if (postponement !== undefined) {
        void this.#await(message, author, postponement)
        return false
      }
      refusal = await unsealing.open(message, this.#reader, author)
    }
    if (refusal === undefined && this.#components.mayDeliver(message, author.peer)) return this.#wants(message)
    if (refusal?.retryable && this.#isReliable) {
      // Leave the message unacknowledged.
      inner.release?.()
      await inner.return!()
      throw refusal
    }
    this.#counts.refused++
    return false
  }

  /** Retries until the publisher grants or refuses the keys. */
  async #await(message: WireMessage, author: Author, postponement: Postponement): Promise<void> {
    const { unsealing } = this.#components
    let refusal: MeshError | undefined
    do refusal = await unsealing.open(message, this.#reader, author)
    while (refusal?.code === 'ERR_PEER_UNREACHABLE' && !postponement.closed)
    postponement.end()
  }

  #wants(message: Message): boolean {
    try {
      if (this.#filter === undefined || this.#filter(message)) return true
      this.#counts.filtered++
    } catch {
      this.#counts.filterErrors++
    }
    return false
  }
}
