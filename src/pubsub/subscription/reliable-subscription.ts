/** An at-least-once subscription, fed by publishers' streams or by logs. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { describeThrown, MeshError } from '../../../protocols/errors.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { QueueLimits } from '../../base/core/flow/watermarks.ts'
import { plural } from '../../base/plural.ts'
import type { Timer } from '../../base/ports.ts'
import { PROBE_INTERVAL_MS } from '../../routing/core/failure-streak.ts'
import { missing, missingFor } from '../common/gaps.ts'
import { isOrdered } from '../common/options.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import type { LogOffset, LogProgress } from '../common/types.ts'
import type { Settled } from '../core/queue-types.ts'
import { MAX_GROWTH, type Reader, weightOf } from '../core/waits.ts'
import { type BacklogIterator, STORED } from './backlog.ts'
import type { Backpressure, PressureSource } from './backpressure.ts'
import { type Lease, LeaseQueue } from './core/lease-queue.ts'
import { PostponedQueue } from './core/postponed-queue.ts'
import { RetrySchedule } from './core/retry-schedule.ts'
import { type Shed, SheddingPolicy } from './core/shedding.ts'
import type { Feed, Settling } from './feed.ts'
import type { Failure, HandlerLoop } from './handler-loop.ts'
import type { MessageFilterComponents } from './message-filter.ts'
import { type GapNotice, OpenSubscription, type SubscribeRequest } from './open-subscription.ts'

export interface ReliableSubscriptionComponents extends MessageFilterComponents {
  readonly admission: Pick<TopicAuthorizer, 'mayDeliver'>
  readonly steady: SteadyClock
  /** Backpressure that lasts as long as the subscription makes progress. */
  readonly pressure: Backpressure
}

export interface ReliableIterator extends BacklogIterator, HandlerLoop {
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

/** The weight of a stream's window of small messages, which a publisher may send after the queue has become full. */
const IN_FLIGHT_WEIGHT = 4 * 2 ** 20
/** How often a handler with a free slot checks whether waiting messages fill its queue. */
const BLOCKED_POLL_MS = 1_000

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
export class ReliableSubscription extends OpenSubscription<Loop> implements PressureSource {
  readonly paced = true
  readonly acknowledges = true
  /** In steady time. */
  readonly created: number
  /** The announcement number of the pattern, or 0 before it is announced. */
  interest = 0
  consumed = 0
  /** Set if the subscription reads publishers' logs. */
  feed: Feed | undefined
  replicated: ReplicatedFeed | undefined
  /** Set if another process takes over the position. It is given the last cursor writes to wait for. */
  handOver: ((saved: Promise<void>) => Promise<void>) | undefined
  readonly #components: ReliableSubscriptionComponents
  readonly #queue: LeaseQueue<Item>
  readonly #unopened: PostponedQueue<Item>
  readonly #shedding = new SheddingPolicy()
  readonly #publishers = new BoundedSet<string>(MAX_TRACKED_PEERS)
  /** The number of loops that are working on a message. */
  #working = 0
  /** When a loop last took a message from the full queue. */
  #takenAt = 0
  /** Set if a handler reads the subscription. */
  #retries: RetrySchedule<Item> | undefined
  #retryTimer: Timer | undefined
  #isFailing = false
  #blockedTimer: Timer | undefined
  #isBlocked = false
  #latestPublisher = ''
  #queuedGaps = 0
  #forgotten: Promise<void> | undefined
  /** Set by `finishBacklog`. The subscription takes no new messages, and closes once its queue is empty. */
  #emptied: PromiseWithResolvers<void> | undefined

  constructor(request: SubscribeRequest, components: ReliableSubscriptionComponents) {
    super(request, components)
    this.created = components.steady.now()
    this.#components = components
    this.#queue = new LeaseQueue(request.limits)
    this.#unopened = new PostponedQueue(this.#queue, this.capacity)
  }

  get appliesBackpressure(): boolean {
    return this.#queue.pressed && !this.#shedding.active
  }

  get headroom(): number {
    const inFlight = IN_FLIGHT_WEIGHT * this.#components.pressure.heldBy(this).size
    return Math.max(0, MAX_GROWTH * this.capacity.bytes + inFlight - weightOf(this.#queue.bytes, this.#queue.length))
  }

  get reader(): Reader {
    const publishers = this.#components.pressure.heldBy(this)
    return {
      agent: this.owner,
      handler: this.policy?.id,
      workingSince: this.#working > 0 ? this.#takenAt : undefined,
      publishers
    }
  }

  /** Its handler waits for consumers that are making progress. That counts as progress here and further upstream. */
  advanced(): void {
    this.consumed++
    this.#shedding.settled()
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
    if (this.isClosed || this.#emptied !== undefined) return false
    this.counts.received++
    const publication = { publisher, topic, bytes }
    if (publisher !== this.#latestPublisher) this.#publishers.add((this.#latestPublisher = publisher))
    if (this.filter.refuses(publication)) return this.#unreadable(publication, offset, feed)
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
    const reason = this.filter.takeFailure()
    const gap = reason && this.noteGap(publisher, reason, 1)
    if (gap === undefined) return false
    this.#pushGap({ gap, size: bytes.length, offset, feed })
    this.#serve()
    return offset !== undefined
  }

  #receive(publication: QueuedPublication, offset: LogOffset | undefined, feed: Settling | undefined): boolean {
    const { publisher, topic, bytes } = publication
    if (this.filter.admit(publication) === false) return this.#unreadable(publication, offset, feed)
    if (offset === undefined && this.#sheds) {
      this.#drop(publisher, this.#shedding.drop(publisher))
      return false
    }
    const backlogSince = offset === undefined ? this.#components.pressure.retainedSince() : STORED
    this.#queue.push({ publisher, topic, bytes, offset, backlogSince, feed }, bytes.length)
    this.#serve()
    if (offset === undefined && this.appliesBackpressure) this.#components.pressure.press(publisher, this)
    return true
  }

  /** A stalled handler may be waiting for its publishers in a way that no probe can follow, so its queue grows first. */
  get #sheds(): boolean {
    return this.#shedding.active && (this.policy === undefined || this.#shedding.hasDropped || this.headroom === 0)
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

  override unfetched(): number {
    return (this.feed?.unfetched() ?? 0) + (this.replicated?.offset()?.unfetched ?? 0)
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
    if (this.isClosed || this.#emptied !== undefined) return false
    this.counts.received++
    return this.#receive({ publisher, topic, bytes }, offset, feed)
  }

  gapOrdered(gap: GapNotice, offset?: LogOffset, feed?: Settling): void {
    if (this.isClosed) return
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
    this.counts.dropped++
    if (shed === undefined) return
    const gap = () => missing(publisher, `${shed.messages} did not fit in the queue`, { messages: shed.messages })
    this.#pushGap({ gap, offset: undefined })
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
        if (this.full) this.#takenAt = this.#components.clock.monotonic()
        if (item.feed === this.feed || (item.feed === this.replicated && this.feed !== undefined))
          this.position = item.offset ?? this.position
        if (attempts > 1) this.counts.redelivered++
        else this.counts.delivered++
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
    const isBlocked = (isIdle || this.#isBlocked) && (this.full || this.feed?.lacksCredit() === true)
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
      const message = 'gap' in item ? undefined : this.#components.codec.header(item.bytes, item.publisher)
      return message?.routing?.key ?? (message && isOrdered(message) ? message.routing?.topic : undefined)
    } catch {
      // It is counted as malformed when it is read.
      return undefined
    }
  }

  replay(publisher: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    this.counts.received++
    this.#queue.push({ publisher, topic, bytes, offset: undefined, feed: this.feed, settled }, bytes.length)
    this.#serve()
  }

  /** Ends a handler's attempt. A message that is given up stays unacknowledged until its dead letter is stored. */
  async #end(loop: Loop, failure: Failure | undefined): Promise<void> {
    const lease = loop.held
    if (lease === undefined || this.isClosed) return
    const { bytes, offset, feed, settled } = lease.item as Item & QueuedPublication
    const now = this.#components.clock.monotonic()
    if (this.#retries!.ended(lease, failure, now)) this.#release(loop)
    else {
      if (failure !== undefined) {
        const cursor = offset && feed === this.replicated ? { after: offset.sequence, run: offset.epoch } : undefined
        if (!(await this.policy!.giveUp({ bytes, cursor }, this.#finalError(failure, lease.attempts), lease.attempts)))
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

  /** A publisher's log from a release up to 0.5.0 can have copies of replicated publications, which are skipped. */
  #read(item: Item & QueuedPublication): Message | MeshError | undefined {
    const message = this.filter.read(item)
    const failure = message === undefined ? this.filter.takeFailure() : undefined
    if (failure !== undefined) return missingFor(item.publisher, failure, 1)
    if (message?.guarantee?.replicated !== true || item.feed === this.replicated || item.settled) return message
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
    this.consumed += weightOf(lease.bytes)
    this.#retries?.finished(lease)
    const { item } = lease
    item.settled?.('dropped')
    if ('gap' in item) this.#queuedGaps--
    if (item.offset !== undefined) item.feed?.settled(item.offset, 'gap' in item ? item.size : item.bytes.length)
    this.#shedding.settled()
    this.#relieve()
    // Deferred, because the loop that has settled the message may be about to wait for the next.
    if (this.#emptied !== undefined && this.unhandled === 0) queueMicrotask(() => this.finish().catch(() => {}))
  }

  override get unhandled(): number {
    return this.#retries !== undefined && this.feed === undefined && !this.#isReplicated ? this.queued().queued : 0
  }

  get #isReplicated(): boolean {
    return this.request.options.durable === 'replicated'
  }

  override finishBacklog(): Promise<void> {
    if (this.unhandled === 0) return this.finish()
    return (this.#emptied ??= Promise.withResolvers()).promise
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
    if (this.policy)
      this.#retries ??= new RetrySchedule(this.#queue, (item) => this.#keyOf(item), this.policy.maxRetries)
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
    }
  }

  /** If the item's publisher is postponed, stores or sheds the item and returns true. */
  #setsAside(lease: Lease<Item>): boolean {
    const publisher = this.#unopened.idle ? undefined : this.#postponable(lease)
    if (publisher === undefined || !this.#unopened.has(publisher)) return false
    // Log entries are already bounded by credit.
    if (lease.item.offset !== undefined || this.#unopened.fits(lease)) {
      this.#unopened.add(publisher, lease)
      this.#relieve()
    } else {
      this.#drop(publisher, this.#unopened.shed.add(publisher))
      this.#settle(lease)
    }
    return true
  }

  /** The item's publisher, unless it is a gap notice or comes from a consensus group. */
  #postponable({ item }: Lease<Item>): string | undefined {
    return item.feed === this.feed && !('gap' in item) ? item.publisher : undefined
  }

  #ask(loop: Loop): Promise<IteratorResult<Message>> {
    if (this.isClosed) return this.afterClose()
    if (this.finishing !== undefined) {
      this.#acknowledge(loop)
      return this.#leave(loop)
    }
    const next = this.#next(loop)
    if (next instanceof MeshError) return Promise.reject(next)
    if (next !== undefined) return Promise.resolve({ done: false, value: next })
    return this.waiting.wait(loop)
  }

  #leave(loop: Loop): Promise<IteratorResult<Message>> {
    const held = this.#release(loop)
    this.waiting.leave(loop)
    if (held !== undefined) {
      this.#queue.giveBack(held)
      this.#serve()
    }
    if (this.finishing !== undefined && !this.busy) this.close().catch(() => {})
    return Promise.resolve({ done: true, value: undefined })
  }

  protected release(): Promise<void> {
    const { queued: count } = this.queued()
    if (this.#retries !== undefined && this.feed === undefined && count > 0) {
      const message = `The subscription to "${this.pattern}" closed before its handler had finished them. Use "durable" to keep them.`
      this.#components.emit({ kind: 'dropped', agent: this.owner, peer: '', code: 'ERR_ABORTED', message, count })
    }
    this.#retryTimer?.cancel()
    this.#blockedTimer?.cancel()
    this.#retries = undefined
    this.#queue.clear()
    this.#queuedGaps = 0
    this.request.closed(this)
    this.#components.pressure.release(this)
    const saved = this.#save()
    this.#emptied?.resolve(saved)
    return this.handOver?.(saved) ?? saved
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
