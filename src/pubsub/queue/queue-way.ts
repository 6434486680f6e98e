/** The queue way: a publication waits in a backlog at its publisher until an idle member of the group pulls it. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { decodeAssignment, decodeReport, encodeReport } from '../../../protocols/publish-subscribe/queue-codec.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { Link } from '../../links/types.ts'
import { deliveryOf } from '../common/options.ts'
import { randomId } from '../common/random-id.ts'
import type { CursorWay } from '../cursor/cursor-way.ts'
import { type PeerListener, SUBSCRIPTION_PREFIX } from '../interest/interest-view.ts'
import type { FrameHandlers, Subscribed, SubscribeRequest, Way, WayContext } from '../way.ts'
import type { ReceivedAssignment } from './core/queue-worker.ts'
import { type LocalMembers, QueueDispatcher } from './queue-dispatcher.ts'
import { replayTo } from './queue-letters.ts'
import { type MemberHost, QueueSubscription } from './queue-subscription.ts'

/** Announces this node's members and routes frames to and from them. `dispatcher` is the publisher's side. */
export class QueueWay implements Way, MemberHost, LocalMembers {
  readonly dispatcher: QueueDispatcher
  readonly frames: FrameHandlers = {
    [FRAME.assign]: (link, body) => {
      this.#links.set(link.peer, link)
      const { movedAt, frameBeganAt } = link.progress
      const travelTime = movedAt > frameBeganAt ? this.#c.clock.monotonic() - frameBeganAt : 0
      this.assigned(link.peer, { ...this.dispatcher.orphans.admit(link.peer, decodeAssignment(body)), travelTime })
    }
  }
  readonly controlFrames: FrameHandlers = {
    [FRAME.report]: ({ peer }, body) => this.dispatcher.report(peer, decodeReport(body))
  }
  readonly peers: PeerListener = {
    joining: (peer, incarnation) => this.dispatcher.up(peer, incarnation),
    leaving: (peer, incarnation, failed) => this.dispatcher.down(peer, incarnation, failed),
    down: (peer, mayReturn) => {
      if (!mayReturn) this.dispatcher.orphans.ended(peer)
      for (const member of this.#members.values()) member.down(peer, mayReturn)
    },
    absence: (peer) => {
      this.dispatcher.absence(peer)
      if (this.#c.view.isAbsent(peer)) this.#doubt(peer)
    },
    queueMember: (peer, key, member) => this.dispatcher.set(peer, key, member),
    queueVacancy: (peer, vacancy) => this.dispatcher.vacate(peer, vacancy)
  }
  readonly #c: WayContext
  readonly #log: CursorWay
  readonly #members = new Map<number, QueueSubscription>()
  /** Reports go back over the link that carried the publisher's latest assignment. */
  readonly #links = new Map<string, Link>()
  #isLeaving = false

  constructor(context: WayContext, log: CursorWay) {
    this.#c = context
    this.#log = log
    this.dispatcher = new QueueDispatcher(context, log.cursors, this)
  }

  open(): void {
    this.dispatcher.open()
  }

  subscribe(request: SubscribeRequest): Subscribed {
    const { self, announcer, rng } = this.#c
    const { pattern, options } = request
    const member = randomId(rng)
    const created = this.#c.steady.now()
    const key = `${SUBSCRIPTION_PREFIX}q${member.toString(36)}`
    const durable = options.durable === 'replicated'
    let withdraw: (() => void) | undefined
    const forgotten = async (): Promise<void> => {
      await request.forgotten(subscription)
      if (durable) await this.#log.deleteEverywhere({ queue, pattern })
    }
    const closed = (): void => {
      this.#members.delete(member)
      this.dispatcher.set(self, key, undefined)
      withdraw?.()
      request.closed(subscription)
    }
    const subscription: QueueSubscription = new QueueSubscription(
      member,
      { ...request, closed, forgotten },
      this.#c,
      this
    )
    const { queue, acknowledges } = subscription
    this.#members.set(member, subscription)
    if (this.#isLeaving) subscription.drain()
    this.dispatcher.set(self, key, { pattern, queue, member, delivery: deliveryOf(options), isDurable: durable })
    const announce = async (): Promise<void> => {
      subscription.signal.throwIfAborted()
      const entry = announcer.addEntry({ pattern, created, queue, member, acknowledges, durable }, subscription.signal)
      withdraw = entry.withdraw
      await entry.announced
    }
    return { subscription, announce }
  }

  assigned(peer: string, assignment: ReceivedAssignment): void {
    const { session, member, round, messages } = assignment
    const subscription = this.#members.get(member)
    // Handovers ignore credit, so they need a bound of their own.
    const hasCapacity = messages.length === 0 || (subscription?.bufferedBytes ?? 0) < 2 * this.#c.limits.queue.bytes
    if (subscription !== undefined && hasCapacity) {
      subscription.assigned(peer, assignment)
      if (assignment.mode === 'handover' && subscription.acknowledges) this.dispatcher.handedOver(subscription)
      return
    }
    const state = subscription === undefined ? 'closed' : 'draining'
    const outcomes = messages.map(({ tag }) => [tag, 'returned'] as const)
    this.report(peer, { session, member, round, state, want: 0, complete: state === 'closed', outcomes })
  }

  /** Reports a loss to one at-least-once member on this node. Returns false if there is none that will read it. */
  notify({ queue, publisher, reason, messages, topics }: Missed): boolean {
    const isAffected = (one: QueueSubscription): boolean =>
      one.queue === queue && one.acknowledges && topics.some((topic) => matches(one.pattern, topic))
    const member = this.#isLeaving ? undefined : this.#members.values().find(isAffected)
    member?.gap(publisher, reason, messages)
    return member !== undefined
  }

  missed(peer: string, notice: Missed): void {
    this.dispatcher.lostElsewhere({ ...notice, publisher: notice.publisher || peer }, peer)
  }

  /** Gives a dead letter to this group only. Resolves once a member has processed it. */
  replay(queue: string, message: WireMessage): Promise<void> {
    return replayTo({ agent: queue }, message, this.#c.clock.now(), (publisher, topic, bytes, settled) => {
      // Other nodes accept a publication only from its publisher.
      if (publisher === this.#c.self) return this.dispatcher.replay(queue, topic, bytes, settled)
      const member = this.#members.values().find((one) => one.queue === queue && matches(one.pattern, topic))
      if (member === undefined) settled('dropped')
      else member.replay(publisher, topic, bytes, settled)
    })
  }

  linkWritable(): void {
    this.dispatcher.pump()
  }

  linkResumed({ peer, direction }: Link): void {
    if (direction === 'inbound') this.#doubt(peer)
  }

  #doubt(publisher: string): void {
    for (const member of this.#members.values()) member.doubt(publisher)
  }

  linkClosed(link: Link): void {
    if (this.#links.get(link.peer) === link) {
      this.#links.delete(link.peer)
      for (const member of this.#members.values()) member.unlinked(link.peer)
    }
    if (link.direction === 'outbound') this.dispatcher.unlinked(link.peer)
  }

  /** Stops the members from taking work from other nodes. */
  leave(): void {
    this.#isLeaving = true
    for (const member of this.#members.values()) member.drain()
  }

  drain(): number {
    return this.dispatcher.drain()
  }

  stop(): void {
    this.dispatcher.stop()
  }

  /** Whether a loop is still working on a message. */
  get busy(): boolean {
    return this.#members.values().some(({ busy }) => busy)
  }

  report(peer: string, report: QueueReport): void {
    if (peer === this.#c.self) {
      this.dispatcher.report(peer, report)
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
