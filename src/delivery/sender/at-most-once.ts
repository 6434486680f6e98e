import { MeshError } from '../../../protocols/errors.ts'
import { PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import { bounded } from '../../base/bounded-wait.ts'
import type { Deliver } from '../../messaging/inbound.ts'
import { LocalInbound } from '../../messaging/local-inbound.ts'
import { LocalWindow } from '../../messaging/local-window.ts'
import { Draft } from '../../messaging/message-builder.ts'
import { SettledReceipt } from '../../messaging/receipt.ts'
import type { Template } from '../../messaging/templates.ts'
import type { Receipt } from '../../messaging/types.ts'
import {
  checkWithin,
  constraintsFor,
  goesByDatagram,
  laneFor,
  type SendingComponents,
  type SendOverrides
} from './send-policy.ts'

/** What fills, and takes more once it has drained. */
interface Drainable {
  drained(): Promise<void>
}

/** Brings messages to agents at most once: no state is kept, and whatever happens to one later is counted, not told. */
export class AtMostOnce {
  readonly #components: SendingComponents
  readonly #timeout: number
  readonly #scratch = new Draft({ source: '-', type: '-' })
  readonly #local: LocalWindow

  /** `timeout`: ms that a sender waits for room where it does not say. `localMessages`: under way to agents of this node. */
  constructor(components: SendingComponents, timeout: number, localMessages: number) {
    this.#components = components
    this.#timeout = timeout
    this.#local = new LocalWindow(localMessages)
  }

  /**
   * Resolves when the message was handed to its link and the link takes more, or took nothing more for the time given.
   * Rejects with `ERR_BACKPRESSURE`, and with `ERR_TTL`, only where the message was not handed over.
   */
  post(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt> {
    return this.#post(template, data, overrides, undefined)
  }

  #post(
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    patience: Patience | undefined
  ): Promise<Receipt> {
    const { router, links, roads, self, pointToPoint, order, messageBuilder, sent, foreign, paths } = this.#components
    const constraints = constraintsFor(this.#components, template.flow, overrides?.constraints)
    const member = router.choose(template.name, undefined, links.turn.monotonic, constraints)
    // What the caller changes while it waits is not sent.
    const kept = (): unknown => (patience === undefined ? messageBuilder.copy(data) : data)
    if (member === undefined) return this.#postLater(template, kept(), overrides, patience)
    router.unanswered(member)
    const { peer } = member.target.place
    const ordered = template.ordering === 'causal'
    const wait = pointToPoint.paused.waitFor(peer, template.flow) ?? (ordered ? order.room() : undefined)
    if (wait !== undefined) return this.#postAfter(wait, template, kept(), overrides, patience)
    const draft = this.#scratch
    messageBuilder.stamp(draft, template.attributes, overrides)
    const outside = foreign.at(peer)
    if (outside !== undefined) checkWithin(template, peer)
    if (peer === self || outside !== undefined) return this.#postHere(outside?.deliver, peer, draft, data, overrides)
    messageBuilder.encode(draft, data)
    if (goesByDatagram(this.#components, peer, draft, ordered)) {
      roads.datagram!.post(peer, draft)
      return Promise.resolve(new SettledReceipt(draft, 'sent', 1, peer, sent, 'datagram'))
    }
    const lane = laneFor(template.lane, draft.data)
    const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), template.securitySpec)
    messageBuilder.fit(draft, link)
    draft.stamp = ordered ? order.stamp(link) : undefined
    const writable = pointToPoint.send(link, draft)
    if (ordered) order.sent(link)
    const receipt = new SettledReceipt(draft, 'sent', 1, peer, sent, link.transport)
    return writable ? Promise.resolve(receipt) : this.#postDrained(link, receipt, overrides)
  }

  async #postLater(
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    patience = this.#patience(overrides)
  ): Promise<Receipt> {
    await this.#components.resolver.resolve(template.name, undefined, overrides?.constraints, overrides)
    return this.#post(template, data, overrides, patience)
  }

  async #postAfter(
    wait: Promise<void>,
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    patience = this.#patience(overrides)
  ): Promise<Receipt> {
    await this.#room(wait, overrides, patience)
    return this.#post(template, data, overrides, patience)
  }

  /**
   * The message was handed over: its sender is only slowed. To tell it `ERR_BACKPRESSURE`, which asks for another try, would
   * have the message sent twice; and whether its link lives is not told to who asked for no acknowledgement.
   */
  async #postDrained(link: Drainable, receipt: Receipt, overrides: SendOverrides | undefined): Promise<Receipt> {
    await this.#room(link.drained(), overrides, this.#patience(overrides)).catch((error: MeshError) => {
      if (!HANDED_OVER.has(error.code)) throw error
    })
    return receipt
  }

  /** `deliver`: of the host outside the mesh that `peer` is; undefined for this node's own agents. */
  #postHere(
    deliver: Deliver = this.#components.deliver,
    peer: string,
    draft: Draft,
    data: unknown,
    overrides: SendOverrides | undefined
  ): Promise<Receipt> {
    const { messageBuilder, bus, self, pointToPoint, sent, lost } = this.#components
    const message = messageBuilder.local(draft, data)
    const writable = this.#local.enter()
    const inbound = new LocalInbound(message, peer, 1, undefined, pointToPoint.paused, undefined, this.#local, self)
    // An agent here tells by itself.
    if (peer !== self) inbound.lost = (error) => lost(inbound, error)
    const receipt = new SettledReceipt(draft, 'sent', 1, peer, sent, undefined)
    bus.post(() => deliver(inbound))
    return writable ? Promise.resolve(receipt) : this.#postDrained(this.#local, receipt, overrides)
  }

  #patience(overrides: SendOverrides | undefined): Patience {
    const now = this.#components.clock.monotonic()
    const ttl = overrides?.ttl ?? Number.POSITIVE_INFINITY
    return { until: now + (overrides?.timeout ?? this.#timeout), expires: now + ttl }
  }

  /** Waits for it, as long as its sender would and the message is worth something. */
  #room(wait: Promise<void>, overrides: SendOverrides | undefined, { until, expires }: Patience): Promise<void> {
    const late = (): MeshError =>
      expires <= until
        ? new MeshError('ERR_TTL', 'the message outlived its time before its receiver took more')
        : new MeshError('ERR_BACKPRESSURE', 'the receiver took nothing more in time')
    const timeout = Math.max(0, Math.min(until, expires) - this.#components.clock.monotonic())
    return bounded(wait, this.#components.clock, { timeout, signal: overrides?.signal }, late)
  }
}

/** Monotonic ms until which a sender waits, and until which its message is worth anything: all its waits together. */
interface Patience {
  readonly until: number
  readonly expires: number
}

/** How a wait may end of which the sender of a message that was handed over is not told. */
const HANDED_OVER = new Set(['ERR_LINK_CLOSED', 'ERR_BACKPRESSURE', 'ERR_TTL'])
