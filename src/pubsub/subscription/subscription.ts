/** An at-most-once subscription with a bounded queue. */

import { type Head, joinedLength } from '../../../protocols/envelope/header/head.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { BoundedQueue } from '../../base/core/flow/bounded-queue.ts'
import { OVERFLOW_RULES, type OverflowRules } from '../../base/core/flow/overflow.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { SubscribeOptions, SubscriptionOverflow } from '../common/types.ts'
import { type BacklogIterator, STORED } from './backlog.ts'
import type { Backpressure, PressureSource } from './backpressure.ts'
import type { MessageFilterComponents } from './message-filter.ts'
import { OpenSubscription, type SubscribeRequest } from './open-subscription.ts'
import { SubscriptionSpill } from './subscription-spill.ts'

export interface SubscriptionComponents extends MessageFilterComponents {
  readonly pressure: Backpressure
  readonly overflow: SubscriptionOverflow
  /** Once the node is stopping, spilled messages are kept for its next run. */
  readonly stopped: AbortSignal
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
export class LocalSubscription extends OpenSubscription implements PressureSource {
  readonly acknowledges = false
  readonly busy = false
  readonly #overflow: NonNullable<SubscribeOptions['overflow']>
  readonly #rules: OverflowRules
  readonly #id = ++serial
  readonly #queue: BoundedQueue<Queued>
  readonly #parked: BoundedQueue<Queued>
  readonly #components: SubscriptionComponents
  readonly #spill: SubscriptionSpill | undefined
  /** The part of a batch from disk that did not fit in the queue. */
  #restored: Queued[] = []
  /** No unread message is older. It is reset only when the queue is empty, so a burst reads the clock once. */
  #backlogSince = STORED
  /** Its value when the latest message was taken. */
  #takenSince = STORED
  #overrun = false

  constructor(request: SubscribeRequest, components: SubscriptionComponents) {
    super(request, components)
    const { options, limits } = request
    this.#overflow = options.overflow ?? 'drop-oldest'
    this.#components = components
    const parked = { ...limits, maxQueue: { messages: MAX_PARKED, bytes: limits.maxQueue.bytes } }
    this.#parked = new BoundedQueue(parked, 'reject', () => {})
    this.#rules = OVERFLOW_RULES[this.#overflow]
    this.#queue = new BoundedQueue(limits, this.#rules.queue, (_item, bytes) => this.#drop('queue-full', bytes))
    if (this.#rules.divertTo !== 'disk') return
    this.#spill = new SubscriptionSpill(components.overflow, request, {
      lost: (bytes) => this.#drop('spill-failed', bytes),
      restored: (publications) => this.#restore(publications)
    })
  }

  /** Whether it is applying backpressure. */
  get appliesBackpressure(): boolean {
    return this.#rules.backpressure && this.#queue.pressed && !this.#overrun
  }

  get paced(): boolean {
    return this.#rules.backpressure
  }

  get full(): boolean {
    return this.#queue.pressed
  }

  /** Queues a message from a group's log. The reader paces itself, so no backpressure is needed. */
  offerOrdered(publisher: string, topic: string, bytes: Uint8Array): boolean {
    if (this.isClosed) return false
    this.counts.received++
    this.#backlogSince = STORED
    this.#receive(queued(publisher, topic, bytes), false)
    return false
  }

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
    if (this.isClosed) return
    this.counts.received++
    if (this.#queue.length + this.#restored.length === 0) this.#backlogSince = this.#components.pressure.backlogSince()
    if (!this.filter.refuses(item)) this.#receive(item, isRemote)
  }

  #receive(item: Queued, isRemote: boolean): void {
    const message = this.filter.admit(item)
    if (message === false) return
    item.message = message
    if (this.waiting.first !== undefined && !this.#spill?.active) {
      const next = this.#read(item)
      if (next !== undefined) this.waiting.answer(next)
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
    const message = item.message ?? this.filter.decode(item)
    const { overflow } = this.#components
    return message !== undefined && overflow.redirect(this.owner, item.topic, message, this.request.options.redirect!)
  }

  /** Queues what was read from disk, and wakes the loops that were waiting for it. */
  #restore(publications: readonly QueuedPublication[]): void {
    if (publications.length > 0) this.#backlogSince = STORED
    for (const { publisher, topic, bytes } of publications) {
      const item = queued(publisher, topic, bytes)
      if (this.#restored.length > 0 || !this.#queue.push(item, sizeOf(item))) this.#restored.push(item)
    }
    while (this.waiting.first !== undefined) {
      const next = this.#take()
      if (next === undefined) return
      this.waiting.answer(next)
    }
  }

  #admit(item: Queued, isRemote: boolean): void {
    const length = sizeOf(item)
    const taken = this.#parked.length === 0 && this.#queue.push(item, length)
    if (!taken && (this.#overrun || !this.#parked.push(item, length))) this.#drop('rejected', length)
    if (isRemote && this.appliesBackpressure) this.#components.pressure.press(item.publisher, this)
  }

  #drop(reason: string, bytes: number): void {
    this.counts.dropped++
    this.#components.overflow.dropped(1)
    this.#report(reason, bytes)
  }

  #report(reason: string, bytes: number): void {
    const { owner, pattern } = this
    this.#components.coalescer.note(`overflow ${this.#id} ${reason}`, bytes, (messages, total) =>
      this.#components.emit({
        kind: 'overflow',
        owner,
        pattern,
        overflow: this.#overflow,
        reason,
        messages,
        bytes: total
      })
    )
  }

  overrun(): void {
    this.#overrun = true
  }

  #read(item: Queued): Message | undefined {
    const message = this.filter.read(item, item.message)
    if (message !== undefined) this.counts.delivered++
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
    const poll = (): Message | undefined => (this.isClosed ? undefined : this.#take())
    const iterator: PollingIterator = {
      poll,
      backlogSince: () => this.#takenSince,
      next: () => {
        const message = poll()
        if (message !== undefined) return Promise.resolve({ done: false, value: message })
        return this.isClosed ? this.afterClose() : this.waiting.wait(iterator)
      },
      return: () => {
        this.waiting.leave(iterator)
        return Promise.resolve({ done: true, value: undefined })
      }
    }
    return iterator
  }

  protected async release(): Promise<void> {
    void this.request.left(this)
    this.request.closed(this)
    this.#components.pressure.release(this)
    this.#spill?.close(!this.#components.stopped.aborted)
    this.#queue.clear()
    this.#parked.clear()
  }

  protected queued() {
    const queued = this.#queue.length + this.#parked.length + this.#restored.length + (this.#spill?.length ?? 0)
    return { queued, queuedBytes: this.#queue.bytes + this.#parked.bytes }
  }
}
