/** An at-least-once subscription, fed by publishers' streams or by logs. */

import type { Message } from '../../../protocols/envelope/message.ts'
import { describeThrown, MeshError } from '../../../protocols/errors.ts'
import { BoundedSet } from '../../base/core/bounded-map.ts'
import type { QueueLimits } from '../../base/core/watermarks.ts'
import { PendingReads } from '../../base/pending-reads.ts'
import { plural } from '../../base/plural.ts'
import type { Timer } from '../../base/ports.ts'
import { type GapReason, missing, missingFor } from '../common/gaps.ts'
import { isOrdered } from '../common/options.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import type { LogOffset, LogProgress, SubscribeOptions, Subscription, SubscriptionStats } from '../common/types.ts'
import { REPORT_FAILING_MS, type Settled } from '../core/queue-types.ts'
import { STORED } from './backlog.ts'
import type { Backpressure, PressureSource } from './backpressure.ts'
import { type Lease, LeaseQueue } from './core/lease-queue.ts'
import { RetrySchedule } from './core/retry-schedule.ts'
import { type Shed, SheddingPolicy } from './core/shedding.ts'
import type { Feed } from './feed.ts'
import { GapNotices } from './gap-notices.ts'
import type { Failure, HandlerPolicy } from './handler-loop.ts'
import { MessageFilter, type MessageFilterComponents } from './message-filter.ts'
import type { OrderedSubscription, Settling } from './ordered-subscription.ts'
import { PendingKeyQueue, type Postponement, type ReliableIterator } from './pending-key-queue.ts'

export interface ReliableSubscriptionComponents extends MessageFilterComponents {
  readonly admission: Pick<TopicAuthorizer, 'mayDeliver'>
  /** Backpressure that lasts as long as the subscription makes progress. */
  pressure: Backpressure
  closed(subscription: ReliableSubscription): void
  /** `left` stops the total-order readers, and `forgotten` deletes their stored cursors. */
  left?: ((subscription: ReliableSubscription) => Promise<void>) | undefined
  forgotten?: ((subscription: ReliableSubscription) => Promise<void>) | undefined
  /** Set if another process takes over the position. It is given the last cursor writes to wait for. */
  release?: ((saved: Promise<void>) => Promise<void>) | undefined
}

/** A subscription's handle on its reader of replicated publications. */
export interface ReplicatedFeed extends Settling {
  offset(): LogProgress | undefined
  /** Called when the subscription is no longer full. */
  relieved(): void
}

interface Gap {
  /** Returns undefined if the gap has closed meanwhile. */
  gap: () => MeshError | undefined
  /** The size of the fetched message that the notice stands for. */
  size?: number
}

const MAX_PUBLISHERS = 4_096

/** An encoded message, decoded afresh for each attempt, or a gap notice. `offset` is set if it came from a log. */
type Item = (QueuedPublication | Gap) & {
  offset: LogOffset | undefined
  /** See `BacklogIterator`. */
  backlogSince?: number
  /** Notified when the item is settled. */
  feed?: Settling | undefined
  /** Set if it replays a dead letter. */
  settled?: Settled
}

/** The item that an iterator returned last. */
interface Loop {
  held: Lease<Item> | undefined
}

/**
 * A message stays in the in-memory queue until the loop that received it asks for the next. Log-based subscriptions
 * then report it to their `feed`.
 *
 * Invariant: loops wait only while the queue has nothing to deliver.
 */
export class ReliableSubscription implements Subscription, PressureSource, OrderedSubscription {
  readonly pattern: string
  readonly owner: string
  readonly selective: boolean
  /** Wall-clock time in ms. */
  readonly created: number
  /** The queue's capacity. */
  readonly capacity: QueueLimits['maxQueue']
  readonly #messageFilter: MessageFilter
  readonly #queue: LeaseQueue<Item>
  readonly #unopened: PendingKeyQueue<Item>
  readonly #components: ReliableSubscriptionComponents
  readonly #aborter = new AbortController()
  readonly #stats = { received: 0, delivered: 0, dropped: 0, redelivered: 0 }
  readonly #waiting = new PendingReads<Message, Loop>()
  readonly #shedding = new SheddingPolicy()
  /** The number of loops that are working on a message. */
  #working = 0
  /** Set by `finish`. Settles when the subscription has closed. */
  #finishing: PromiseWithResolvers<void> | undefined
  readonly #gaps = new GapNotices()
  readonly #publishers = new BoundedSet<string>(MAX_PUBLISHERS)
  /** Both are set if a handler reads the subscription. */
  #policy: HandlerPolicy | undefined
  #retries: RetrySchedule<Item> | undefined
  #retryTimer: Timer | undefined
  #isFailing = false
  #latestPublisher = ''
  #queuedGaps = 0
  #closed = false
  #ended: Promise<void> | undefined
  #forgotten: Promise<void> | undefined
  /** Why the subscription closed, until a loop has thrown it. */
  #failure: MeshError | undefined
  ready: Promise<void> = Promise.resolve()
  /** The announcement number of the pattern, or 0 before it is announced. */
  interest = 0
  /** Set if the subscription reads publishers' logs. */
  feed: Feed | undefined
  replicated: ReplicatedFeed | undefined
  readonly paced = true
  readonly throwsOnGap = true
  onCapacity: (() => void) | undefined
  position: LogOffset | undefined

  constructor(
    pattern: string,
    options: SubscribeOptions,
    limits: QueueLimits,
    owner: string,
    components: ReliableSubscriptionComponents
  ) {
    this.pattern = pattern
    this.owner = owner
    this.selective = options.filter !== undefined
    this.created = Math.floor(components.clock.now())
    this.capacity = limits.maxQueue
    this.#components = components
    this.#messageFilter = new MessageFilter(options.filter, { owner, pattern }, components)
    this.#queue = new LeaseQueue(limits)
    this.#unopened = new PendingKeyQueue(this, this.#queue, {
      emit: components.emit,
      relieved: () => this.#relieve(),
      back: () => this.#serve(),
      lost: (lease, publisher, shed) => {
        this.#drop(publisher, shed)
        this.#settle(lease)
      }
    })
  }

  get appliesBackpressure(): boolean {
    return this.#queue.pressed && !this.#shedding.active
  }

  /** Aborted when the subscription is closed. */
  get signal(): AbortSignal {
    return this.#aborter.signal
  }

  /**
   * Queues a message, or returns false. `bytes` are shared and immutable. A message with an `offset` was fetched on
   * credit, so it causes no backpressure.
   */
  offer(
    publisher: string,
    topic: string,
    bytes: Uint8Array,
    offset?: LogOffset,
    feed: Settling | undefined = this.feed
  ): boolean {
    if (this.#closed) return false
    this.#stats.received++
    const publication = { publisher, topic, bytes }
    if (publisher !== this.#latestPublisher) this.#publishers.add((this.#latestPublisher = publisher))
    if (this.#messageFilter.refuses(publication)) return this.#unreadable(publication, offset, feed)
    return this.#receive(publication, offset, feed)
  }

  /** Whether the publisher is known to publish on the pattern. */
  hasReceivedFrom(publisher: string): boolean {
    return this.#publishers.has(publisher)
  }

  /** Queues a gap notice in place of an unreadable message. Returns whether the notice will settle its offset. */
  #unreadable(
    { publisher, bytes }: QueuedPublication,
    offset: LogOffset | undefined,
    feed: Settling | undefined
  ): boolean {
    const reason = this.#messageFilter.takeFailure()
    const gap = reason && this.#gaps.note(publisher, reason, 1)
    if (gap === undefined) return false
    this.#pushGap({ gap, size: bytes.length, offset, feed })
    this.#serve()
    return offset !== undefined
  }

  /**
   * Fails a loop with `ERR_GAP` after the queued messages. `messages` is 0 if their number is unknown. `confirm` is
   * called when the notice is due, and cancels it by returning false.
   */
  gap(publisher: string, reason: GapReason, messages = 0, confirm?: () => boolean): void {
    const build = this.#closed ? undefined : this.#gaps.note(publisher, reason, messages)
    if (build === undefined) return
    const gap = (): MeshError | undefined => {
      const error = build()
      return confirm?.() === false ? undefined : error
    }
    this.#pushGap({ gap, offset: undefined })
    this.#serve()
  }

  #receive(publication: QueuedPublication, offset: LogOffset | undefined, feed: Settling | undefined): boolean {
    const { publisher, topic, bytes } = publication
    if (this.#messageFilter.admit(publication) === false) return this.#unreadable(publication, offset, feed)
    if (offset === undefined && this.#shedding.active) {
      this.#drop(publisher, this.#shedding.drop(publisher))
      return false
    }
    const backlogSince = offset === undefined ? this.#components.pressure.retainedSince() : STORED
    this.#queue.push({ publisher, topic, bytes, offset, backlogSince, feed }, bytes.length)
    this.#serve()
    if (offset === undefined && this.#queue.pressed) this.#components.pressure.press(publisher, this)
    return true
  }

  /** Like `offer`, with the access check that log entries need. */
  offerLogged(publisher: string, topic: string, bytes: Uint8Array, offset: LogOffset, feed?: Settling): boolean {
    return (
      this.#components.admission.mayDeliver(publisher, topic, bytes) &&
      this.offer(publisher, topic, bytes, offset, feed)
    )
  }

  offsets(): LogProgress[] {
    const replicated = this.replicated?.offset()
    return this.feed === undefined ? [] : [...this.feed.offsets(), ...(replicated === undefined ? [] : [replicated])]
  }

  /** The number of log entries that are known to exist and have not been fetched. */
  unfetched(): number {
    return (this.feed?.unfetched() ?? 0) + (this.replicated?.offset()?.unfetched ?? 0)
  }

  /** What the queue can still take. */
  get room(): QueueLimits['maxQueue'] {
    const { messages, bytes } = this.capacity
    return { messages: Math.max(1, messages - this.#queue.length), bytes: Math.max(1, bytes - this.#queue.bytes) }
  }

  /** Whether a loop is working on a message that a graceful stop should wait for. */
  get busy(): boolean {
    return this.#working > 0 && !this.#closed && (this.#components.release ?? this.#retries) !== undefined
  }

  /** Starts no further message, and closes once the loops have finished their current ones. */
  finish(): Promise<void> {
    if (!this.busy) return this.close()
    this.#waiting.end()
    return (this.#finishing ??= Promise.withResolvers()).promise
  }

  /** The unread messages in memory. */
  *buffered(): Iterable<QueuedPublication> {
    for (const item of this.#queue.unleased()) if (!('gap' in item)) yield item
  }

  get full(): boolean {
    return this.#queue.pressed
  }

  /** Queues a message from a consensus group's log. */
  offerOrdered(publisher: string, topic: string, bytes: Uint8Array, offset: LogOffset, feed: Settling): boolean {
    if (this.#closed) return false
    this.#stats.received++
    return this.#receive({ publisher, topic, bytes }, offset, feed)
  }

  gapOrdered(gap: () => MeshError, offset?: LogOffset, feed?: Settling): void {
    if (this.#closed) return
    this.#pushGap({ gap, offset, feed })
    this.#serve()
  }

  /** Queues a gap notice for unavailable entries up to `offset`. Some may not have matched the pattern. */
  missed(offset: LogOffset, messages: number, feed: Settling | undefined = this.feed): void {
    const { publisher, sequence } = offset
    this.gapOrdered(
      () => missing(publisher, `${messages} log entries before sequence number ${sequence + 1}`, { messages }),
      offset,
      feed
    )
  }

  #pushGap(item: Item): void {
    this.#queuedGaps++
    this.#queue.push(item, 0)
  }

  overrun(): boolean {
    return this.#shedding.overrun()
  }

  /** The first message shed from a publisher queues a gap notice. Later ones only increase its count. */
  #drop(publisher: string, shed: Shed | undefined): void {
    this.#stats.dropped++
    if (shed === undefined) return
    const gap = () => missing(publisher, `${shed.messages} did not fit in the queue`, { messages: shed.messages })
    this.#pushGap({ gap, offset: undefined })
  }

  #serve(): void {
    for (let loop = this.#waiting.first; loop !== undefined; loop = this.#waiting.first) {
      const next = this.#next(loop)
      if (next === undefined) return
      this.#waiting.answer(next)
    }
  }

  /** Acknowledges the loop's previous message and returns its next message or gap error. */
  #next(loop: Loop): Message | MeshError | undefined {
    this.#acknowledge(loop)
    for (let lease = this.#lease(); lease !== undefined; lease = this.#lease()) {
      const { item, attempts } = lease
      if (this.#unopened.takes(lease)) continue
      const next = 'gap' in item ? item.gap() : this.#read(item)
      if (next === undefined || next instanceof MeshError) this.#settle(lease)
      else {
        loop.held = lease
        this.#working++
        if (item.feed === this.feed || (item.feed === this.replicated && this.feed !== undefined))
          this.position = item.offset ?? this.position
        if (attempts > 1) this.#stats.redelivered++
        else this.#stats.delivered++
      }
      if (next !== undefined) return next
    }
    return undefined
  }

  #lease(): Lease<Item> | undefined {
    if (this.#retries === undefined) return this.#queue.lease()
    const { clock } = this.#components
    const now = clock.monotonic()
    const lease = this.#retries.lease(now)
    if (lease !== undefined) return lease
    const due = this.#retries.due(now)
    this.#retryTimer?.cancel()
    if (Number.isFinite(due)) this.#retryTimer = clock.after(Math.max(1, due - now), () => this.#serve())
    return undefined
  }

  handleWith(policy: HandlerPolicy): void {
    this.#policy = policy
    this.#retries = new RetrySchedule(this.#queue, (item) => this.#keyOf(item), policy.maxRetries)
  }

  /** In total order, a topic without a key is one sequence. */
  #keyOf(item: Item): string | undefined {
    try {
      const message = 'gap' in item ? undefined : this.#components.codec.header(item.bytes, item.publisher)
      return message?.routing?.key ?? (message && isOrdered(message) ? message.routing?.topic : undefined)
    } catch {
      // It is counted as malformed when it is read.
      return undefined
    }
  }

  replay(publisher: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    this.#stats.received++
    this.#queue.push({ publisher, topic, bytes, offset: undefined, feed: this.feed, settled }, bytes.length)
    this.#serve()
  }

  /** Ends a handler's attempt. A message that is given up stays unacknowledged until its dead letter is stored. */
  async #end(loop: Loop, failure: Failure | undefined): Promise<void> {
    const lease = loop.held
    if (lease === undefined || this.#closed) return
    const { bytes, offset, feed, settled } = lease.item as Item & QueuedPublication
    const now = this.#components.clock.monotonic()
    if (this.#retries!.ended(lease, failure?.outcome ?? 'done', failure?.delay, now)) this.#release(loop)
    else {
      if (failure !== undefined) {
        const cursor = offset && feed === this.replicated ? { after: offset.sequence, run: offset.epoch } : undefined
        if (!(await this.#policy!.giveUp({ bytes, cursor }, this.#finalError(failure), lease.attempts))) return
      }
      settled?.(failure && 'dead-lettered')
      this.#acknowledge(loop)
    }
    if (this.#closed) return
    this.#reportFailing(now)
    this.#serve()
  }

  #finalError({ outcome, error }: Failure): MeshError {
    if (outcome !== 'failed') return error as MeshError
    const problem = `The handler of "${this.pattern}" failed ${plural(this.#policy!.maxRetries + 1, 'time')}`
    return new MeshError(
      'ERR_MAX_RETRIES',
      `${problem} (limits.maxRetries). The last error was: ${describeThrown(error)}`
    )
  }

  #reportFailing(now: number): void {
    const isFailing = this.#retries!.failingFor(now) >= REPORT_FAILING_MS
    if (isFailing === this.#isFailing) return
    this.#isFailing = isFailing
    const { owner, pattern } = this
    this.#components.emit({ kind: 'subscription-failing', owner, pattern, released: !isFailing })
  }

  /** A publisher sends copies of replicated publications for the sake of older nodes. */
  #read(item: Item & QueuedPublication): Message | MeshError | undefined {
    const message = this.#messageFilter.read(item)
    const failure = message === undefined ? this.#messageFilter.takeFailure() : undefined
    if (failure !== undefined) return missingFor(item.publisher, failure, 1)
    if (message?.guarantee?.replicated !== true || item.feed === this.replicated || item.settled) return message
    this.#stats.received--
    return undefined
  }

  #acknowledge(loop: Loop): void {
    const held = this.#release(loop)
    if (held !== undefined) this.#settle(held)
  }

  /** Takes the loop's lease. Returns undefined after close. */
  #release(loop: Loop): Lease<Item> | undefined {
    const { held } = loop
    if (held !== undefined) this.#working--
    loop.held = undefined
    return this.#closed ? undefined : held
  }

  #settle(lease: Lease<Item>): void {
    this.#queue.acknowledge(lease)
    this.#retries?.finished(lease)
    const { item } = lease
    item.settled?.('dropped')
    if ('gap' in item) this.#queuedGaps--
    if (item.offset !== undefined) item.feed?.settled(item.offset, 'gap' in item ? item.size : item.bytes.length)
    this.#shedding.settled()
    this.#relieve()
  }

  #relieve(): void {
    if (this.#queue.pressed) return
    this.#shedding.end()
    this.#components.pressure.release(this)
    this.onCapacity?.()
    this.replicated?.relieved()
  }

  [Symbol.asyncIterator](): ReliableIterator {
    const loop: Loop = { held: undefined }
    return {
      next: () => this.#ask(loop),
      return: () => this.#leave(loop),
      postpone: () => this.#postpone(loop),
      decline: () => this.#acknowledge(loop),
      backlogSince: () => loop.held?.item.backlogSince ?? STORED,
      attempts: this.#retries && {
        current: () => loop.held?.attempts ?? 1,
        end: (failure) => this.#end(loop, failure)
      }
    }
  }

  #postpone(loop: Loop): Postponement | undefined {
    const postponement = loop.held && this.#unopened.postpone(loop.held)
    if (postponement !== undefined) this.#release(loop)
    return postponement
  }

  #ask(loop: Loop): Promise<IteratorResult<Message>> {
    if (this.#closed) {
      const failure = this.#failure
      this.#failure = undefined
      return failure === undefined ? Promise.resolve({ done: true, value: undefined }) : Promise.reject(failure)
    }
    if (this.#finishing !== undefined) {
      this.#acknowledge(loop)
      return this.#leave(loop)
    }
    const next = this.#next(loop)
    if (next instanceof MeshError) return Promise.reject(next)
    if (next !== undefined) return Promise.resolve({ done: false, value: next })
    return this.#waiting.wait(loop)
  }

  #leave(loop: Loop): Promise<IteratorResult<Message>> {
    const held = this.#release(loop)
    this.#waiting.leave(loop)
    if (held !== undefined) {
      this.#queue.giveBack(held)
      this.#serve()
    }
    if (this.#finishing !== undefined && !this.busy) this.close().catch(() => {})
    return Promise.resolve({ done: true, value: undefined })
  }

  close(): Promise<void> {
    return (this.#ended ??= this.#close(
      new MeshError('ERR_ABORTED', `The subscription to "${this.pattern}" was closed.`)
    ))
  }

  /** Closes the subscription. The waiting loops or else the next one throw the error, so a retry loop cannot spin. */
  fail(error: MeshError): void {
    if (this.#closed) return
    if (this.#waiting.length === 0) this.#failure = error
    this.#waiting.fail(error)
    this.#ended ??= this.#close(error)
    this.#ended.catch(() => {})
  }

  async #close(reason: MeshError): Promise<void> {
    this.#closed = true
    const { queued: count } = this.stats()
    if (this.#retries !== undefined && this.feed === undefined && count > 0) {
      const message = `The subscription to "${this.pattern}" closed before its handler had finished them. Use "durable" to keep them.`
      this.#components.emit({ kind: 'dropped', agent: this.owner, peer: '', code: reason.code, message, count })
    }
    this.#retryTimer?.cancel()
    this.#retries = undefined
    this.#queue.clear()
    this.#queuedGaps = 0
    this.#components.closed(this)
    this.#components.pressure.release(this)
    this.#aborter.abort(reason)
    this.#waiting.end()
    const saved = this.#save()
    const ended = this.#components.release?.(saved) ?? saved
    this.#finishing?.resolve(ended)
    await ended
  }

  /** Saves both cursors, even if one write fails. */
  async #save(): Promise<void> {
    const [fed, ordered] = await Promise.allSettled([this.feed?.close(), this.#components.left?.(this)])
    for (const one of [fed, ordered]) if (one.status === 'rejected') throw one.reason
  }

  unsubscribe(): Promise<void> {
    const closed = this.close()
    // Start synchronously, so that no subscription resumes under this name before the cursor is deleted.
    return (this.#forgotten ??= this.#forget(this.feed?.forget(closed) ?? closed))
  }

  async #forget(closed: Promise<void>): Promise<void> {
    await closed
    await this.#components.forgotten?.(this)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  stats(): SubscriptionStats {
    const { length, bytes: queuedBytes } = this.#queue
    const queued = length - this.#queuedGaps
    return { ...this.#stats, ...this.#messageFilter.counts, queued, queuedBytes }
  }
}
