/** An at-least-once subscription, fed from the logs of publishers and of consensus groups. */

import { type Head, join, joinedLength } from '../../../protocols/envelope/header/head.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { describeThrown, MeshError } from '../../../protocols/errors.ts'
import type { QueueLimits } from '../../base/core/flow/watermarks.ts'
import { plural } from '../../base/plural.ts'
import type { Timer } from '../../base/ports.ts'
import { PROBE_INTERVAL_MS } from '../../routing/core/failure-streak.ts'
import { type GapReason, missingFor } from '../common/gaps.ts'
import type { PubSubLimits } from '../common/limits.ts'
import { isOrdered, readsLogs } from '../common/options.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import type { LogOffset, LogProgress } from '../common/types.ts'
import type { Settled } from '../core/queue-types.ts'
import { type BacklogIterator, STORED } from './backlog.ts'
import { type Lease, LeaseQueue } from './core/lease-queue.ts'
import { PostponedQueue } from './core/postponed-queue.ts'
import { RetrySchedule } from './core/retry-schedule.ts'
import type { EntryBlock } from './entry-block.ts'
import type { EntrySource, Feed, Settling } from './feed.ts'
import type { Failure, HandlerLoop } from './handler-loop.ts'
import type { MessageFilterComponents } from './message-filter.ts'
import { type GapNotice, OpenSubscription, type SubscribeRequest } from './open-subscription.ts'

export interface ReliableSubscriptionComponents extends MessageFilterComponents {
  readonly admission: Pick<TopicAuthorizer, 'mayDeliver'>
  readonly steady: SteadyClock
  readonly limits: Pick<PubSubLimits, 'stall'>
  readonly stopped: AbortSignal
}

export interface ReliableIterator extends BacklogIterator, HandlerLoop {
  /** Returns the next message if one is queued. It saves a wrapper the promise of `next`. */
  poll(): Message | undefined
  /** Leaves the current message for the next loop, because its keys are out of reach. */
  release(): void
  /** Acknowledges the current message without starting the next. */
  decline(): void
  /**
   * Holds back the current message and all later ones from its publisher, which is not supplying its keys, until the
   * returned function is called. Other publishers continue. Returns undefined if total order forbids that.
   */
  postpone(): (() => void) | undefined
}

/** A subscription's handle on its reader of replicated publications. */
export interface ReplicatedFeed extends Settling {
  offset(): LogProgress | undefined
  /** Called when the subscription is no longer full. */
  relieved(): void
}

interface Gap {
  gap: GapNotice
  /** The size of the fetched message that the notice stands for. */
  size?: number
}

/**
 * What the queue takes beyond its limit: entries that were on their way when it filled up, and the backlogs of stopping
 * publishers. Each message counts with the memory of its objects.
 */
const MAX_EXCESS_BYTES = 128 * 2 ** 20
const MESSAGE_OVERHEAD_BYTES = 256
/** The entries in a queue of this length no longer count against their logs. */
const SHORT_QUEUE = 32
/** A loop that has asked for nothing from a full queue for this long has stopped reading. */
const IDLE_MS = 30_000
const FINISH_POLL_MS = 100
/** How often a handler with a free slot checks whether waiting messages fill its queue. */
const BLOCKED_POLL_MS = 1_000

/** An encoded message, decoded afresh for each attempt, or a gap notice. `offset` is set if it came from a log. */
type Item = (QueuedPublication | Gap) & {
  offset: LogOffset | undefined
  /** See `BacklogIterator`. */
  backlogSince?: number
  /** Notified when the item is settled. */
  feed?: Settling | undefined
  /** Set if it is an entry of a publisher's log. */
  source?: EntrySource
  sequence?: number
  /** Set if it replays a dead letter. */
  settled?: Settled
}

/** The item that an iterator returned last. */
interface Loop {
  held: Lease<Item> | undefined
  /** A gap that `poll` has come across. */
  error?: MeshError | undefined
}

/**
 * A message stays in the in-memory queue until the loop that received it asks for the next. If it has an `offset`,
 * its feed is then told. A full queue pauses the cursors, and the backlog waits in the logs.
 *
 * Invariant: loops wait only while the queue has nothing to deliver.
 */
export class ReliableSubscription extends OpenSubscription<Loop> {
  readonly paced = true
  readonly acknowledges = true
  /** In steady time. */
  readonly created: number
  /** Set once the subscription reads the publishers' logs. */
  feed: Feed | undefined
  replicated: ReplicatedFeed | undefined
  /** Set if another process takes over the position. It is given the last cursor writes to wait for. */
  handOver: ((saved: Promise<void>) => Promise<void>) | undefined
  readonly #components: ReliableSubscriptionComponents
  readonly #queue: LeaseQueue<Item>
  readonly #unopened: PostponedQueue<Item>
  /** The number of loops that are working on a message. */
  #working = 0
  /** When a loop last asked for a message, in monotonic ms. */
  #askedAt: number
  /** A loop has asked in this event-loop iteration. */
  #isAsking = false
  /** The last loop has ended, and no other has begun. */
  #isLeft = false
  #idleTimer: Timer | undefined
  /** Whether the feed knows that the queue is full. */
  #wasFull = false
  /** Set if a handler reads the subscription. */
  #retries: RetrySchedule<Item> | undefined
  #retryTimer: Timer | undefined
  #isFailing = false
  #blockedTimer: Timer | undefined
  #isBlocked = false
  #queuedGaps = 0
  #forgotten: Promise<void> | undefined
  /** Set by `finishBacklog`. The subscription takes no new entries from publishers, and closes once nothing is `unhandled`. */
  #emptied: PromiseWithResolvers<void> | undefined

  constructor(request: SubscribeRequest, components: ReliableSubscriptionComponents) {
    super(request, components)
    this.created = components.steady.now()
    this.#askedAt = components.clock.monotonic()
    this.#components = components
    this.#queue = new LeaseQueue(request.limits)
    this.#unopened = new PostponedQueue(this.#queue, this.capacity)
  }

  /** Whether the publisher's cursor must pause. */
  isFullFor(publisher: string): boolean {
    return this.#queue.pressed || (!this.#unopened.idle && this.#unopened.isFull && this.#unopened.has(publisher))
  }

  get isBacklogged(): boolean {
    return this.#queue.pressed || this.#queue.length > this.#shortQueue
  }

  /** A handler may publish to itself, so it must not release more than it has finished. What a filter rejects is never finished. */
  get #shortQueue(): number {
    return this.policy === undefined || this.selective ? SHORT_QUEUE : 1
  }

  get isOverfull(): boolean {
    return this.#queue.bytes + this.#queue.length * MESSAGE_OVERHEAD_BYTES > this.capacity.bytes + MAX_EXCESS_BYTES
  }

  /** Whether its loops have stopped reading. A handler never has, because each run has a time limit. */
  get isIdle(): boolean {
    return this.policy === undefined && !this.#hasAskedWithin(IDLE_MS)
  }

  #hasAskedWithin(ms: number): boolean {
    return !this.#isLeft && (this.#isAsking || this.#components.clock.monotonic() - this.#askedAt < ms)
  }

  /** Whether it is closing, and takes no new publications. */
  get isFinishing(): boolean {
    return this.isClosed || (this.finishing ?? this.#emptied) !== undefined
  }

  get finishesBacklog(): boolean {
    return !this.isClosed && this.finishing === undefined && this.#emptied !== undefined
  }

  /** Queues an entry of a publisher's log, or returns false. `bytes` are shared and immutable. */
  offerEntry(
    source: EntrySource,
    sequence: number,
    topic: string,
    bytes: Uint8Array,
    head: Head | undefined,
    offset: LogOffset | undefined,
    backlogSince: number
  ): boolean {
    if (this.isClosed) return false
    this.counts.received++
    const item = this.#entry(source, sequence, topic, bytes, head, offset, backlogSince)
    return this.filter.refuses(item) ? this.#unreadable(item) : this.#receive(item)
  }

  /** Like `offerEntry` for each entry of a block, which have no offsets. Returns false if they must be offered one by one. */
  offerBlock(source: EntrySource, first: number, topic: string, block: EntryBlock, backlogSince: number): boolean {
    const { head, length, bytes } = block
    if (this.isClosed || this.selective || !head || !this.#components.codec.isWithinLimit(block.largest, head))
      return false
    this.counts.received += length
    const leaseOf = (index: number, serial: number): Lease<Item> => {
      const rest = block.at(index)
      const item = this.#entry(source, first + index, topic, rest, head, undefined, backlogSince)
      return { item, bytes: joinedLength(head, rest), serial, attempts: 0 }
    }
    this.#queue.pushSeries({ length, bytes, leaseOf })
    this.#queued()
    return true
  }

  #entry(
    source: EntrySource,
    sequence: number,
    topic: string,
    bytes: Uint8Array,
    head: Head | undefined,
    offset: LogOffset | undefined,
    backlogSince: number
  ): Item & QueuedPublication {
    const { publisher } = source
    const feed = this.feed!.source
    return { publisher, topic, bytes, head, owned: false, offset, backlogSince, feed, source, sequence }
  }

  /** Queues a gap notice in place of an unreadable message. Returns whether the notice will settle its offset. */
  #unreadable({ publisher, bytes, offset, feed }: Item & QueuedPublication): boolean {
    const reason = this.filter.takeFailure()
    const gap = reason && this.noteGap(publisher, reason, 1)
    if (gap === undefined) return false
    this.#pushGap({ gap, size: bytes.length, offset, feed })
    this.#serve()
    return offset !== undefined
  }

  #receive(item: Item & QueuedPublication): boolean {
    if (this.filter.admit(item) === false) return this.#unreadable(item)
    this.#queue.push(item, joinedLength(item.head, item.bytes))
    this.#queued()
    return true
  }

  #queued(): void {
    if (this.waiting.length > 0) this.#serve()
    if (!this.#queue.pressed || this.#wasFull) return
    this.#wasFull = true
    if (this.policy === undefined) this.#watchIdle()
  }

  /** Tells the feed when the loops have left a full queue unread for too long. */
  #watchIdle(): void {
    const { clock } = this.#components
    if (this.#emptied !== undefined) return
    this.#idleTimer?.cancel()
    this.#idleTimer = clock.after(Math.max(1, this.#askedAt + IDLE_MS - clock.monotonic()), () => {
      this.review()
      if (this.full && !this.isIdle) this.#watchIdle()
    })
  }

  /** Tells the feed of a change, and closes the subscription if it has finished its backlog. */
  review(): void {
    this.feed?.source.review()
    if (this.#emptied === undefined) return
    // Deferred, because a loop may be about to wait for the next message, or to begin again after a gap.
    this.#components.clock.endOfIteration(() => void (this.unhandled === 0 && this.finish().catch(() => {})))
  }

  offsets(): LogProgress[] {
    const replicated = this.replicated?.offset()
    return this.feed === undefined || !readsLogs(this.request.options)
      ? []
      : [...this.feed.source.offsets(), ...(replicated === undefined ? [] : [replicated])]
  }

  override unfetched(): number {
    return (this.feed?.source.unfetched() ?? 0) + (this.replicated?.offset()?.unfetched ?? 0)
  }

  /** What the queue can still take. */
  get room(): QueueLimits['maxQueue'] {
    const { messages, bytes } = this.capacity
    return { messages: Math.max(1, messages - this.#queue.length), bytes: Math.max(1, bytes - this.#queue.bytes) }
  }

  get busy(): boolean {
    return this.#working > 0 && !this.isClosed && (this.handOver ?? this.#retries) !== undefined
  }

  *buffered(): Iterable<QueuedPublication> {
    for (const item of this.#queue.unleased()) if (!('gap' in item)) yield item
  }

  get full(): boolean {
    return this.#queue.pressed
  }

  offerOrdered(publisher: string, topic: string, bytes: Uint8Array, offset: LogOffset, feed: Settling): boolean {
    if (this.isClosed) return false
    this.counts.received++
    return this.#receive({ publisher, topic, bytes, offset, backlogSince: STORED, feed })
  }

  gapOrdered(gap: GapNotice, offset?: LogOffset, feed?: Settling): void {
    if (this.isClosed) return
    this.#pushGap({ gap, offset, feed })
    this.#serve()
  }

  /** Queues a gap notice for the entries of a publisher's log up to `offset`. Some may not have matched the pattern. */
  missed(publisher: string, reason: GapReason, messages: number, offset: LogOffset | undefined): void {
    if (offset === undefined) this.gap(publisher, reason, messages)
    else this.gapOrdered(() => missingFor(publisher, reason, messages), offset, this.feed!.source)
  }

  #pushGap(item: Item): void {
    this.#queuedGaps++
    this.#queue.push(item, 0)
  }

  #serve(): void {
    for (let loop = this.waiting.first; loop !== undefined; loop = this.waiting.first) {
      const next = this.#next(loop)
      if (next === undefined) return
      this.waiting.answer(next)
    }
  }

  /** Acknowledges the loop's previous message and returns its next message or gap error. */
  #next(loop: Loop): Message | MeshError | undefined {
    this.#acknowledge(loop)
    for (let lease = this.#lease(); lease !== undefined; lease = this.#lease()) {
      const { item, attempts } = lease
      if (this.#setsAside(lease)) continue
      const next = 'gap' in item ? item.gap() : this.#read(item)
      if (next === undefined || next instanceof MeshError) this.#settle(lease)
      else {
        loop.held = lease
        this.#working++
        if (this.policy === undefined && !this.#isAsking) this.#asked()
        if (item.offset !== undefined && this.#hasPosition(item)) this.position = item.offset
        if (attempts > 1) this.counts.redelivered++
        else this.counts.delivered++
      }
      if (next !== undefined) return next
    }
    return undefined
  }

  /** Reading the clock would take a tenth of a message's time, so a burst reads it once, at its end. */
  #asked(): void {
    const { clock } = this.#components
    this.#isAsking = true
    clock.endOfIteration(() => {
      this.#isAsking = false
      this.#askedAt = clock.monotonic()
    })
  }

  #hasPosition({ feed }: Item): boolean {
    return (feed === this.feed?.source || feed === this.replicated) && readsLogs(this.request.options)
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
    if (this.#retries.isHolding) this.#watchBlocked()
    return undefined
  }

  #watchBlocked(): void {
    this.#blockedTimer ??= this.#components.clock.after(BLOCKED_POLL_MS, () => {
      this.#blockedTimer = undefined
      this.#checkBlocked(this.#retries!)
    })
  }

  /** Messages that wait for a retry or behind a key keep their room in the queue, so enough of them stop all others. */
  #checkBlocked(retries: RetrySchedule<Item>): void {
    const isIdle = this.waiting.length > 0 && retries.isHolding
    if (isIdle) this.#queue.relax()
    const isBlocked = (isIdle || this.#isBlocked) && this.full
    if (isBlocked) this.#watchBlocked()
    if (isBlocked !== this.#isBlocked) {
      this.#isBlocked = isBlocked
      const { owner, pattern } = this
      const key = isBlocked ? retries.busiestKey() : undefined
      this.#components.emit({
        kind: 'subscription-failing',
        owner,
        pattern,
        reason: 'blocked',
        key,
        released: !isBlocked
      })
    }
    this.#relieve()
  }

  /** In total order, a topic without a key is one sequence. */
  #keyOf(item: Item): string | undefined {
    try {
      const message = 'gap' in item ? undefined : this.#components.codec.header(item.bytes, item.publisher, item.head)
      return message?.routing?.key ?? (message && isOrdered(message) ? message.routing?.topic : undefined)
    } catch {
      // It is counted as malformed when it is read.
      return undefined
    }
  }

  replay(publisher: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    this.counts.received++
    this.#queue.push({ publisher, topic, bytes, offset: undefined, feed: this.feed?.source, settled }, bytes.length)
    this.#serve()
  }

  /** Ends a handler's attempt. A message that is given up stays unacknowledged until its dead letter is stored. */
  async #end(loop: Loop, failure: Failure | undefined): Promise<void> {
    const lease = loop.held
    if (lease === undefined || this.isClosed) return
    const { bytes, head, offset, feed, settled } = lease.item as Item & QueuedPublication
    const now = this.#components.clock.monotonic()
    if (this.#retries!.ended(lease, failure, now)) this.#release(loop)
    else {
      if (failure !== undefined) {
        const cursor = offset && feed === this.replicated ? { after: offset.sequence, run: offset.epoch } : undefined
        if (
          !(await this.policy!.giveUp(
            { bytes: join(head, bytes), cursor },
            this.#finalError(failure, lease.attempts),
            lease.attempts
          ))
        )
          return
      }
      settled?.(failure && 'dead-lettered')
      this.#acknowledge(loop)
    }
    if (this.isClosed) return
    this.#reportFailing(now)
    this.#serve()
  }

  #finalError({ outcome, error }: Failure, attempts: number): MeshError {
    if (outcome !== 'failed') return error as MeshError
    const problem = `The handler of "${this.pattern}" failed ${plural(attempts, 'time')}`
    return new MeshError('ERR_MAX_RETRIES', `${problem} (maxRetries). The last error was: ${describeThrown(error)}`)
  }

  #reportFailing(now: number): void {
    const isFailing = this.#retries!.failingFor(now) >= PROBE_INTERVAL_MS
    if (isFailing === this.#isFailing) return
    this.#isFailing = isFailing
    const { owner, pattern } = this
    this.#components.emit({ kind: 'subscription-failing', owner, pattern, reason: 'failing', released: !isFailing })
  }

  /**
   * A publisher's log has copies of totally ordered publications for its queue groups, and one from a release up to 0.5.0
   * has copies of replicated ones. Both are skipped.
   */
  #read(item: Item & QueuedPublication): Message | MeshError | undefined {
    const message = this.filter.read(item)
    const failure = message === undefined ? this.filter.takeFailure() : undefined
    if (failure !== undefined) return missingFor(item.publisher, failure, 1)
    const isCopy = message !== undefined && (message.guarantee?.replicated === true || isOrdered(message))
    if (!isCopy || item.feed !== this.feed?.source || item.settled) return message
    this.counts.received--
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
    return this.isClosed ? undefined : held
  }

  #settle(lease: Lease<Item>): void {
    this.#queue.acknowledge(lease)
    this.#retries?.finished(lease)
    const { item } = lease
    item.settled?.('dropped')
    if (item.source !== undefined) item.source.lastFinished = Math.max(item.source.lastFinished, item.sequence!)
    if ('gap' in item) this.#queuedGaps--
    if (item.offset !== undefined) item.feed?.settled(item.offset, 'gap' in item ? item.size : item.bytes.length)
    this.#relieve()
    if (this.#emptied !== undefined) this.review()
  }

  /** A loop may be the caller of the stop, so it counts only while it goes on reading, and without its current message. */
  override get unhandled(): number {
    const { queued } = this.queued()
    if (this.feed === undefined || this.isClosed) return 0
    const left =
      this.feed.source.unrepeatable(queued) +
      (this.request.options.durable ? 0 : (this.replicated?.offset()?.unfetched ?? 0))
    if (this.#retries !== undefined) return left
    const isReading =
      this.waiting.length > 0 || (this.#working > 0 && this.#hasAskedWithin(this.#components.limits.stall))
    return isReading ? Math.max(0, left - this.#working) : 0
  }

  override finishBacklog(): Promise<void> {
    if (this.unhandled === 0) return this.finish()
    if (this.#emptied === undefined) {
      this.#emptied = Promise.withResolvers()
      this.#pollFinished()
    }
    return this.#emptied.promise
  }

  /** A loop may stop reading, and the rest of a backlog may turn out not to match. */
  #pollFinished(): void {
    this.review()
    this.#idleTimer?.cancel()
    this.#idleTimer = this.#components.clock.after(FINISH_POLL_MS, () => this.#pollFinished())
  }

  override finish(): Promise<void> {
    const finished = super.finish()
    if (!this.isClosed) this.feed?.source.review()
    return finished
  }

  #relieve(): void {
    if (this.#wasFull || this.#queue.length >= this.#shortQueue) this.feed?.source.progressed()
    if (this.#queue.pressed) return
    if (this.#wasFull) this.feed?.source.review()
    this.#wasFull = false
    this.onCapacity?.()
    this.replicated?.relieved()
  }

  [Symbol.asyncIterator](): ReliableIterator {
    const loop: Loop = { held: undefined }
    if (this.policy)
      this.#retries ??= new RetrySchedule(this.#queue, (item) => this.#keyOf(item), this.policy.maxRetries)
    return {
      next: () => this.#ask(loop),
      poll: () => this.#poll(loop),
      release: () => this.#giveBack(loop),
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

  #postpone(loop: Loop): (() => void) | undefined {
    const lease = loop.held
    const publisher = lease && this.#postponable(lease)
    if (publisher === undefined) return undefined
    const { owner, pattern } = this
    const notify = (released: boolean) =>
      this.#components.emit({ kind: 'unopened', owner, pattern, publisher, released })
    if (!this.#unopened.has(publisher)) notify(false)
    this.#unopened.begin(publisher)
    this.#setsAside(lease!)
    this.#release(loop)
    return () => {
      if (this.isClosed || !this.#unopened.has(publisher)) return
      this.#unopened.end(publisher)
      notify(true)
      this.#serve()
      this.review()
    }
  }

  /** If the item's publisher is postponed, stores the item and returns true. */
  #setsAside(lease: Lease<Item>): boolean {
    const publisher = this.#unopened.idle ? undefined : this.#postponable(lease)
    if (publisher === undefined || !this.#unopened.has(publisher)) return false
    this.#unopened.add(publisher, lease)
    this.#relieve()
    if (this.#unopened.isFull) this.review()
    return true
  }

  /** The item's publisher, unless it is a gap notice or comes from a consensus group. */
  #postponable({ item }: Lease<Item>): string | undefined {
    return item.feed === this.feed?.source && !('gap' in item) ? item.publisher : undefined
  }

  #poll(loop: Loop): Message | undefined {
    if (this.isClosed || this.finishing !== undefined || loop.error !== undefined) return undefined
    const wasIdle = this.#wasFull && this.isIdle
    this.#isLeft = false
    const next = this.#next(loop)
    if (wasIdle) {
      this.#watchIdle()
      this.review()
    }
    if (!(next instanceof MeshError)) return next
    loop.error = next
    return undefined
  }

  #ask(loop: Loop): Promise<IteratorResult<Message>> {
    const value = this.#poll(loop)
    if (value !== undefined) return Promise.resolve({ done: false, value })
    const { error } = loop
    loop.error = undefined
    if (error !== undefined) return Promise.reject(error)
    if (this.isClosed) return this.afterClose()
    if (this.finishing === undefined) return this.waiting.wait(loop)
    this.#acknowledge(loop)
    return this.#leave(loop)
  }

  #giveBack(loop: Loop): void {
    const held = this.#release(loop)
    if (held !== undefined) this.#queue.giveBack(held)
  }

  #leave(loop: Loop): Promise<IteratorResult<Message>> {
    if (this.redelivers) this.#giveBack(loop)
    else this.#acknowledge(loop)
    this.waiting.leave(loop)
    this.#serve()
    this.#isLeft = this.#working + this.waiting.length === 0
    if (!this.isClosed) this.review()
    if (this.finishing !== undefined && !this.busy) this.close().catch(() => {})
    return Promise.resolve({ done: true, value: undefined })
  }

  protected release(): Promise<void> {
    this.#reportUnread()
    this.#idleTimer?.cancel()
    this.#retryTimer?.cancel()
    this.#blockedTimer?.cancel()
    this.#retries = undefined
    this.#queue.clear()
    this.#queuedGaps = 0
    this.request.closed(this)
    const saved = this.#save()
    this.#emptied?.resolve(saved)
    return this.handOver?.(saved) ?? saved
  }

  /** A loop that `close()` or a stop has not waited for is told by the stop only, because `close()` is its own choice. */
  #reportUnread(): void {
    const { emit, stopped } = this.#components
    const count = this.feed?.source.unrepeatable(this.queued().queued) ?? 0
    if (this.#retries !== undefined && count > 0) {
      const message = `The subscription to "${this.pattern}" closed before its handler had finished them. Use "durable" to keep them.`
      emit({ kind: 'dropped', agent: this.owner, peer: '', code: 'ERR_ABORTED', message, count })
    } else if ((stopped.aborted || this.#emptied) && this.#working > 0 && count > this.#working) {
      const messages = count - this.#working
      const message = `The subscription to "${this.pattern}" was stopped before its loop had read ${plural(messages, 'publication')}.`
      this.failNext(new MeshError('ERR_GAP', message, { details: { reason: 'closed', messages } }))
    }
  }

  /** Saves both cursors, even if one write fails. */
  async #save(): Promise<void> {
    const [fed, ordered] = await Promise.allSettled([this.feed?.close(), this.request.left(this)])
    for (const one of [fed, ordered]) if (one.status === 'rejected') throw one.reason
  }

  override unsubscribe(): Promise<void> {
    const closed = this.close()
    // Start synchronously, so that no subscription resumes under this name before the cursor is deleted.
    return (this.#forgotten ??= (this.feed?.forget(closed) ?? closed).then(() => this.request.forgotten(this)))
  }

  protected queued() {
    return { queued: this.#queue.length - this.#queuedGaps, queuedBytes: this.#queue.bytes }
  }
}
