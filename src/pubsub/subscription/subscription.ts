/** An at-most-once subscription and its overflow strategies. */

import { type Head, joinedLength } from '../../../protocols/envelope/head.ts'
import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { BoundedQueue } from '../../base/core/bounded-queue.ts'
import { OVERFLOW_RULES, type OverflowRules } from '../../base/core/overflow.ts'
import type { QueueLimits } from '../../base/core/watermarks.ts'
import { PendingReads } from '../../base/pending-reads.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type {
  RedirectTarget,
  SubscribeOptions,
  Subscription,
  SubscriptionOverflow,
  SubscriptionStats
} from '../common/types.ts'
import { type BacklogIterator, STORED } from './backlog.ts'
import type { Backpressure, PressureSource } from './backpressure.ts'
import { MessageFilter, type MessageFilterComponents } from './message-filter.ts'
import type { OrderedSubscription } from './ordered-subscription.ts'
import { SubscriptionSpill } from './subscription-spill.ts'

export interface SubscriptionComponents extends MessageFilterComponents {
  pressure: Backpressure
  closed(subscription: LocalSubscription): void
  overflow: SubscriptionOverflow
  /** Whether the node is stopping, in which case spilled messages are kept for its next run. */
  stopping(): boolean
}

/** `message` is set if the filter has already decoded the bytes. */
interface Queued extends QueuedPublication {
  message: Message | undefined
}

export interface PollingIterator extends BacklogIterator {
  /** Returns the next message if one is queued. It saves a wrapper the promise of `next`. */
  poll(): Message | undefined
}

function queued(publisher: string, topic: string, bytes: Uint8Array, head?: Head, owned?: boolean): Queued {
  return { publisher, topic, bytes, head, owned, message: undefined }
}

/** Queue limits count each message with its head. */
function sizeOf({ head, bytes }: Queued): number {
  return joinedLength(head, bytes)
}

let serial = 0

/** A byte limit alone would not bound the overhead of small messages. */
const MAX_PARKED = 65_536

/**
 * Messages that were in flight when backpressure began are parked beside the queue. Link credit bounds them, so
 * `reject` loses nothing while publishers can be slowed.
 *
 * Invariants: loops wait only while the queue is empty, and messages are parked only while it is full.
 */
export class LocalSubscription implements Subscription, PressureSource, OrderedSubscription {
  readonly pattern: string
  readonly owner: string
  readonly selective: boolean
  readonly overflow: NonNullable<SubscribeOptions['overflow']>
  readonly #rules: OverflowRules
  readonly #id = ++serial
  readonly #messageFilter: MessageFilter
  readonly #queue: BoundedQueue<Queued>
  readonly #parked: BoundedQueue<Queued>
  readonly #components: SubscriptionComponents
  readonly #redirect: RedirectTarget | undefined
  readonly #spill: SubscriptionSpill | undefined
  readonly #aborter = new AbortController()
  readonly #stats = { received: 0, delivered: 0, dropped: 0, redelivered: 0 }
  /** The part of a batch from disk that did not fit in the queue. */
  #restored: Queued[] = []
  readonly #waiting = new PendingReads<Message, AsyncIterator<Message>>()
  /** No unread message is older. It is reset only when the queue is empty, so a burst reads the clock once. */
  #backlogSince = STORED
  /** Its value when the latest message was taken. */
  #takenSince = STORED
  #overrun = false
  #closed = false
  ready: Promise<void> = Promise.resolve()
  onCapacity: (() => void) | undefined
  readonly throwsOnGap = false
  /** Only log-based subscriptions have a position. */
  readonly position = undefined

  constructor(
    pattern: string,
    options: SubscribeOptions,
    limits: QueueLimits,
    owner: string,
    components: SubscriptionComponents
  ) {
    this.pattern = pattern
    this.owner = owner
    this.selective = options.filter !== undefined
    this.overflow = options.overflow ?? 'drop-oldest'
    this.#components = components
    this.#messageFilter = new MessageFilter(options.filter, { owner, pattern }, components)
    const parked = { ...limits, maxQueue: { messages: MAX_PARKED, bytes: limits.maxQueue.bytes } }
    this.#parked = new BoundedQueue(parked, 'reject', () => {})
    this.#rules = OVERFLOW_RULES[this.overflow]
    this.#queue = new BoundedQueue(limits, this.#rules.queue, (_item, bytes) => this.#drop('queue-full', bytes))
    this.#redirect = options.redirect
    if (this.#rules.divertTo === 'disk') this.#spill = this.#openSpill()
  }

  /** Whether it is applying backpressure. */
  get appliesBackpressure(): boolean {
    return this.#rules.backpressure && this.#queue.pressed && !this.#overrun
  }

  /** Aborted when the subscription is closed. */
  get signal(): AbortSignal {
    return this.#aborter.signal
  }

  get paced(): boolean {
    return this.#rules.backpressure
  }

  get full(): boolean {
    return this.#queue.pressed
  }

  /** Queues a message from a group's log. The reader paces itself, so no backpressure is needed. */
  offerOrdered(publisher: string, topic: string, bytes: Uint8Array): boolean {
    if (this.#closed) return false
    this.#stats.received++
    this.#backlogSince = STORED
    this.#receive(queued(publisher, topic, bytes), false)
    return false
  }

  /** The unread messages in memory. */
  buffered(): Iterable<QueuedPublication> {
    return [...this.#queue, ...this.#parked, ...this.#restored]
  }

  gapOrdered(): void {}

  /** Queues a message. `bytes` are shared and immutable. `isRemote` says whether link credit can slow the publisher. */
  offer(publisher: string, topic: string, bytes: Uint8Array, isRemote = true): void {
    this.#offer(queued(publisher, topic, bytes), isRemote)
  }

  /** Like `offer`. See `QueuedPublication` for the parameters. */
  offerSplit(publisher: string, topic: string, bytes: Uint8Array, head: Head | undefined, owned: boolean): void {
    this.#offer(queued(publisher, topic, bytes, head, owned), true)
  }

  #offer(item: Queued, isRemote: boolean): void {
    if (this.#closed) return
    this.#stats.received++
    if (this.#queue.length + this.#restored.length === 0) this.#backlogSince = this.#components.pressure.backlogSince()
    if (!this.#messageFilter.refuses(item)) this.#receive(item, isRemote)
  }

  #receive(item: Queued, isRemote: boolean): void {
    const message = this.#messageFilter.admit(item)
    if (message === false) return
    item.message = message
    if (this.#waiting.first !== undefined && !this.#spill?.active) {
      const next = this.#read(item)
      if (next !== undefined) this.#waiting.answer(next)
      return
    }
    if (this.#rules.backpressure) this.#admit(item, isRemote)
    else if (this.#spill?.active || !this.#queue.push(item, sizeOf(item))) this.#exceed(item)
  }

  /** Spills or redirects a message that did not fit. */
  #exceed(item: Queued): void {
    const length = sizeOf(item)
    if (this.#rules.divertTo === undefined) return
    const dealtWith = this.#spill === undefined ? this.#sendOn(item) : this.#spill.push(item)
    if (!dealtWith) {
      this.#drop('rejected', length)
      return
    }
    if (this.#spill !== undefined) this.#components.overflow.spilled()
    this.#report('queue-full', length)
  }

  #sendOn(item: Queued): boolean {
    const message = item.message ?? this.#messageFilter.decode(item)
    const { overflow } = this.#components
    return message !== undefined && overflow.redirect(this.owner, item.topic, message, this.#redirect!)
  }

  #openSpill(): SubscriptionSpill {
    const { overflow } = this.#components
    return new SubscriptionSpill({
      open: (host) => overflow.openSpill(this.owner, this.pattern, host),
      close: (queue, discard) => overflow.closeSpill(queue, discard),
      lost: (bytes) => this.#drop('spill-failed', bytes),
      restored: (publications) => {
        if (publications.length > 0) this.#backlogSince = STORED
        for (const { publisher, topic, bytes } of publications) {
          const item = queued(publisher, topic, bytes)
          if (this.#restored.length > 0 || !this.#queue.push(item, sizeOf(item))) this.#restored.push(item)
        }
        this.#serve()
      }
    })
  }

  /** Wakes the loops that were waiting for a disk read. */
  #serve(): void {
    while (this.#waiting.first !== undefined) {
      const next = this.#take()
      if (next === undefined) return
      this.#waiting.answer(next)
    }
  }

  #admit(item: Queued, isRemote: boolean): void {
    const length = sizeOf(item)
    const taken = this.#parked.length === 0 && this.#queue.push(item, length)
    if (!taken && (this.#overrun || !this.#parked.push(item, length))) this.#drop('rejected', length)
    if (isRemote && this.appliesBackpressure) this.#components.pressure.press(item.publisher, this)
  }

  #drop(reason: string, bytes: number): void {
    this.#stats.dropped++
    this.#components.overflow.dropped(1)
    this.#report(reason, bytes)
  }

  #report(reason: string, bytes: number): void {
    const { owner, pattern, overflow } = this
    this.#components.coalescer.note(`overflow ${this.#id} ${reason}`, bytes, (messages, total) =>
      this.#components.emit({ kind: 'overflow', owner, pattern, overflow, reason, messages, bytes: total })
    )
  }

  overrun(): boolean {
    this.#overrun = true
    return true
  }

  #read(item: Queued): Message | undefined {
    const message = this.#messageFilter.read(item, item.message)
    if (message !== undefined) this.#stats.delivered++
    this.#takenSince = this.#backlogSince
    return message
  }

  #take(): Message | undefined {
    for (let item = this.#next(); item !== undefined; item = this.#next()) {
      if (this.#rules.backpressure) this.#relieve()
      const message = this.#read(item)
      if (message !== undefined) return message
    }
    return undefined
  }

  #next(): Queued | undefined {
    const item = this.#queue.shift() ?? this.#restored.shift()
    if (this.#spill !== undefined && this.#restored.length === 0 && !this.#queue.pressed) this.#spill.refill()
    return item
  }

  #relieve(): void {
    while (this.#parked.length > 0 && this.#queue.push(this.#parked.peek()!, sizeOf(this.#parked.peek()!)))
      this.#parked.shift()
    if (this.#queue.pressed) return
    this.#overrun = false
    this.#components.pressure.release(this)
    this.onCapacity?.()
  }

  [Symbol.asyncIterator](): PollingIterator {
    const poll = (): Message | undefined => (this.#closed ? undefined : this.#take())
    const iterator: PollingIterator = {
      poll,
      backlogSince: () => this.#takenSince,
      next: () => {
        const message = poll()
        if (message !== undefined) return Promise.resolve({ done: false, value: message })
        if (this.#closed) return Promise.resolve({ done: true, value: undefined })
        return this.#waiting.wait(iterator)
      },
      return: () => {
        this.#waiting.leave(iterator)
        return Promise.resolve({ done: true, value: undefined })
      }
    }
    return iterator
  }

  close(): Promise<void> {
    if (this.#closed) return Promise.resolve()
    this.#closed = true
    this.#components.closed(this)
    this.#components.pressure.release(this)
    this.#spill?.close(!this.#components.stopping())
    this.#queue.clear()
    this.#parked.clear()
    this.#aborter.abort(new MeshError('ERR_ABORTED', `The subscription to "${this.pattern}" was closed.`))
    this.#waiting.end()
    return Promise.resolve()
  }

  unsubscribe(): Promise<void> {
    return this.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  stats(): SubscriptionStats {
    return {
      ...this.#stats,
      ...this.#messageFilter.counts,
      queued: this.#queue.length + this.#parked.length + this.#restored.length + (this.#spill?.length ?? 0),
      queuedBytes: this.#queue.bytes + this.#parked.bytes
    }
  }
}
