/** Subscription wrapper that verifies and decrypts protected publications. */

import type { Message } from '../../../protocols/envelope/message.ts'
import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { authorOf } from '../../agent/source.ts'
import type { QueueIterator } from '../../runtime/pubsub/queue-subscription.ts'
import type { LogPlace, SubscribeOptions, Subscription, SubscriptionStats } from '../../runtime/pubsub/types.ts'
import type { AssuredIterator, Postponement } from '../../runtime/pubsub/unopened.ts'
import type { Author } from '../../runtime/sealed/opener.ts'
import type { Reading } from '../tracing/reading.ts'
import type { Unsealing } from './unsealing.ts'

export interface OpenedSubscriptionParts {
  readonly unsealing: Unsealing
  /** Checks the access rules again, now that the signing key is verified. */
  readonly hears: (message: Message, publisher: string) => boolean
  /** Creates the tracing state of a loop, if tracing is enabled. */
  readonly reading?: (() => Reading) | undefined
}

/**
 * Opens each message just before delivery, and skips those that are forged or not meant for the reader. Messages stay
 * sealed in all queues, so the filter runs here on the plaintext.
 *
 * If a publisher does not supply its keys, other publishers are delayed only for seconds. An at-most-once subscription
 * then drops the message. An at-least-once subscription postpones all messages of that publisher until it answers.
 * Total order allows neither, so the loop fails with `ERR_PEER_UNREACHABLE` and the next loop retries.
 */
export class OpenedSubscription implements Subscription {
  readonly #inner: Subscription
  readonly #parts: OpenedSubscriptionParts
  readonly #reader: string
  readonly #filter: SubscribeOptions['filter']
  readonly #isAssured: boolean
  readonly #counts = { filtered: 0, filterErrors: 0, refused: 0 }
  #failure: MeshError | undefined

  constructor(
    inner: Subscription,
    reader: string,
    { filter, ...options }: SubscribeOptions,
    parts: OpenedSubscriptionParts
  ) {
    this.#inner = inner
    this.#parts = parts
    this.#reader = reader
    this.#filter = filter
    this.#isAssured = options.delivery === 'at-least-once' || options.durable === true || options.from !== undefined
  }

  get pattern(): string {
    return this.#inner.pattern
  }

  get ready(): Promise<void> {
    return this.#inner.ready
  }

  get position(): LogPlace | undefined {
    return this.#inner.position
  }

  close(): Promise<void> {
    return this.#inner.close()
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
      ...{ ...stats, delivered, filtered: stats.filtered + filtered },
      ...{ filterErrors: stats.filterErrors + filterErrors, malformed: stats.malformed + refused }
    }
  }

  [Symbol.asyncIterator](): AsyncIterator<Message> {
    const inner: AsyncIterator<Message> & Partial<QueueIterator> = this.#inner[Symbol.asyncIterator]()
    const reading = this.#parts.reading?.()
    const next = (): Promise<IteratorResult<Message>> => {
      reading?.ended()
      return inner.next().then(opened)
    }
    const handed = (result: IteratorResult<Message>) => {
      reading?.has(result.value)
      return result
    }
    const opened = (result: IteratorResult<Message>) => {
      if (result.done === true && this.#failure !== undefined) throw this.#failure
      if (result.done === true) return result
      if (!this.#parts.unsealing.concerns(result.value)) return handed(result)
      return this.#open(result.value as WireMessage, inner).then((isFor) => {
        if (isFor) return handed(result)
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

  async #open(message: WireMessage, inner: AsyncIterator<Message> & Partial<AssuredIterator>): Promise<boolean> {
    const author = authorOf(message.source)
    const { unsealing } = this.#parts
    let refusal = await unsealing.openSoon(message, this.#reader, author, this.#isAssured)
    if (refusal?.code === 'ERR_PEER_UNREACHABLE' && this.#isAssured) {
      const postponement = inner.postpone?.()
      if (postponement !== undefined) {
        void this.#await(message, author, postponement)
        return false
      }
      refusal = await unsealing.open(message, this.#reader, author)
    }
    if (refusal === undefined && this.#parts.hears(message, author.peer)) return this.#wants(message)
    if (refusal?.retryable && this.#isAssured) {
      // Leave the message unacknowledged.
      await inner.return!()
      throw refusal
    }
    this.#counts.refused++
    return false
  }

  /** Retries until the publisher grants or refuses the keys. */
  async #await(message: WireMessage, author: Author, postponement: Postponement): Promise<void> {
    const { unsealing } = this.#parts
    let refusal: MeshError | undefined
    do refusal = await unsealing.open(message, this.#reader, author)
    while (refusal?.code === 'ERR_PEER_UNREACHABLE' && !postponement.over)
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
