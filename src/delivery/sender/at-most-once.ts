/** The send path for at-most-once messages. */

import { MeshError } from '../../../protocols/errors.ts'
import { PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import { withDeadline } from '../../base/deadline.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { isAway } from '../../links/core/peer-state.ts'
import type { StreamLink } from '../../links/link.ts'
import { JOIN_TIMEOUT_MS } from '../../membership/types.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { Draft } from '../../messaging/outgoing/message-builder.ts'
import { SettledReceipt } from '../../messaging/outgoing/receipt.ts'
import type { Deliver } from '../../messaging/point-to-point/inbound.ts'
import { LocalInbound } from '../../messaging/point-to-point/local-inbound.ts'
import { LocalWindow } from '../../messaging/point-to-point/local-window.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import { reconnectingError } from '../../routing/errors.ts'
import { admit, type Obstacle } from '../admission.ts'
import {
  checkWithin,
  constraintsFor,
  goesByDatagram,
  laneFor,
  type SendingComponents,
  type SendOverrides
} from './sends/send-policy.ts'

/** Maximum messages in flight to local agents: a default link queue's worth at 256 bytes each. */
const LOCAL_MESSAGES = 32_768

/** Approximates the memory of a waiting send, apart from its data. */
const WAITING_SEND_BYTES = 512

interface Drainable {
  drained(): Promise<void>
}

/** Keeps no per-message state. Losses after the hand-off are counted, but not reported to the caller. */
export class AtMostOnce {
  readonly #components: SendingComponents
  readonly #local = new LocalWindow(LOCAL_MESSAGES)
  /** The sends that wait for a reconnecting host or for the join, and their bytes by agent. */
  readonly #waiting = new Set<Promise<void>>()
  readonly #waitingBytes = new Map<string, number>()
  #isStopped = false

  constructor(components: SendingComponents) {
    this.#components = components
  }

  /**
   * Resolves once the link has accepted the message and is writable again, or the timeout has passed. Rejects with
   * `ERR_BACKPRESSURE` or `ERR_TTL` only if the message was not sent. `deadlines` is set once the send has waited.
   */
  post(
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    deadlines?: SendDeadlines
  ): Promise<Receipt> {
    const { router, links, datagrams, self, pointToPoint, order, messageBuilder, sent, foreign, paths } =
      this.#components
    const wanted = overrides?.constraints
    const route = constraintsFor(this.#components, template, router.narrow(template, links.iteration.monotonic, wanted))
    const member = admit(this.#components, 'at-most-once', template, wanted, route)
    if (typeof member === 'string') {
      const kept = this.#keep(data, deadlines)
      return member === 'instance-lost' || member === 'reconnecting' || member === 'not-joined'
        ? this.#postOnReturn(member, template, kept, overrides, deadlines)
        : this.#postLater(member, route, template, kept, overrides, deadlines)
    }
    router.unanswered(member)
    const { peer } = member.target.locality
    const ordered = template.ordering === 'causal'
    const wait =
      pointToPoint.paused.waitFor(peer, template.flow, template.attributes) ??
      (ordered ? order.whenWritable() : undefined)
    if (wait !== undefined)
      return this.#postAfter(wait, peer, template, this.#keep(data, deadlines), overrides, deadlines)
    this.#components.queries.sent(template, member, false)
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    const outside = foreign.at(peer)
    if (outside !== undefined) checkWithin(template, peer)
    if (peer === self || outside !== undefined) return this.#postLocally(outside?.deliver, peer, draft, data, overrides)
    messageBuilder.encodeTransient(draft, data)
    if (goesByDatagram(this.#components, peer, draft, ordered)) {
      datagrams!.post(peer, draft)
      return Promise.resolve(new SettledReceipt(draft, 'sent', 1, peer, sent, 'datagram'))
    }
    const lane = laneFor(template.lane, draft.data)
    const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), template.securitySpec)
    messageBuilder.fit(draft, link)
    draft.stamp = ordered ? order.stamp(link) : undefined
    const writable = pointToPoint.send(link, draft)
    if (ordered) order.sent(link)
    const receipt = new SettledReceipt(draft, 'sent', 1, peer, sent, link.transport)
    return writable
      ? Promise.resolve(receipt)
      : this.#postDrained(link, receipt, overrides, this.#stalledFrom.bind(this, link, template, overrides))
  }

  /** Resolves once the sends that now wait for a reconnecting host have ended their wait. */
  drained(): Promise<unknown> {
    return Promise.allSettled(this.#waiting)
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Copies the data before the first wait, because the caller may modify it. */
  #keep(data: unknown, deadlines: SendDeadlines | undefined): unknown {
    return deadlines === undefined ? this.#components.messageBuilder.copy(data) : data
  }

  /** A stall resumes its items synchronously, so a later send cannot overtake this one. */
  async #postOnReturn(
    obstacle: Obstacle,
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    deadlines = this.#deadlines(overrides)
  ): Promise<Receipt> {
    const { stalls, pools, clock, resolver } = this.#components
    const { name } = template
    const bytes = this.#reserve(template, data)
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const place = { ticket: pools.nextTicket(), since: clock.monotonic(), wanted: overrides?.constraints }
    const item = { template, ...place, attempts: 1, failedOn: undefined, gone: false }
    const isDefault = overrides?.timeout === undefined
    const absent = (): MeshError =>
      obstacle === 'not-joined' ? resolver.membership.notJoined() : reconnectingError(name)
    const leave = (): void => {
      if (!item.gone) this.#charge(name, -bytes)
      item.gone = true
    }
    const post = async (): Promise<Receipt> => {
      if (this.#isStopped) throw stoppedError()
      const { until } = isDefault ? this.#deadlines(overrides) : deadlines
      return this.post(template, data, overrides, { ...deadlines, until })
    }
    let receipt: Promise<Receipt> | undefined
    const resume = (): void => {
      leave()
      receipt = post()
      resolve()
    }
    stalls.add(item, { resume, expire: () => reject(absent()) }, absent())
    const patience = obstacle === 'not-joined' ? JOIN_TIMEOUT_MS : Number.POSITIVE_INFINITY
    const until = isDefault ? place.since + patience : deadlines.until
    const waiting = this.#awaitCapacity(promise, overrides, { ...deadlines, until }, undefined, absent)
    this.#waiting.add(waiting)
    try {
      await waiting
    } catch (error) {
      if (receipt === undefined) throw error
    } finally {
      this.#waiting.delete(waiting)
      leave()
    }
    return receipt!
  }

  /** Returns the bytes that the message is charged. Throws `ERR_QUEUE_FULL`. */
  #reserve({ name, attributes }: Template, data: unknown): number {
    const { messageBuilder, limits } = this.#components
    if ((this.#waitingBytes.get(name) ?? 0) >= limits.linkQueueBytes) {
      const summary = `Too many messages wait for the host of agent "${name}", which is reconnecting or not reached yet.`
      throw new MeshError('ERR_QUEUE_FULL', `${summary} Await earlier sends before sending more.`)
    }
    const draft = new Draft(attributes)
    messageBuilder.encodeTransient(draft, data)
    const bytes = draft.data.length + WAITING_SEND_BYTES
    this.#charge(name, bytes)
    return bytes
  }

  #charge(name: string, bytes: number): void {
    const total = (this.#waitingBytes.get(name) ?? 0) + bytes
    if (total === 0) this.#waitingBytes.delete(name)
    else this.#waitingBytes.set(name, total)
  }

  /** An outage stops the producer only if no other instance can take its next message. */
  #stalledFrom(link: StreamLink, template: Template, overrides: SendOverrides | undefined): number {
    const moves =
      link.isSuspended && this.#components.resolver.hasAlternative(template, overrides?.constraints, link.peer)
    return moves ? Number.NEGATIVE_INFINITY : link.progress.stalledFrom
  }

  async #postLater(
    obstacle: Obstacle,
    route: RouteConstraints | undefined,
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    deadlines = this.#deadlines(overrides)
  ): Promise<Receipt> {
    const found = this.#components.resolver.resolve(template.name, route, overrides)
    if (obstacle !== 'between-hosts') {
      await found
      return this.post(template, data, overrides, deadlines)
    }
    // The default timeout is meant for a full link, so it starts when the placed agent has a host.
    await this.#awaitCapacity(found, overrides, { ...deadlines, until: Number.POSITIVE_INFINITY })
    const { until } = overrides?.timeout === undefined ? this.#deadlines(overrides) : deadlines
    return this.post(template, data, overrides, { ...deadlines, until })
  }

  async #postAfter(
    wait: Promise<void>,
    peer: string,
    template: Template,
    data: unknown,
    overrides: SendOverrides | undefined,
    deadlines = this.#deadlines(overrides)
  ): Promise<Receipt> {
    const { links, clock } = this.#components
    const movedAt = (): number =>
      isAway(links.reconnections.stateOf(peer)) ? clock.monotonic() : Number.NEGATIVE_INFINITY
    await this.#awaitCapacity(wait, overrides, deadlines, movedAt)
    return this.post(template, data, overrides, deadlines)
  }

  /**
   * Slows the sender after the message was accepted. It must not fail with a retryable error, or the caller would send
   * a duplicate.
   */
  async #postDrained(
    link: Drainable,
    receipt: Receipt,
    overrides: SendOverrides | undefined,
    movedAt?: () => number
  ): Promise<Receipt> {
    await this.#awaitCapacity(link.drained(), overrides, this.#deadlines(overrides), movedAt).catch(
      (error: MeshError) => {
        if (!IGNORED_AFTER_WRITE.has(error.code)) throw error
      }
    )
    return receipt
  }

  /** Delivers without a link. `deliver` is given for an external host. */
  #postLocally(
    deliver: Deliver = this.#components.deliver,
    peer: string,
    draft: Draft,
    data: unknown,
    overrides: SendOverrides | undefined
  ): Promise<Receipt> {
    const { messageBuilder, bus, self, pointToPoint, sent, lost } = this.#components
    const message = messageBuilder.posted(draft, data)
    const window = this.#local.enter(draft.attributes.source)
    const inbound = new LocalInbound(message, peer, 1, undefined, pointToPoint.paused, undefined, window, self)
    // Local agents report their own losses.
    if (peer !== self) inbound.lost = (error) => lost(inbound, error)
    const receipt = new SettledReceipt(draft, 'sent', 1, peer, sent, undefined)
    bus.post(() => deliver(inbound))
    return this.#local.writable ? Promise.resolve(receipt) : this.#postDrained(window, receipt, overrides)
  }

  #deadlines(overrides: SendOverrides | undefined): SendDeadlines {
    const now = this.#components.clock.monotonic()
    const ttl = overrides?.ttl ?? Number.POSITIVE_INFINITY
    return { until: now + (overrides?.timeout ?? this.#components.limits.atMostOnceTimeout), expires: now + ttl }
  }

  /** Waits until the caller's timeout or the message's expiry, whichever is first. The default follows `movedAt`. */
  #awaitCapacity(
    wait: Promise<void>,
    overrides: SendOverrides | undefined,
    { until, expires }: SendDeadlines,
    movedAt?: () => number,
    timedOut = notAccepted
  ): Promise<void> {
    const late = (): MeshError =>
      expires <= until
        ? new MeshError('ERR_TTL', "The message's ttl expired while it waited for the receiver.")
        : timedOut()
    const timeout = Math.max(0, Math.min(until, expires) - this.#components.clock.monotonic())
    const isDefault = overrides?.timeout === undefined && expires === Number.POSITIVE_INFINITY
    const bounds = { timeout, signal: overrides?.signal, movedAt: isDefault ? movedAt : undefined }
    return withDeadline(wait, this.#components.clock, bounds, late)
  }
}

function notAccepted(): MeshError {
  return new MeshError(
    'ERR_BACKPRESSURE',
    'Timed out waiting for the receiver to accept more messages. The message was not sent.'
  )
}

/** The caller's deadline and the message's expiry, in monotonic ms. They cover all waits of one send. */
interface SendDeadlines {
  readonly until: number
  readonly expires: number
}

/** Errors that are ignored once the link has accepted the message. */
const IGNORED_AFTER_WRITE = new Set(['ERR_LINK_CLOSED', 'ERR_BACKPRESSURE', 'ERR_TTL'])
