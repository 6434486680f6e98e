import { MeshError } from '../../../protocols/errors.ts'
import { readBatch } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME, QUEUE_GROUPS_SINCE, QUEUE_GROUPS_VERSION } from '../../../protocols/publish-subscribe/constants.ts'
import type { HeadTable } from '../../../protocols/publish-subscribe/head-slots.ts'
import type { QueueAssignment, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { decodeAssignment, encodeReport } from '../../../protocols/publish-subscribe/queue-codec.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { QueueLimits } from '../../base/core/watermarks.ts'
import type { Charges } from '../../delivery/core/failure-policy.ts'
import type { Link } from '../../links/types.ts'
import type { PubSubLimits } from '../common/limits.ts'
import { deliveryOf } from '../common/options.ts'
import { randomId } from '../common/random-id.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import type { PubSubComponents, SubscribeOptions } from '../common/types.ts'
import type { QueueInterest } from '../core/interest.ts'
import type { QueueDropReason, Settled } from '../core/queue-types.ts'
import { QUEUES_KEY, SUBSCRIPTION_PREFIX } from '../interest/interest-view.ts'
import type { MessageFilterComponents } from '../subscription/message-filter.ts'
import type { Task } from './core/queue-worker.ts'
import type { QueueDispatcher } from './queue-dispatcher.ts'
import { QueueSubscription } from './queue-subscription.ts'

export interface QueueMembersComponents
  extends Pick<PubSubComponents, 'membership' | 'clock' | 'rng' | 'codec' | 'emit'> {
  readonly self: string
  readonly admission: TopicAuthorizer
  readonly coalescer: MessageFilterComponents['coalescer']
  readonly limits: PubSubLimits
  readonly dispatcher: QueueDispatcher
  readonly stopped: AbortSignal
  dropped(queue: string, messages: number, reason: QueueDropReason): void
  gaveUp(queue: string, task: Task, charges: Charges): void
}

/** Subscriber side of queue groups: announces this node's members and routes frames to and from them. */
export class QueueMembers {
  readonly #c: QueueMembersComponents
  readonly #members = new Map<number, QueueSubscription>()
  /** Reports go back over the link that carried the publisher's latest assignment. */
  readonly #links = new Map<string, Link>()
  #draining = false

  constructor(components: QueueMembersComponents) {
    this.#c = components
    components.membership.set(QUEUES_KEY, QUEUE_GROUPS_VERSION)
  }

  get size(): number {
    return this.#members.size
  }

  all(): QueueSubscription[] {
    return [...this.#members.values()]
  }

  /** Creates a member. Other nodes learn of it through `announce`. */
  open(
    pattern: string,
    options: SubscribeOptions & { queue: string },
    limits: QueueLimits,
    owner: string,
    closed: (subscription: QueueSubscription) => Promise<void>,
    forgotten: (subscription: QueueSubscription) => Promise<void>
  ): { subscription: QueueSubscription; announce: () => Promise<void> } {
    const { self, membership, dispatcher, rng, stopped } = this.#c
    const { queue } = options
    const member = randomId(rng)
    const since = Math.floor(this.#c.clock.now())
    const key = `${SUBSCRIPTION_PREFIX}q${member.toString(36)}`
    const interest: QueueInterest = { pattern, queue, member, delivery: deliveryOf(options) }
    const subscription: QueueSubscription = new QueueSubscription(interest, options, limits, owner, {
      ...this.#c,
      report: (peer, report) => this.#report(peer, report),
      isChosen: (topic, bytes) => this.#choose(queue, topic, bytes) === member,
      hasPeers: (topic) => dispatcher.members(queue, topic).length > 1,
      gaveUp: (task, charges) => this.#c.gaveUp(queue, task, charges),
      dropped: (messages, reason) => this.#c.dropped(queue, messages, reason),
      abandoned: ({ publisher, topic }) =>
        dispatcher.lost({ queue, publisher, reason: 'closed', messages: 1, topics: [[topic, 0]] }),
      closed: () => {
        this.#members.delete(member)
        dispatcher.set(self, key, undefined)
        if (!stopped.aborted) membership.delete(key)
        return closed(subscription)
      },
      forgotten: () => forgotten(subscription)
    })
    this.#members.set(member, subscription)
    if (this.#draining) subscription.drain()
    dispatcher.set(self, key, interest)
    const announce = async (): Promise<void> => {
      const signal = AbortSignal.any([subscription.signal, stopped])
      signal.throwIfAborted()
      // A publisher without queue groups reads this entry as a plain subscription.
      const entry = {
        pattern,
        count: 1,
        linked: true,
        since,
        queue,
        member,
        acknowledges: interest.delivery === 'at-least-once'
      }
      await membership.announced(membership.set(key, entry), { signal })
      signal.throwIfAborted()
    }
    return { subscription, announce }
  }

  /** Handles an `assign` frame. Throws `ERR_MALFORMED`. */
  frame(link: Link, body: Uint8Array): void {
    this.#links.set(link.peer, link)
    this.assigned(link.peer, decodeAssignment(body))
  }

  assigned(peer: string, assignment: QueueAssignment): void {
    const { session, member, round, messages } = assignment
    const subscription = this.#members.get(member)
    // Handovers ignore credit, so they need a bound of their own.
    const hasCapacity = messages.length === 0 || (subscription?.bufferedBytes ?? 0) < 2 * this.#c.limits.queue.bytes
    if (subscription !== undefined && hasCapacity) {
      subscription.assigned(peer, assignment, this.supports(peer, 'failures'))
      return
    }
    const state = subscription === undefined ? 'closed' : 'draining'
    const outcomes = messages.map(({ tag }) => [tag, 'returned'] as const)
    this.#report(peer, { session, member, round, state, want: 0, complete: state === 'closed', outcomes })
  }

  supports(peer: string, feature: keyof typeof QUEUE_GROUPS_SINCE): boolean {
    const version = this.#c.membership.member(peer)?.entries.get(QUEUES_KEY)?.value
    return peer === this.#c.self || (typeof version === 'number' && version >= QUEUE_GROUPS_SINCE[feature])
  }

  /** Reports a loss to one at-least-once member on this node. Returns false if there is none that will read it. */
  missed({ queue, publisher, reason, messages, topics }: Missed): boolean {
    const isAffected = (one: QueueSubscription): boolean =>
      one.queue === queue && one.throwsOnGap && topics.some(([topic]) => matches(one.pattern, topic))
    const member = this.#draining ? undefined : this.#members.values().find(isAffected)
    member?.gap(publisher, reason, messages)
    return member !== undefined
  }

  /** Gives another node's publication to a member of the group on this node. Returns false if there is none. */
  replay(queue: string, publisher: string, topic: string, bytes: Uint8Array, settled: Settled): boolean {
    const member = this.#members.values().find((one) => one.queue === queue && matches(one.pattern, topic))
    member?.replay(publisher, topic, bytes, settled)
    return member !== undefined
  }

  /**
   * Offers a plain batch to the members if its publisher does not support queue groups. Returns how many took a
   * message.
   */
  offerPlain(publisher: string, batch: Uint8Array, heads?: HeadTable): number {
    if (this.#members.size === 0) return 0
    const known = this.#c.membership.member(publisher)
    if (known === undefined || known.version === 0 || known.entries.has(QUEUES_KEY)) return 0
    let reached = 0
    readBatch(
      batch,
      (topic, bytes) => {
        for (const member of this.#members.values()) if (member.offerShared(publisher, topic, bytes)) reached++
      },
      heads
    )
    return reached
  }

  closed(link: Link): void {
    if (this.#links.get(link.peer) !== link) return
    this.#links.delete(link.peer)
    for (const member of this.#members.values()) member.unlinked(link.peer)
  }

  down(peer: string, mayReturn: boolean): void {
    for (const member of this.#members.values()) member.down(peer, mayReturn)
  }

  /** Stops the members from taking work from other nodes. */
  drain(): void {
    this.#draining = true
    for (const member of this.#members.values()) member.drain()
  }

  /** Whether a loop is still working on a message. */
  get busy(): boolean {
    return this.#members.values().some(({ busy }) => busy)
  }

  /** Rendezvous hashing: nodes that know the same members choose the same one. */
  #choose(queue: string, topic: string, bytes: Uint8Array): number | undefined {
    const key = hashText(Buffer.from(bytes).toString('latin1'))
    let best: { member: number; score: number } | undefined
    for (const { peer, member } of this.#c.dispatcher.members(queue, topic)) {
      const score = affinity(key, memberHash(peer, String(member)))
      if (best === undefined || score > best.score) best = { member, score }
    }
    return best?.member
  }

  #report(peer: string, report: QueueReport): void {
    if (peer === this.#c.self) {
      this.#c.dispatcher.report(peer, report)
      return
    }
    try {
      this.#links.get(peer)?.send(FRAME.report, encodeReport(report), false)
    } catch (error) {
      // The publisher's next probe makes up for a lost report.
      if (!(error instanceof MeshError)) throw error
    }
  }
}
