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
  /** Whether its publisher may say it, now that is known by which key it was signed. */
  readonly hears: (message: Message, publisher: string) => boolean
  /** Of each loop, where somebody traces. */
  readonly reading?: (() => Reading) | undefined
}

/**
 * A subscription whose messages are opened on their way to its reader: what is not for it, or not what was said, it does not get. Below
 * it all are bytes, wherever they wait; so a filter sees what is hidden once it is open.
 *
 * What cannot be opened, since its publisher does not answer, holds up what others say for seconds only. Then it is dropped; where it is
 * acknowledged it waits, with all else of that publisher, until that answers. In total order everybody's has to wait: there it ends the
 * loop with `ERR_PEER_UNREACHABLE`, and comes again in the next.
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

  /** Its reader may not have it any longer: its loops fail, and it is closed. */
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
      // It keeps its place.
      await inner.return!()
      throw refusal
    }
    this.#counts.refused++
    return false
  }

  /** Until its publisher has said something about its keys, whatever that is. */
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
