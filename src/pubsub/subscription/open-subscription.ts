/** What the subscriptions of all ways have in common. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { QueueLimits } from '../../base/core/flow/watermarks.ts'
import { PendingReads } from '../../base/pending-reads.ts'
import { type GapReason, missingFor } from '../common/gaps.ts'
import { redeliversOnExit } from '../common/options.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { LogOffset, SubscribeOptions, Subscription, SubscriptionStats } from '../common/types.ts'
import type { Settling } from './feed.ts'
import type { HandlerPolicy } from './handler-loop.ts'
import { MessageFilter, type MessageFilterComponents } from './message-filter.ts'

export interface SubscribeRequest {
  readonly pattern: string
  readonly options: SubscribeOptions
  readonly limits: QueueLimits
  readonly owner: string
  /** Must be called when the subscription closes. */
  closed(subscription: OpenSubscription): void
  /** Stops reading consensus groups for a closed subscription. Resolves once its cursors are stored. */
  left(subscription: OpenSubscription): Promise<void>
  /** Deletes the subscription's stored cursors in consensus groups. */
  forgotten(subscription: OpenSubscription): Promise<void>
}

/** Builds a gap's error when a loop is due to get it. Returns undefined if the gap has closed meanwhile. */
export type GapNotice = () => MeshError | undefined

/** A peer chooses the publisher that a queue group's notice names. Beyond this many, a loop will fail anyway. */
const MAX_PENDING_GAPS = 1_024

/** Base class with the life cycle, filter and gaps of a subscription. Subclasses queue its messages and serve its loops. */
export abstract class OpenSubscription<Loop extends object = object> implements Subscription {
  readonly pattern: string
  readonly owner: string
  /** Whether it has a filter. */
  readonly selective: boolean
  /** The queue's capacity. */
  readonly capacity: QueueLimits['maxQueue']
  ready: Promise<void> = Promise.resolve()
  position: LogOffset | undefined
  /** Called when the subscription is no longer `full`. */
  onCapacity: (() => void) | undefined
  /** Set before the first loop if a handler reads the subscription. */
  policy: HandlerPolicy | undefined
  protected readonly request: SubscribeRequest
  protected readonly filter: MessageFilter
  protected readonly counts = { received: 0, delivered: 0, dropped: 0, redelivered: 0 }
  protected readonly waiting = new PendingReads<Message, Loop>()
  protected isClosed = false
  /** Set by `finish`. Settles when the subscription has closed. */
  protected finishing: PromiseWithResolvers<void> | undefined
  readonly #aborter = new AbortController()
  /** The number of missing messages by reason and publisher, until a loop is given the error. 0 if unknown. */
  readonly #pendingGaps = new Map<string, number>()
  #ended: Promise<void> = Promise.resolve()
  /** Why the subscription closed, until a loop has thrown it. */
  #failure: MeshError | undefined

  constructor(request: SubscribeRequest, components: MessageFilterComponents) {
    const { owner, pattern, options, limits } = (this.request = request)
    this.pattern = pattern
    this.owner = owner
    this.selective = options.filter !== undefined
    this.capacity = limits.maxQueue
    this.filter = new MessageFilter(options.filter, { owner, pattern }, components)
  }

  /** If true, the readers of consensus groups pause while it is `full`. Otherwise it handles overflow itself. */
  abstract get paced(): boolean
  abstract get full(): boolean
  /** Whether it acknowledges its messages. A gap then fails a loop. */
  abstract get acknowledges(): boolean
  /** Whether a loop is working on a message that a graceful stop should wait for. */
  abstract get busy(): boolean
  /** Takes a message from a consensus group's log. Returns true if it will report the message to `feed` once settled. */
  abstract offerOrdered(publisher: string, topic: string, bytes: Uint8Array, offset: LogOffset, feed: Settling): boolean
  /** If it `acknowledges`, fails one loop after the queued messages, and then settles `offset` with `feed`. */
  abstract gapOrdered(gap: GapNotice, offset?: LogOffset, feed?: Settling): void
  /** The unread messages in memory. */
  abstract buffered(): Iterable<QueuedPublication>
  abstract [Symbol.asyncIterator](): AsyncIterator<Message>
  protected abstract queued(): Pick<SubscriptionStats, 'queued' | 'queuedBytes'>
  /** Gives up the queue and the position after the close. Resolves once the position is stored. */
  protected abstract release(): Promise<void>

  /** Aborted when the subscription is closed. */
  get signal(): AbortSignal {
    return this.#aborter.signal
  }

  /** Whether a loop that ends leaves its current message for the next loop. */
  get redelivers(): boolean {
    return redeliversOnExit(this.request.options)
  }

  /** The number of log entries that are known to exist and have not been fetched. */
  unfetched(): number {
    return 0
  }

  /** See `gapOrdered`. `messages` is 0 if unknown. `confirm` is called when the notice is due, and may cancel it. */
  gap(publisher: string, reason: GapReason, messages = 0, confirm?: () => boolean): void {
    const notice = this.acknowledges ? this.noteGap(publisher, reason, messages) : undefined
    if (notice === undefined) return
    this.gapOrdered(() => {
      const error = notice()
      return confirm?.() === false ? undefined : error
    })
  }

  /** Returns undefined if the gap was added to a pending one, so that a run of losses fails one loop. */
  protected noteGap(publisher: string, reason: GapReason, messages: number): GapNotice | undefined {
    const pending = this.#pendingGaps
    const key = `${reason} ${publisher}`
    const before = pending.get(key)
    if (before === undefined && pending.size >= MAX_PENDING_GAPS) return undefined
    pending.set(key, (before ?? 0) + messages)
    if (before !== undefined) return undefined
    return () => {
      const total = pending.get(key) ?? 0
      pending.delete(key)
      return missingFor(publisher, reason, total)
    }
  }

  /** What `next()` returns after the close. */
  protected afterClose(): Promise<IteratorResult<Message>> {
    const failure = this.#failure
    this.#failure = undefined
    return failure === undefined ? Promise.resolve({ done: true, value: undefined }) : Promise.reject(failure)
  }

  /** Starts no further message. The subclass closes the subscription once it is not `busy`. */
  finish(): Promise<void> {
    if (!this.busy) return this.close()
    this.waiting.end()
    return (this.finishing ??= Promise.withResolvers()).promise
  }

  /** The number of at-least-once messages that its handler or loop has yet to finish, and that nothing would deliver again. */
  get unhandled(): number {
    return 0
  }

  /** Like `finish`, but the `unhandled` messages run first. */
  finishBacklog(): Promise<void> {
    return this.finish()
  }

  /** Makes the next `next()` after the close throw. */
  protected failNext(error: MeshError): void {
    this.#failure ??= error
  }

  /** Closes the subscription. The waiting loops or else the next one throw the error, so a retry loop cannot spin. */
  fail(error: MeshError): void {
    if (this.isClosed) return
    if (this.waiting.length === 0) this.#failure = error
    this.waiting.fail(error)
    this.close(error).catch(() => {})
  }

  close(reason?: MeshError): Promise<void> {
    if (this.isClosed) return this.#ended
    this.isClosed = true
    this.#aborter.abort(reason ?? new MeshError('ERR_ABORTED', `The subscription to "${this.pattern}" was closed.`))
    this.waiting.end()
    this.#ended = this.release()
    this.finishing?.resolve(this.#ended)
    return this.#ended
  }

  async unsubscribe(): Promise<void> {
    await this.close()
    await this.request.forgotten(this)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  stats(): SubscriptionStats {
    return { ...this.counts, ...this.filter.counts, ...this.queued() }
  }
}
