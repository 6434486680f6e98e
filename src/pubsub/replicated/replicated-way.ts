/**
 * The replicated way: a publication is committed in a consensus group, and subscribers read it from there. The group is
 * either the control plane's topics group, or one that assigns a total order. A commit is asynchronous, so this way has
 * no sender on the topics' routes.
 */

import { MeshError } from '../../../protocols/errors.ts'
import type { Store } from '../../storage/types.ts'
import type { Memory, SubscribeOptions } from '../common/types.ts'
import type { QueueGroupStatus } from '../core/queue-types.ts'
import type { Cursors } from '../cursor/cursors.ts'
import type { PositionStorage } from '../reader/position-store.ts'
import type { ReaderWay } from '../reader/reader-way.ts'
import type { OpenSubscription } from '../subscription/open-subscription.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { Subscribed, SubscribeRequest, Way, WayContext } from '../way.ts'
import type { QueuesOf } from './client/submitter.ts'
import { OrderedCursors } from './cursors.ts'
import { ReplicatedTopics } from './replicated-topics.ts'
import { OrderedPublications } from './total-order/ordered-publications.ts'

export class ReplicatedWay implements Way {
  /** Both are undefined on a node without consensus groups. */
  readonly ordered: OrderedPublications | undefined
  readonly #topics: ReplicatedTopics | undefined
  readonly #c: WayContext
  readonly #cursors: Cursors
  readonly #logs: ReaderWay
  /** The open subscriptions whose position the topics group keeps. */
  readonly #held = new Set<ReliableSubscription>()
  #store: Store | undefined

  constructor(context: WayContext, cursors: Cursors, logs: ReaderWay, queuesOf: QueuesOf) {
    const { ordering, replication } = context
    this.#c = context
    this.#cursors = cursors
    this.#logs = logs
    this.ordered =
      ordering &&
      new OrderedPublications({ ...context, ordering, subscribedPeers: (topic) => cursors.subscribedPeers(topic) })
    this.#topics = replication && new ReplicatedTopics(context, replication, queuesOf)
  }

  /** Throws `ERR_NO_CONSENSUS`. */
  get topics(): ReplicatedTopics {
    if (this.#topics !== undefined) return this.#topics
    throw new MeshError('ERR_NO_CONSENSUS', "durable: 'replicated' requires a control plane.")
  }

  open({ store }: Memory): void {
    this.#store = store
  }

  /** Opens a subscription with `durable: 'replicated'`. It reads nothing until it holds its position. */
  subscribe(request: SubscribeRequest): Subscribed {
    const { pattern, options, owner } = request
    const { self, emit } = this.#c
    const { topics } = this
    const subscription = new ReliableSubscription(request, this.#c)
    subscription.handOver = (saved) => topics.track(position.release(saved))
    subscription.signal.addEventListener('abort', () => this.#held.delete(subscription))
    // The position exists, so a deployment need not wait for the old process before it stops that process.
    const { promise: standby, resolve } = Promise.withResolvers<void>()
    const report = (released: boolean): void =>
      emit({ kind: 'subscription-standby', owner, pattern, name: options.name!, released })
    let hasWaited = false
    const position = topics.positionOf(subscription, options, () => {
      hasWaited = true
      report(false)
      // The holder may have ended before any publisher heard of it.
      this.#cursors.park({
        kind: 'replicated',
        peer: self,
        agent: owner,
        name: options.name!,
        pattern,
        seeks: false,
        idle: 0
      })
      resolve()
    })
    const reading = position.acquire().then(() => {
      subscription.signal.throwIfAborted()
      if (hasWaited) report(true)
      return this.#read(subscription, options, this.#logs.feed(subscription, options, position), position)
    })
    reading.catch((error) => subscription.fail(error))
    this.#held.add(subscription)
    return { subscription, announce: () => Promise.race([reading, standby]) }
  }

  /** Makes a subscription of any way read the consensus groups. Resolves once it does so and is announced. */
  join(subscription: OpenSubscription, options: SubscribeOptions, announce: () => Promise<void>): Promise<void> {
    if (this.#held.has(subscription as ReliableSubscription)) return announce()
    return this.#read(subscription, options, announce, options.durable === true ? this.#store : undefined)
  }

  async #read(
    subscription: OpenSubscription,
    options: SubscribeOptions,
    announce: () => Promise<void>,
    storage: PositionStorage | undefined
  ): Promise<void> {
    // A queue group gets totally ordered publications from their publishers' logs.
    const ordered = options.queue === undefined ? this.ordered : undefined
    await Promise.all([
      this.#topics?.join(subscription, options, storage),
      ordered?.join(subscription, options, announce, storage) ?? announce()
    ])
  }

  /** Resolves once the subscription's cursors are stored. */
  async leave(subscription: OpenSubscription): Promise<void> {
    const results = await Promise.allSettled([this.ordered?.leave(subscription), this.#topics?.leave(subscription)])
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  /** Deletes the stored cursors of a closed subscription. */
  async forget(subscription: OpenSubscription, { durable, name }: SubscribeOptions): Promise<void> {
    if (durable === 'replicated') await this.topics.forget(subscription)
    else if (durable) await new OrderedCursors(this.#store!, subscription.owner, name!).forget()
  }

  /** See `ReplicatedTopics.keepLetter`. */
  keepLetter(...letter: Parameters<ReplicatedTopics['keepLetter']>): Promise<string | undefined> {
    return this.topics.keepLetter(...letter)
  }

  /** Whether a publication or a handler's work would be lost with this process. */
  get busy(): boolean {
    return (this.#topics?.publisher.submitter.pending ?? 0) > 0 || this.#held.values().some(({ busy }) => busy)
  }

  /** Lets each loop finish its message, and then passes the position on. */
  finish(): void {
    for (const subscription of [...this.#held]) subscription.finishBacklog().catch(() => {})
  }

  backlogs(): [queue: string, messages: number][] {
    return this.#topics?.backlogs() ?? []
  }

  statuses(): [queue: string, status: QueueGroupStatus][] {
    return this.#topics?.statuses() ?? []
  }

  drain(): number {
    return this.ordered?.publisher.pending ?? 0
  }

  async stop(): Promise<void> {
    this.ordered?.stop()
    await this.#topics?.stop(this.#c.stopped.reason as MeshError)
  }
}
