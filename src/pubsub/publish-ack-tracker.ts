/** Implements `publish()` calls that wait for subscribers and their acknowledgements. */

import type { Message } from '../../protocols/envelope/message.ts'
import { IntrusiveSet } from '../base/core/intrusive-set.ts'
import type { Clock } from '../base/ports.ts'
import type { PublishResult } from '../messaging/types.ts'
import type { Acknowledgements } from './common/acknowledgements.ts'
import { isOrdered } from './common/options.ts'
import type { Publication } from './common/publication.ts'
import type { PublishOptions } from './common/types.ts'
import type { InterestView } from './interest/interest-view.ts'
import type { Rendezvous } from './interest/rendezvous.ts'
import type { LogManager } from './log/log-manager.ts'
import { PendingPublish } from './pending-publish.ts'
import type { Publisher } from './publisher.ts'
import type { QueueDispatcher } from './queue/queue-dispatcher.ts'
import type { ReplicatedWay } from './replicated/replicated-way.ts'
import type { OrderedPublisher } from './replicated/total-order/ordered-publisher.ts'

export interface PublishAckTrackerComponents {
  self: string
  clock: Clock
  view: InterestView
  acknowledgements: Acknowledgements
  publisher: Publisher
  ordered: OrderedPublisher | undefined
  /** Log readers count as subscriptions. */
  logs: Pick<LogManager, 'readers' | 'watch'>
  replicated: Pick<ReplicatedWay, 'topics'>
  grace: number
  rendezvous: Pick<Rendezvous, 'holds'>
  queues: Pick<QueueDispatcher, 'count'>
}

const DEFAULT_TIMEOUT_MS = 5_000

export class PublishAckTracker {
  readonly #c: PublishAckTrackerComponents
  readonly #waiting = new Set<() => void>()
  readonly #open = new IntrusiveSet<PendingPublish>()

  constructor(components: PublishAckTrackerComponents) {
    this.#c = components
  }

  /** Called when local or remote subscriptions change. */
  changed(): void {
    for (const check of [...this.#waiting]) check()
  }

  /** `target` is a number of subscriptions, or all that are known when the message is dispatched. */
  async publish(message: Message, target: number | 'known', options: PublishOptions): Promise<PublishResult> {
    const { clock, publisher, grace } = this.#c
    const { timeout = DEFAULT_TIMEOUT_MS, signal } = options
    const publication = publisher.encode(message)
    const { topic } = publication
    const wanted = target === 'known' ? 0 : target
    const reach = new PendingPublish(message.id, topic, wanted, clock, grace)
    const expire = () =>
      reach.fail(
        reach.late,
        `The publication to "${topic}" did not reach ${reach.wanted} subscriptions within ${timeout} ms.`
      )
    const timer = clock.after(timeout, expire)
    this.#open.add(reach)
    const abort = () => reach.fail('ERR_ABORTED', 'The publication was aborted.', signal?.reason)
    if (signal?.aborted) abort()
    signal?.addEventListener('abort', abort, { once: true })
    try {
      const { promise } = reach.settled
      if (this.#known(topic) < wanted) await Promise.race([this.#subscribers(topic, wanted, promise), promise])
      // The commit stands for the acknowledgements.
      if (options.durable === 'replicated') return await this.#c.replicated.topics.publisher.publish(message, options)
      if (isOrdered(message)) await this.#askOrdered(reach, message, publication, options, timeout)
      else await this.#ask(reach, publication, options, timeout, target === 'known')
      return await reach.settled.promise
    } finally {
      this.#open.delete(reach)
      timer.cancel()
      reach.end()
      signal?.removeEventListener('abort', abort)
    }
  }

  stop(): void {
    for (const reach of this.#open.values()) reach.fail('ERR_STOPPED', 'Publish-subscribe has stopped.')
  }

  #known(topic: string): number {
    // Subscribers outside the view become known once they are asked for.
    this.#c.rendezvous.holds(topic)
    return this.#c.publisher.known(topic) + this.#c.logs.readers(topic)
  }

  /** Resolves once `wanted` subscriptions are known. Stops watching when `settled` settles. */
  #subscribers(topic: string, wanted: number, settled: Promise<unknown>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const check = () => {
      if (this.#known(topic) < wanted) return
      this.#waiting.delete(check)
      resolve()
    }
    this.#waiting.add(check)
    const forget = () => void this.#waiting.delete(check)
    settled.then(forget, forget)
    return promise
  }

  /** Each node, including this one, acknowledges when it reads the message from the group's log. */
  async #askOrdered(
    reach: PendingPublish,
    message: Message,
    publication: Publication,
    options: PublishOptions,
    ms: number
  ): Promise<void> {
    const { acknowledgements, view, self, ordered } = this.#c
    const { topic } = publication
    const interested = [...view.table.match(topic), ...view.reliableOf(topic)].map(({ peer }) => peer)
    const peers = new Set([self, ...interested])
    let left = peers.size
    const token = acknowledgements.ask(peers, (peer, many) => reach.onAcknowledged(peer, many, --left))
    try {
      reach.late = 'ERR_NO_QUORUM'
      const committed = ordered!.publish(message, publication, token, { ...options, timeout: ms })
      // An acknowledgement can overtake the leader's reply. The message is then committed, and its number will follow.
      await Promise.race([committed, reach.settled.promise])
      reach.result.sequence = await committed
      reach.late = 'ERR_TIMEOUT'
      reach.sent(self, this.#c.queues.count(topic), 'group', left)
      await reach.settled.promise
    } finally {
      acknowledgements.forget(token)
    }
  }

  async #ask(
    reach: PendingPublish,
    publication: Publication,
    options: PublishOptions,
    ms: number,
    wantsKnown: boolean
  ): Promise<void> {
    const { topic } = publication
    const { acknowledgements, publisher, view, self, logs } = this.#c
    let left = 0
    const onAcknowledged = (peer: string, subscribers: number) => reach.onAcknowledged(peer, subscribers, --left)
    const assign = (): void => {
      const once = view.table.match(topic).map(({ peer }) => peer)
      const reliable = view.reliableOf(topic).map(({ peer }) => peer)
      left = once.length + reliable.length
      if (wantsKnown) reach.wanted = publisher.known(topic)
      tokens.once = acknowledgements.ask(once, onAcknowledged)
      tokens.reliable = acknowledgements.ask(reliable, onAcknowledged)
    }
    const tokens = { once: 0, reliable: 0, assign }
    let unwatch: (() => void) | undefined
    try {
      const dispatched = await Promise.race([
        publisher.submit(publication, tokens, { ...options, timeout: ms }),
        reach.settled.promise
      ])
      if (!('local' in dispatched)) return
      const { readers, begin } = logs.watch(topic, dispatched.sequence, (peer) => onAcknowledged(peer, 1))
      left += readers
      reach.sent(self, dispatched.local + dispatched.groups, dispatched.path, left)
      unwatch = begin()
      await reach.settled.promise
    } finally {
      unwatch?.()
      // The publication may still be waiting, and must not ask anyone after this.
      tokens.assign = () => {}
      acknowledgements.forget(tokens.once)
      acknowledgements.forget(tokens.reliable)
    }
  }
}
