/** Transmits one attempt of a message: locally, over a link, by datagram or through a gateway. */

import { MeshError, RemoteError, wasThrown } from '../../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../../protocols/point-to-point/codec.ts'
import { PROTOCOL } from '../../../../protocols/point-to-point/constants.ts'
import type { StreamLink } from '../../../links/link.ts'
import type { Deliver } from '../../../messaging/point-to-point/inbound.ts'
import { LocalInbound } from '../../../messaging/point-to-point/local-inbound.ts'
import { type CallOutcome, callOutcomeOf } from '../../../routing/core/outcome.ts'
import { isPinned } from '../../../routing/core/route-constraints.ts'
import type { Member } from '../../../routing/core/target-group.ts'
import { codeOf, isWorkerFault } from '../../core/failure-policy.ts'
import { hasCode } from '../../failures.ts'
import { isRepeatable, isReplicated, limitTypeOf } from '../pools/waiting-item.ts'
import { Attempt, type AttemptListener } from '../sends/attempt.ts'
import type { PendingSend } from '../sends/pending-send.ts'
import { checkWithin, goesByDatagram, laneFor, type SendingComponents } from '../sends/send-policy.ts'

/** Ends an attempt whose link has no room. Its flow is paused until the link has drained. */
export const LINK_FULL: MeshError = new MeshError('ERR_BACKPRESSURE', 'The send queue of the link is full.')

/** Each lane has its own credit. */
const SPARE_LANES = ['normal', 'bulk', 'control'] as const

/** Also keeps the router, the pools and causal order informed about each attempt. */
export class AttemptSender<S extends PendingSend> {
  readonly #components: SendingComponents

  constructor(components: SendingComponents) {
    this.#components = components
  }

  /** Begins an attempt at `member`. `end` must follow. */
  bind(send: S, member: Member, listener: AttemptListener<S>): Attempt<S> {
    const { router, pools, queries, links, limits } = this.#components
    const suspect = send.setbacks?.charges.isSuspect(limits.maxCrashes) === true
    router.began(member, limitTypeOf(send.template), 'message')
    queries.sent(send.template, member, send.template.acknowledged)
    return new Attempt(send, member, suspect, pools.sent(send, member), links.iteration.monotonic, listener, this)
  }

  /** A replicated job keeps the time of its lease. A cancelled message stays, so that its worker learns of that. */
  shouldMove({ send, peer }: Attempt<S>, isUnsent: boolean): boolean {
    const { template } = send
    if (isReplicated(template)) return true
    if (send.gone || !(isUnsent || isRepeatable(template))) return false
    const isUnbound = isUnsent && send.attempts === 1
    return this.#components.resolver.hasAlternative(template, isUnbound ? send.constraints : send.wanted, peer)
  }

  /** Eventually reports exactly one result to the attempt's listener. */
  transmit(attempt: Attempt<S>, position?: ProducerSequence): void {
    const { self, deliver, foreign } = this.#components
    const { peer, send } = attempt
    try {
      const outside = foreign.at(peer)
      if (outside !== undefined) checkWithin(send.template, peer)
      if (!send.template.acknowledged) this.#sendUnacknowledged(attempt, outside?.deliver)
      else if (peer === self) this.#sendLocal(deliver, attempt, position)
      else if (outside !== undefined) this.#sendLocal(outside.deliver, attempt, undefined)
      else this.#sendRemote(attempt, position)
    } catch (error) {
      attempt.failed(error, undefined)
    }
  }

  /** The attempt waits for later messages, which the concurrency limit must not keep back. */
  unlimit(attempt: Attempt<S>): void {
    const { router, links } = this.#components
    if (attempt.ended || !attempt.isLimited) return
    attempt.isLimited = false
    router.answered(attempt.member, limitTypeOf(attempt.send.template), links.iteration.monotonic)
  }

  /** Reports the end of an attempt, once. `error` is undefined for a success. `outcome` overrides the derived one. */
  end(attempt: Attempt<S>, error: unknown, outcome?: CallOutcome): void {
    if (attempt.ended) return
    attempt.ended = true
    const { router, links, pools, resolver, order, tracer } = this.#components
    const { send, member, began } = attempt
    const { template } = send
    const now = links.iteration.monotonic
    const takenBack = error !== undefined && (error === LINK_FULL || hasCode(error, 'ERR_RETURNED'))
    // Any answer shows that the receiver has released the message from causal order.
    const answered = outcome === undefined && (error === undefined || error instanceof RemoteError)
    if (send.mark !== undefined && answered) order.settle(send.mark, true)
    pools.ended(template, send.ticket, member)
    if (takenBack) pools.returned(send, member, attempt.previousMark)
    const type = attempt.isLimited ? limitTypeOf(template) : undefined
    router.ended(member, type, outcome ?? this.#outcomeOf(attempt, error), now, began, error)
    const judged =
      !send.skipsRetry &&
      outcome === undefined &&
      attempt.loss === undefined &&
      (error === undefined || isWorkerFault(error))
    const isFair = judged && !isPinned(send.constraints) && (error === undefined || !this.#wasImpatient(attempt, error))
    if (isFair) router.handled(member, template, error !== undefined, now, send)
    if (send.isProbe && !judged && !takenBack) router.probeEnded(member, template, began, now, send)
    if (judged || hasCode(error, 'ERR_POSTPONED')) send.isProbe = send.isReleased = false
    if ((judged && error === undefined) || send.hasEndedTurn) router.itemSucceeded(member, template, began, send)
    else if (judged && send.mayBeHeld) router.itemFailed(member, template, send.id, began, now, send)
    if (error === undefined || takenBack) return
    tracer?.failed(send.draft?.trace, attempt.peer, error)
    resolver.failed(member, error)
  }

  /** A timeout that this sender has shortened says little about the worker. */
  #wasImpatient({ timeout }: Attempt<S>, error: unknown): boolean {
    return codeOf(error) === 'ERR_TIMEOUT' && !wasThrown(error) && timeout < this.#components.limits.deliveryTimeout
  }

  #outcomeOf(attempt: Attempt<S>, error: unknown): CallOutcome {
    const { loss, run } = attempt
    if (error === undefined) return 'success'
    const code = codeOf(error)
    if (loss !== undefined) return this.#wasImpatient(attempt, error) ? 'neutral' : 'failure'
    if (run === 'unsent') return 'neutral'
    // A worker that reports a handler's timeout or a postponement is reachable.
    return code === 'ERR_TIMEOUT' || code === 'ERR_POSTPONED' ? 'success' : callOutcomeOf(code, wasThrown(error))
  }

  /** Withdraws the message from causal order, so later messages do not wait for it. */
  withdraw(send: S): void {
    if (send.mark !== undefined) this.#components.order.settle(send.mark, false)
    send.mark = undefined
  }

  #sendRemote(attempt: Attempt<S>, position: ProducerSequence | undefined): void {
    const { pointToPoint, order, messageBuilder, datagrams } = this.#components
    const { send, peer } = attempt
    const draft = send.draft!
    const ordered = send.template.ordering === 'causal'
    if (position === undefined && goesByDatagram(this.#components, peer, draft, ordered)) {
      attempt.way = 'datagram'
      attempt.run = 'unreported'
      this.withdraw(send)
      datagrams!.track(peer, draft, send.attempts, attempt)
      return
    }
    const link = this.#linkFor(attempt)
    messageBuilder.fit(draft, link)
    if (ordered) draft.stamp = order.stampUntilSettled(link, send.mark)
    attempt.run = 'sent'
    try {
      pointToPoint.track(link, draft, send.attempts, attempt, position)
    } catch (error) {
      this.#notWritten(attempt, link, error)
      return
    }
    if (ordered) send.mark = order.sentUntilSettled(link, send.mark)
  }

  #notWritten(attempt: Attempt<S>, link: StreamLink, error: unknown): void {
    if (link.closed) {
      attempt.lost(error, link.attached ? 'sent' : 'unsent', false)
      return
    }
    attempt.run = 'unsent'
    if (!hasCode(error, 'ERR_QUEUE_FULL')) throw error
    const { paused } = this.#components.pointToPoint
    const { flow } = attempt.send.template
    const resume = (): void => paused.resume(link.peer, flow, attempt)
    paused.pause(link.peer, flow, attempt)
    link.drained().then(resume, resume)
    throw LINK_FULL
  }

  /** The attempt succeeds when an open link has accepted the message. */
  #sendUnacknowledged(attempt: Attempt<S>, outside: Deliver | undefined): void {
    const { self, deliver, pointToPoint, order, messageBuilder } = this.#components
    const { template, draft } = attempt.send
    if (attempt.peer === self || outside !== undefined) {
      this.#sendLocal(outside ?? deliver, attempt, undefined)
      queueMicrotask(() => attempt.acknowledged())
      return
    }
    const ordered = template.ordering === 'causal'
    const link = this.#linkFor(attempt)
    const write = async (): Promise<void> => {
      await pointToPoint.ready(link, attempt)
      for (let wait = ordered && order.whenWritable(); wait; wait = order.whenWritable()) await wait
      messageBuilder.fit(draft!, link)
      if (ordered) draft!.stamp = order.stamp(link)
      pointToPoint.send(link, draft!)
      if (ordered) order.sent(link)
    }
    write().then(
      () => attempt.acknowledged(),
      (error: unknown) => {
        if (link.closed || hasCode(error, 'ERR_LINK_CLOSED')) attempt.lost(error, 'unsent', false)
        else attempt.failed(error, undefined)
      }
    )
  }

  #linkFor(attempt: Attempt<S>): StreamLink {
    const { send } = attempt
    let link = this.#linkOn(attempt, laneFor(send.template.lane, send.draft!.data))
    if (send.overtakes)
      for (const lane of SPARE_LANES) if (link.greeted && !link.writable) link = this.#linkOn(attempt, lane)
    attempt.way = link.transport
    return link
  }

  #linkOn({ peer, send }: Attempt<S>, lane: StreamLink['lane']): StreamLink {
    const { links, paths } = this.#components
    return links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), send.template.securitySpec)
  }

  /** Delivers to a local agent or an external host. */
  #sendLocal(deliver: Deliver, attempt: Attempt<S>, position: ProducerSequence | undefined): void {
    const { messageBuilder, bus, self, pointToPoint } = this.#components
    const { send, peer } = attempt
    // Local delivery is already causal, because this node has delivered everything its agents have seen.
    this.withdraw(send)
    const message = messageBuilder.copied(send.draft!)
    const tracked = send.template.acknowledged ? attempt : undefined
    const { paused } = pointToPoint
    const inbound = new LocalInbound(message, peer, send.attempts, tracked, paused, position, undefined, self)
    attempt.run = peer === self ? 'sent' : 'unreported'
    bus.post(() => deliver(inbound))
  }
}
