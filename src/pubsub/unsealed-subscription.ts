/** Subscription wrapper that verifies and decrypts protected publications. */

import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../protocols/errors.ts'
import type { Clock } from '../base/ports.ts'
import { acknowledgingLoop } from '../base/read-ahead.ts'
import { authorOf } from '../messaging/source.ts'
import { KeyLoss } from '../security/sealed/key-loss.ts'
import type { Author } from '../security/sealed/opener.ts'
import type { Unsealer } from '../security/sealed/unsealer.ts'
import type { LogOffset, LogProgress, SubscribeOptions, Subscription, SubscriptionStats } from './common/types.ts'
import type { QueueIterator } from './queue/queue-subscription.ts'
import { STORED } from './subscription/backlog.ts'
import type { HandlerLoop } from './subscription/handler-loop.ts'
import { KeyGaps } from './subscription/key-gaps.ts'
import type { OpenSubscription } from './subscription/open-subscription.ts'
import type { ReliableIterator } from './subscription/reliable-subscription.ts'
import type { PollingIterator } from './subscription/subscription.ts'

/** Observes one loop over a subscription, so that the handling of each message can be traced. */
export interface ReadObserver {
  started(message: Message): void
  ended(): void
}

export interface UnsealedSubscriptionComponents {
  readonly clock: Pick<Clock, 'monotonic'>
  readonly unsealing: Unsealer
  /** Checks the access rules again, now that the signing key is verified. */
  readonly mayDeliver: (message: Message, publisher: string) => boolean
  /** Whether a message needs no protection, whatever the policy says. */
  readonly isExempt?: ((message: Message) => boolean) | undefined
  /** Creates the tracing state of a loop. */
  readonly reading?: (() => ReadObserver) | undefined
}

type InnerIterator = AsyncIterator<Message> & Partial<ReliableIterator & QueueIterator & PollingIterator>

/**
 * Opens each message just before delivery, and skips those that are forged or not meant for the reader. Messages stay
 * sealed in all queues, so the filter runs here on the plaintext.
 *
 * If a publisher does not supply its keys, other publishers are delayed only for seconds. An at-most-once subscription
 * then drops the message, unless the publisher may still answer and no other is delayed.
 * An at-least-once subscription postpones all messages of that publisher until it answers.
 * Total order allows neither, so the loop fails with `ERR_PEER_UNREACHABLE` and the next loop retries.
 *
 * An at-least-once loop fails with `ERR_GAP` for messages whose keys are revoked or lost, or whose publisher is gone. A
 * forgery causes only an event.
 */
export class UnsealedSubscription implements Subscription {
  readonly #inner: OpenSubscription & Subscription
  readonly #components: UnsealedSubscriptionComponents
  readonly #filter: SubscribeOptions['filter']
  readonly #counts = { filtered: 0, filterErrors: 0, refused: 0, lost: 0 }
  readonly #gaps: KeyGaps
  #failure: MeshError | undefined

  constructor(inner: OpenSubscription, filter: SubscribeOptions['filter'], components: UnsealedSubscriptionComponents) {
    this.#inner = inner
    this.#components = components
    this.#filter = filter
    this.#gaps = new KeyGaps(components.clock)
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

  /** See `HandlerPolicy.id`. Undefined unless a handler reads the subscription. */
  get handlerId(): string | undefined {
    return this.#inner.policy?.id
  }

  /** Stores a handler's gap as a dead letter. Never rejects. */
  async keepGap(error: MeshError): Promise<void> {
    await this.#inner.policy?.keepGap(error)
  }

  offsets(): LogProgress[] {
    return this.#inner.offsets?.() ?? []
  }

  close(): Promise<void> {
    return this.#inner.close()
  }

  /** Whether a loop is working on a message that another process would have to repeat. */
  get busy(): boolean {
    return this.#inner.busy
  }

  /** Closes the subscription once it is not `busy`. */
  finish(): Promise<void> {
    return this.#inner.finish()
  }

  /** See `OpenSubscription.unhandled`. */
  get unhandled(): number {
    return this.#inner.unhandled
  }

  /** Like `finish`, but the `unhandled` messages run first. */
  finishBacklog(): Promise<void> {
    return this.#inner.finishBacklog()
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
    const { filtered, filterErrors, refused, lost } = this.#counts
    const stats = this.#inner.stats()
    const delivered = stats.delivered - filtered - filterErrors - refused - lost
    return {
      ...stats,
      delivered,
      dropped: stats.dropped + lost,
      filtered: stats.filtered + filtered,
      filterErrors: stats.filterErrors + filterErrors,
      malformed: stats.malformed + refused
    }
  }

  [Symbol.asyncIterator](): AsyncIterator<Message> {
    const loop = this.#loop(this.#inner[Symbol.asyncIterator](), this.#components.reading?.())
    return this.#inner.redelivers ? acknowledgingLoop(loop) : loop
  }

  /** A handler has its own span, so this loop is not traced. */
  handlerLoop(): HandlerLoop {
    const inner: InnerIterator = this.#inner[Symbol.asyncIterator]()
    return { ...this.#loop(inner, undefined), attempts: inner.attempts }
  }

  #loop(inner: InnerIterator, reading: ReadObserver | undefined): AsyncIterator<Message> {
    /** Counts the calls of `return`, which gives the current message back even while it is being opened. */
    let returns = 0
    const next = (): Promise<IteratorResult<Message>> => {
      reading?.ended()
      const value = inner.poll?.()
      return value === undefined ? inner.next().then(opened) : Promise.resolve(opened({ done: false, value }))
    }
    const deliver = (result: IteratorResult<Message>) => {
      this.#gaps.delivered(result.value)
      reading?.started(result.value)
      return result
    }
    const opened = (result: IteratorResult<Message>): IteratorResult<Message> | Promise<IteratorResult<Message>> => {
      if (result.done === true && this.#failure !== undefined) throw this.#failure
      if (result.done === true) return result
      if (!this.#components.unsealing.concerns(result.value)) return deliver(result)
      const before = returns
      return this.#open(result.value as WireMessage, inner).then((outcome) => {
        if (outcome === true) return deliver(result)
        if (returns !== before) return { done: true, value: undefined }
        inner.decline?.()
        const gap = outcome === false ? undefined : this.#gaps.lost(authorOf(result.value.source).peer, outcome)
        if (gap === undefined) return next()
        return inner.return!().then(() => Promise.reject(gap))
      })
    }
    const left = () => {
      returns++
      reading?.ended()
      return inner.return!()
    }
    return { next, return: left }
  }

  /** Resolves with whether to deliver the message, or with a loss that the loop must be told of. */
  async #open(message: WireMessage, inner: InnerIterator): Promise<boolean | KeyLoss> {
    const { unsealing, mayDeliver, isExempt } = this.#components
    if (isExempt?.(message)) return this.#wants(message)
    const { owner: reader, acknowledges } = this.#inner
    const author = authorOf(message.source)
    // A queue group's messages come from their publisher's backlog or from a dead letter.
    const options = { mayDeliver, backlogSince: inner.backlogSince?.() ?? STORED }
    let refusal = await unsealing.openWithinBudget(message, reader, author, acknowledges, options)
    if (refusal?.code === 'ERR_PEER_UNREACHABLE' && !acknowledges)
      refusal = await unsealing.openDuringOutage(message, reader, author, options, () => this.#holdsOnly(author.peer))
    if (refusal?.code === 'ERR_PEER_UNREACHABLE' && acknowledges) {
      const isGone = unsealing.isGone(author.peer)
      // A log entry is reported once its publisher is gone, but is kept for as long as the log would keep it.
      const mayWait = !isGone || (options.backlogSince === STORED && !unsealing.isPastRetention(message))
      const resume = mayWait ? inner.postpone?.() : undefined
      if (resume !== undefined) {
        void this.#await(message, author).then(resume)
        return isGone && new KeyLoss('unreachable', author)
      }
      if (!isGone) refusal = await unsealing.open(message, reader, author, options)
      const isOver = unsealing.isGone(author.peer) || unsealing.isPastRetention(message)
      if (refusal?.code === 'ERR_PEER_UNREACHABLE' && isOver) refusal = new KeyLoss('unreachable', author)
    }
    if (refusal === undefined) return this.#wants(message)
    if (refusal instanceof KeyLoss) {
      this.#counts.lost++
      return acknowledges && refusal
    }
    if (refusal.retryable && acknowledges) {
      // Leave the message unacknowledged.
      inner.release?.()
      await inner.return!()
      throw refusal
    }
    this.#counts.refused++
    return false
  }

  /** Whether waiting for the publisher delays no other publisher's messages. */
  #holdsOnly(peer: string): boolean {
    return (
      !this.#inner.signal.aborted && Iterator.from(this.#inner.buffered()).every(({ publisher }) => publisher === peer)
    )
  }

  /** Retries until the publisher grants or refuses the keys, or until the loop must decide again whether to wait. */
  async #await(message: WireMessage, author: Author): Promise<void> {
    const { unsealing } = this.#components
    const wasGone = unsealing.isGone(author.peer)
    const isOver = (): boolean => unsealing.isGone(author.peer) && (!wasGone || unsealing.isPastRetention(message))
    let refusal: MeshError | undefined
    do refusal = await unsealing.open(message, this.#inner.owner, author, { backlogSince: STORED })
    while (refusal?.code === 'ERR_PEER_UNREACHABLE' && !this.#inner.signal.aborted && !isOver())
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
