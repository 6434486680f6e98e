/** Implements `publish()` calls that wait for subscribers and their acknowledgements. */

import type { Message } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { RAFT } from '../../protocols/raft/constants.ts'
import type { IntrusiveSetMember } from '../base/core/collections/intrusive-set.ts'
import { IntrusiveSet } from '../base/core/collections/intrusive-set.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import { plural } from '../base/plural.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { PublishResult } from '../messaging/types.ts'
import { isOrdered } from './common/options.ts'
import type { Publication } from './common/publication.ts'
import type { PublishOptions } from './common/types.ts'
import type { Cursor } from './cursor/core/cursor.ts'
import type { Cursors } from './cursor/cursors.ts'
import { isInHandler } from './publisher.ts'
import type { QueueDispatcher } from './queue/queue-dispatcher.ts'
import type { ReplicatedWay } from './replicated/replicated-way.ts'
import type { OrderedPublisher } from './replicated/total-order/ordered-publisher.ts'
import type { WayContext } from './way.ts'

export interface PublishAckTrackerComponents extends WayContext {
  ordered: OrderedPublisher | undefined
  cursors: Cursors
  replicated: Pick<ReplicatedWay, 'topics'>
  queues: Pick<QueueDispatcher, 'subscribers'>
}

/** Counts from the last progress of the publication, or of those that it waits behind. */
const DEFAULT_TIMEOUT_MS = 5_000
const NEVER = Number.NEGATIVE_INFINITY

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
    const { clock, publisher, routes, limits, membership, rendezvous } = this.#c
    const { timeout = DEFAULT_TIMEOUT_MS, signal } = options
    const publication = publisher.encode(message)
    const { topic } = publication
    publication.isFromHandler = isInHandler()
    if (!membership.isJoined && !isOrdered(message) && options.durable !== 'replicated')
      publication.awaitsJoin = target === 'known' ? 'always' : 'first'
    const wanted = target === 'known' ? 0 : target
    const reach = new PendingPublish(message.id, topic, wanted, clock, limits.grace)
    const expire = (): void => {
      const lacksSubscribers = reach.transfer === undefined && !membership.isJoined
      if (lacksSubscribers || rendezvous.join.holds(publication)) {
        reach.settled.reject(membership.notJoined())
        publisher.release(publication)
        return
      }
      const cause = reach.transfer?.describe?.() ?? ''
      const missed = reach.wanted > 0 ? `did not reach ${plural(reach.wanted, 'subscription')}` : 'was not dispatched'
      reach.fail(reach.late, `The publication to "${topic}" ${missed} within ${timeout} ms.${cause}`)
    }
    const timeLeft = (): number =>
      options.timeout === undefined
        ? Math.max(reach.transfer?.timeLeft() ?? 0, publisher.outages.timeLeft(routes.of(topic)))
        : 0
    const timer = afterTimeLeft(clock, timeout, timeLeft, expire)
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
    return (
      this.#c.publisher.known(topic) + this.#cursorsOf(topic).filter((one) => !this.#c.cursors.isCounted(one)).length
    )
  }

  #cursorsOf(topic: string): Cursor[] {
    const { table, isPresent } = this.#c.cursors
    return table.match(topic).filter(isPresent)
  }

  #present<T extends { peer: string }>(readers: readonly T[]): T[] {
    return readers.filter(({ peer }) => !this.#c.view.isAbsent(peer))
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
    const { acknowledgements, view, self, ordered, links, host, clock } = this.#c
    const { topic } = publication
    const interested = [...this.#present(view.table.match(topic)), ...this.#c.cursors.subscribedPeers(topic)].map(
      ({ peer }) => peer
    )
    const peers = new Set([self, ...interested])
    let left = peers.size
    const token = acknowledgements.ask(peers, (peer, many) => reach.onAcknowledged(peer, many, --left))
    const timeLeft = (): number => {
      const moved =
        reach.result.sequence === undefined
          ? host.connected().map((peer) => links.movedAt(peer))
          : acknowledgements.pending(token).map((peer) => links.movedAt(peer, RAFT))
      return Math.max(...moved) + ms - clock.monotonic()
    }
    // Until the commit, the proposal's own timeout keeps unrelated traffic from prolonging the wait.
    reach.transfer = { timeLeft }
    try {
      reach.late = 'ERR_NO_QUORUM'
      const committed = ordered!.publish(message, publication, token, options)
      // An acknowledgement can overtake the leader's reply. The message is then committed, and its number will follow.
      await Promise.race([committed, reach.settled.promise])
      reach.result.sequence = await committed
      reach.late = 'ERR_TIMEOUT'
      reach.sent(self, this.#c.queues.subscribers(topic), 'group', left)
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
    const { acknowledgements, publisher, view, self, cursors, transit, clock } = this.#c
    let left = 0
    const onAcknowledged = (peer: string, subscribers: number) => reach.onAcknowledged(peer, subscribers, --left)
    const assign = (): void => {
      const once = this.#present(view.table.match(topic)).map(({ peer }) => peer)
      const counted = cursors.table.match(topic).filter(cursors.isCounted)
      // A subscription on this node has the publication once it is dispatched.
      readers = (options.waitFor === undefined ? counted : this.#cursorsOf(topic)).filter(
        (one) => !(one.local && cursors.isCounted(one))
      )
      left = once.length + readers.length
      const early = publication.ways === undefined ? 0 : readers.length + publication.local
      if (wantsKnown) reach.wanted = publisher.known(topic, publication.ways) + early
      tokens.once = acknowledgements.ask(once, onAcknowledged)
    }
    const tokens = { once: 0, assign }
    let readers: Cursor[] = []
    let unwatch: (() => void) | undefined
    reach.transfer = {
      timeLeft: () => publisher.timeLeftFor(publication, ms),
      describe: () => publisher.describeWait(publication).text
    }
    try {
      const dispatched = await Promise.race([publisher.submit(publication, tokens, options, ms), reach.settled.promise])
      if (!('local' in dispatched)) return
      const timeLeft = transit.wait(ms)
      const lacking = (): Cursor[] => readers.filter(({ received }) => received < dispatched.sequence)
      const asked = (): string[] => [
        ...acknowledgements.pending(tokens.once),
        ...lacking().map(({ owner }) => owner.peer)
      ]
      // A subscription that is working off a backlog is making progress towards the publication.
      const movedAt = (): number =>
        lacking().reduce((latest, one) => Math.max(latest, one.movedAt, heldUntil(one)), NEVER)
      // Causal order may hold the publication back for as long as the publisher of a predecessor is reconnecting.
      const releasedBy = clock.monotonic() + this.#c.limits.resumeTimeout + ms
      const heldUntil = (one: Cursor): number =>
        cursors.senders.get(one.owner.peer)?.frames.heldBytes ? Math.min(releasedBy, clock.monotonic()) : NEVER
      const unsent = (): string[] =>
        lacking().flatMap(({ state, received, sent, owner }) =>
          state === 'behind' || received < sent ? [owner.peer] : []
        )
      reach.transfer = {
        timeLeft: () =>
          Math.max(timeLeft(asked()), transit.timeLeftToSend(unsent(), ms), movedAt() + ms - clock.monotonic()),
        describe: () => transit.describe(asked(), publication.size)
      }
      reach.sent(self, dispatched.local + dispatched.groups, dispatched.path, left)
      unwatch = cursors.watch(readers, dispatched, (peer, outcome) => {
        // The call would not have counted that subscription a moment later.
        if (outcome === 'left' && options.waitFor === undefined) reach.wanted--
        onAcknowledged(peer, Number(outcome === 'reached'))
      })
      await reach.settled.promise
    } finally {
      unwatch?.()
      // The publication may still be waiting, and must not ask anyone after this.
      tokens.assign = () => {}
      acknowledgements.forget(tokens.once)
    }
  }
}

/** Collects the acknowledgements of one publication and settles its result. */
class PendingPublish implements IntrusiveSetMember {
  setIndex = -1
  readonly result: PublishResult
  readonly settled = Promise.withResolvers<PublishResult>()
  /** The error code to use on timeout. */
  late: 'ERR_TIMEOUT' | 'ERR_NO_QUORUM' = 'ERR_TIMEOUT'
  /** The number of subscriptions to reach. */
  wanted: number
  /** The transfer that the publication currently waits for. */
  transfer: { timeLeft(): number; describe?(): string } | undefined
  readonly #clock: Clock
  readonly #grace: number
  /** Each peer's place in `result.peers`. */
  readonly #indexes = new Map<string, number>()
  #left = 0
  #timer: Timer | undefined

  constructor(id: string, topic: string, wanted: number, clock: Clock, grace: number) {
    this.result = { id, topic, path: 'local', subscribers: 0, peers: [], acknowledged: true }
    this.wanted = wanted
    this.#clock = clock
    this.#grace = grace
    // The promise may reject before it is awaited.
    this.settled.promise.catch(() => {})
  }

  get met(): boolean {
    return this.result.subscribers >= this.wanted
  }

  /** Records that the message reached `local` subscriptions here and that `asked` answers are expected. */
  sent(self: string, local: number, path: PublishResult['path'], asked: number): void {
    this.result.path = path
    this.#left = asked
    if (local > 0) this.#add(self, local)
    this.#evaluate()
  }

  onAcknowledged(peer: string, subscribers: number, left: number): void {
    this.#left = left
    if (subscribers > 0) this.#add(peer, subscribers)
    this.#evaluate()
  }

  #add(peer: string, subscribers: number): void {
    this.result.subscribers += subscribers
    const index = this.#indexes.get(peer) ?? this.result.peers.push({ peer, subscribers: 0 }) - 1
    this.#indexes.set(peer, index)
    this.result.peers[index]!.subscribers += subscribers
  }

  /** Once the target is met, a short grace period lets the remaining peers appear in the result. */
  #evaluate(): void {
    if (this.#left === 0 && this.met) this.settled.resolve(this.result)
    else if (this.#left === 0) {
      this.fail(
        'ERR_NO_RESPONDERS',
        `The publication to "${this.result.topic}" reached ${this.result.subscribers} of ${this.wanted} subscriptions.`
      )
    } else if (this.met) this.#timer ??= this.#clock.after(this.#grace, () => this.settled.resolve(this.result))
  }

  fail(
    code: 'ERR_NO_RESPONDERS' | 'ERR_TIMEOUT' | 'ERR_NO_QUORUM' | 'ERR_ABORTED' | 'ERR_STOPPED',
    message: string,
    cause?: unknown
  ): void {
    this.settled.reject(new MeshError(code, message, { cause, details: { evidence: this.result } }))
  }

  end(): void {
    this.#timer?.cancel()
  }
}
