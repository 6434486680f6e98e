/** Transmits one attempt of a message: locally, over a link, by datagram or through a gateway. */

import { RemoteError, wasThrown } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import { PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import type { Mark } from '../../causality/core/destination.ts'
import type { Deliver } from '../../messaging/inbound.ts'
import type { Tracked } from '../../messaging/link-state.ts'
import { LocalInbound } from '../../messaging/local-inbound.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import type { SendPath } from '../../messaging/receipt.ts'
import type { Template } from '../../messaging/templates.ts'
import { type CallOutcome, outcomeOf } from '../../routing/core/outcome.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { ANY_INSTANCE } from '../../routing/resolver.ts'
import { countCrash, isSuspect } from '../core/crashes.ts'
import { isSilence } from '../failures.ts'
import { type PooledJob, wasReturned } from './job-pools.ts'
import type { JobState } from './job-state.ts'
import { checkWithin, goesByDatagram, laneFor, type SendingComponents } from './send-policy.ts'

/** A message to transmit, with the callbacks for its outcome. */
export interface Transmission extends Tracked {
  readonly template: Template
  readonly draft: Draft
  readonly attempts: number
  /** Its position in causal order, once sent to another node. */
  mark: Mark | undefined
  /** The transport of the last attempt. */
  way: SendPath
  /** Monotonic ms when the last attempt began. */
  began: number | undefined
}

interface Ended extends Pick<Transmission, 'mark'> {
  readonly draft?: Draft | undefined
  readonly peer: string
}

/** A message with its chosen receiver. */
interface Chosen extends JobState, Omit<PooledJob, keyof JobState> {
  member: Member | undefined
  peer: string
  readonly began: number | undefined
}

export class AttemptSender {
  readonly #components: SendingComponents

  constructor(components: SendingComponents) {
    this.#components = components
  }

  /** Gives a message its position in the order of sending, once. */
  enter(send: JobState): void {
    if (send.ticket !== 0) return
    send.ticket = this.#components.pools.nextTicket()
    send.since = this.#components.links.turn.monotonic
  }

  /** Begins a transmission to `member`. `ended` or `left` must follow. */
  bind(send: Chosen, member: Member): void {
    const { router, pools, maxCrashes } = this.#components
    send.member = member
    send.peer = member.target.place.peer
    send.previous = pools.sent(send, member)
    send.suspect = isSuspect(send, maxCrashes)
    send.running = false
    router.began(member, send.template.attributes.type)
  }

  /** Counts a worker that was lost while it ran the message. Returns whether the message must be given up. */
  isPoison(send: Chosen, error: unknown): boolean {
    const { self, maxCrashes } = this.#components
    const instance = send.member?.instance
    if (send.peer !== self && isSilence(error)) countCrash(send, instance === ANY_INSTANCE ? undefined : instance)
    return send.crashes >= maxCrashes
  }

  /** Either throws or eventually calls exactly one of the outcome callbacks. */
  transmit(transmission: Transmission, peer: string, place?: ProducerSequence): void {
    transmission.began = this.#components.links.turn.monotonic
    const { self, deliver, foreign } = this.#components
    const outside = foreign.at(peer)
    if (outside !== undefined) checkWithin(transmission.template, peer)
    if (peer === self) this.#sendLocal(deliver, peer, transmission, transmission, place)
    else if (outside !== undefined) this.#sendLocal(outside.deliver, peer, transmission, transmission, undefined)
    else this.#sendRemote(peer, transmission, place)
  }

  /** Sends without acknowledgement. Resolves when an open link has accepted the message. */
  async transmitUnacknowledged(transmission: Transmission, peer: string): Promise<void> {
    const { self, deliver, foreign } = this.#components
    const outside = foreign.at(peer)
    if (outside !== undefined) checkWithin(transmission.template, peer)
    if (peer === self || outside !== undefined) {
      this.#sendLocal(outside?.deliver ?? deliver, peer, transmission, undefined, undefined)
      return
    }
    const { links, pointToPoint, order, messageBuilder, paths } = this.#components
    const { draft, template } = transmission
    const ordered = template.ordering === 'causal'
    const lane = laneFor(template.lane, draft.data)
    const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), template.securitySpec)
    transmission.way = link.transport
    await pointToPoint.ready(link)
    if (ordered)
      for (let whenWritable = order.whenWritable(); whenWritable !== undefined; whenWritable = order.whenWritable())
        await whenWritable
    messageBuilder.fit(draft, link)
    if (ordered) draft.stamp = order.stamp(link)
    pointToPoint.send(link, draft)
    if (ordered) order.sent(link)
  }

  /** Reports an attempt to the pools, router and resolver. `outcome` overrides the one derived from `code`. */
  ended(
    send: Chosen,
    code: string | undefined,
    error: unknown,
    outcome: CallOutcome = outcomeOf(code, wasThrown(error))
  ): void {
    const { member, template, began } = send
    if (member === undefined) return
    const { router, links, pools } = this.#components
    pools.ended(template, send.ticket, member)
    if (wasReturned(error)) pools.returned(send, member, send.previous)
    router.ended(member, template.attributes.type, outcome, links.turn.monotonic, began, error)
    if (error !== undefined) this.#components.resolver.failed(member, error)
  }

  /** Undoes `bind` when nothing was sent. */
  left(transmission: Chosen): void {
    this.ended(transmission, undefined, undefined, 'neutral')
  }

  /**
   * Any answer, even an error, shows that the receiver has released the message from causal order. A timeout or closed
   * link does not.
   */
  settled({ mark, draft, peer }: Ended, error: unknown): void {
    if (error !== undefined && !wasReturned(error)) this.#components.tracer?.failed(draft?.trace, peer, error)
    if (mark !== undefined && (error === undefined || error instanceof RemoteError))
      this.#components.order.settle(mark, true)
  }

  /** Withdraws the message from causal order, so later messages do not wait for it. */
  forget(transmission: Pick<Transmission, 'mark'>): void {
    if (transmission.mark !== undefined) this.#components.order.settle(transmission.mark, false)
    transmission.mark = undefined
  }

  #sendRemote(peer: string, transmission: Transmission, place: ProducerSequence | undefined): void {
    const { links, pointToPoint, order, messageBuilder, paths } = this.#components
    const { draft, template } = transmission
    const ordered = template.ordering === 'causal'
    if (place === undefined && goesByDatagram(this.#components, peer, draft, ordered)) {
      transmission.way = 'datagram'
      this.forget(transmission)
      this.#components.datagrams!.track(peer, draft, transmission.attempts, transmission)
      return
    }
    const lane = laneFor(template.lane, draft.data)
    const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), template.securitySpec)
    transmission.way = link.transport
    messageBuilder.fit(draft, link)
    if (ordered) draft.stamp = order.stampUntilSettled(link, transmission.mark)
    if (place === undefined) pointToPoint.track(link, draft, transmission.attempts, transmission)
    else pointToPoint.trackNumbered(link, draft, transmission.attempts, place, transmission)
    if (ordered) transmission.mark = order.sentUntilSettled(link, transmission.mark)
  }

  /** Delivers to a local agent or an external host. */
  #sendLocal(
    deliver: Deliver,
    peer: string,
    transmission: Transmission,
    tracked: Tracked | undefined,
    place: ProducerSequence | undefined
  ): void {
    const { messageBuilder, bus, self, pointToPoint } = this.#components
    // Local delivery is already causal, because this node has delivered everything its agents have seen.
    this.forget(transmission)
    transmission.way = undefined
    const message = messageBuilder.copied(transmission.draft)
    const inbound = new LocalInbound(
      message,
      peer,
      transmission.attempts,
      tracked,
      pointToPoint.paused,
      place,
      undefined,
      self
    )
    bus.post(() => deliver(inbound))
  }
}
