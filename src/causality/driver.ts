/**
 * Drives the causal-order state machine: stamps outgoing messages, orders incoming ones and exchanges control frames.
 */

import {
  decodeClockAnswer,
  decodeClockQuery,
  decodeComing,
  decodeFill,
  decodeMissing,
  decodeStatements,
  encodeClockAnswer
} from '../../protocols/causality/codec.ts'
import { CAUSALITY, DeliveryPath, DestinationKind, Kind } from '../../protocols/causality/constants.ts'
import type { IncomingStamp, Missing, OutgoingStamp } from '../../protocols/causality/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import { PUBLISH_SUBSCRIBE } from '../../protocols/publish-subscribe/constants.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
import type { Clock, Host, RandomSource, Timer } from '../base/ports.ts'
import { isAway } from '../links/core/peer-state.ts'
import type { StreamLink } from '../links/link.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { MembershipEvent } from '../membership/core/types.ts'
import type { Membership } from '../membership/types.ts'
import { CausalFrames } from './causal-frames.ts'
import type { Destination, Mark } from './core/destination.ts'
import { type CausalInput, CausalOrder, type PublicationSource } from './core/order.ts'
import type { CausalEffect, CausalLimits } from './core/types.ts'
import { OrderedDispatcher } from './ordered-dispatcher.ts'
import type { OrderedMessage } from './ordered-message.ts'

export type CausalEvent = {
  kind: 'causal-gap'
  /** The producer and sequence number of the message that is no longer awaited. */
  producer: string
  number: number
  /**
   * `timeout`: the producer did not account for it in time. `full`: too many messages were held or unconfirmed. `late`: it
   * is a broadcast that took so long that its successors may have overtaken it.
   */
  reason: 'timeout' | 'full' | 'late'
}

export interface CausalDriverComponents {
  host: Pick<Host, 'peer' | 'isConnected'>
  clock: Clock
  rng: RandomSource
  links: LinkTable
  membership: Membership
  limits: CausalLimits
  emit(event: CausalEvent): void
}

/** What causal order needs from publish-subscribe. */
export interface CausalTopics {
  /** Whether this node subscribes to a topic. */
  wants(kind: DestinationKind, topic: string): boolean
  /** Whether publications are retained for the peer's at-least-once subscriptions. */
  retained(peer: string): boolean
  /** The first retained sequence number that the peer has not received, or Infinity. */
  unreceived(peer: string): number
  /** When the oldest broadcast that a link is still delivering was sent, or Infinity. */
  broadcastingSince(): number
  /** Returns true if the missing broadcasts may still reach the peer, and calls `synced` once they cannot. */
  syncBroadcasts(peer: string, missing: Missing, synced: () => void): boolean
  /** Reads the clock that has stamped this node's broadcasts from the sequence number `first` on. */
  readClock(first: number): number
  /** Called when sending can resume after `full` returned true. */
  resume(): void
}

const NO_TOPICS: CausalTopics = {
  wants: () => false,
  retained: () => false,
  unreceived: () => Number.POSITIVE_INFINITY,
  broadcastingSince: () => Number.POSITIVE_INFINITY,
  syncBroadcasts: () => false,
  readClock: () => 0,
  resume: () => {}
}

/** The tick period while any message is held or unconfirmed. */
const TICK_MS = 10
/** The tick period while only lingering or unchecked broadcasts remain. */
const IDLE_TICK_MS = 1_000
/** Departed peers remembered. A forgotten one only costs a request if a dependency names it again. */
const MAX_GONE = MAX_TRACKED_PEERS

/** A message is stamped before it is written, and enters the history when `sent` is called. */
export class CausalDriver implements LinkHandler {
  readonly protocol = CAUSALITY
  readonly lanes = ['control'] as const
  /** The number of gaps skipped. */
  gaps = 0
  readonly #components: CausalDriverComponents
  readonly #order: CausalOrder<OrderedMessage>
  readonly #frames: CausalFrames
  readonly #out: OrderedDispatcher
  readonly #sink = { push: (effect: CausalEffect<OrderedMessage>) => this.#perform(effect) }
  readonly #gone = new BoundedSet<string>(MAX_GONE)
  /** This node's incarnation when it began to send to each destination. */
  readonly #incarnations = new WeakMap<Destination, number>()
  readonly #unsubscribe: () => void
  #timer: Timer | undefined
  #idleTimer: Timer | undefined
  #whenWritable: PromiseWithResolvers<void> | undefined
  /** A sender has seen `full`, so `resume` must be called. */
  #senderBlocked = false
  #stopped = false
  #topics = NO_TOPICS

  constructor(components: CausalDriverComponents) {
    this.#components = components
    const { host, clock, rng, links, membership, limits } = components
    this.#frames = new CausalFrames(links, clock)
    this.#out = new OrderedDispatcher(clock)
    this.#order = new CausalOrder<OrderedMessage>(
      {
        self: host.peer,
        epoch: Math.max(1, Math.floor(clock.now())),
        wants: (kind, topic) => this.#topics.wants(kind, topic),
        alive: (peer) => !this.#gone.has(peer),
        isConnected: (peer) => host.isConnected(peer),
        isAway: (peer) => {
          links.reconnections.hasten(peer)
          return isAway(links.reconnections.stateOf(peer))
        },
        isViewPartial: () => membership.partial,
        wallLead: () => clock.now() - clock.monotonic(),
        random: () => rng.random(),
        retained: (peer) => this.#topics.retained(peer),
        unreceived: (peer) => this.#topics.unreceived(peer),
        movedAt: (peer, way) => {
          const protocol = way === DeliveryPath.link ? undefined : PUBLISH_SUBSCRIBE
          return links.isTransferring(peer, protocol) ? clock.monotonic() : links.movedAt(peer, protocol)
        },
        broadcastingSince: () => this.#topics.broadcastingSince(),
        syncBroadcasts: (peer, missing) =>
          this.#topics.syncBroadcasts(peer, missing, () => this.#handle({ kind: 'synced', peer, missing }))
      },
      limits
    )
    this.#unsubscribe = membership.subscribe((event) => this.#member(event))
    links.reconnections.onChange(({ peer, state, wasDeclaredDead }) => {
      if (state === 'gone' && wasDeclaredDead) this.#forget(peer)
    })
    links.register(this)
  }

  /** Connects publish-subscribe, which is created later. */
  attach(topics: CausalTopics): void {
    this.#topics = topics
  }

  /** The number of held messages. */
  get waiting(): number {
    return this.#order.arrivals.waiting
  }

  /** Whether any of the peer's at-least-once publications is held. */
  holdsReliable(peer: string): boolean {
    return this.#order.arrivals.holds(peer, DeliveryPath.reliable)
  }

  /** True while the history is too large for one stamp. Reading true requests a `resume` call. */
  get full(): boolean {
    const { full } = this.#order.sending
    if (full) this.#senderBlocked = true
    return full
  }

  /** Resolves when sending can resume. Returns undefined if it is not blocked. */
  whenWritable(): Promise<void> | undefined {
    if (!this.full || this.#stopped) return undefined
    this.#whenWritable ??= Promise.withResolvers()
    return this.#whenWritable.promise
  }

  #host(peer: string): Destination {
    const target = this.#order.sending.destination(DestinationKind.host, peer)
    if (!this.#incarnations.has(target)) this.#incarnations.set(target, this.#components.membership.self.incarnation)
    return target
  }

  #target(link: StreamLink): Destination {
    let target = link.order as Destination | undefined
    if (target === undefined || target.ended) {
      target = this.#host(link.peer)
      link.order = target
    }
    return target
  }

  /** Stamps a message for the link. The stamp is valid until the next one is requested. */
  stamp(link: StreamLink): OutgoingStamp {
    return this.#order.sending.stamp(this.#target(link))
  }

  /** Stamps a datagram, which takes no sequence number. Undefined if it could overtake a causal predecessor. */
  stampDatagram(peer: string): OutgoingStamp | undefined {
    const { sending } = this.#order
    return sending.stampUnsequenced(sending.destination(DestinationKind.host, peer))
  }

  /** Commits the last stamp after its message was written. */
  sent(link: StreamLink): void {
    this.#order.sending.sent(this.#target(link), this.#components.links.iteration.monotonic)
    if (this.#timer === undefined) this.#arm()
  }

  /** Like `stamp`, for a retried message. A retry to the same host reuses its mark. */
  stampUntilSettled(link: StreamLink, mark: Mark | undefined): OutgoingStamp {
    return mark?.target === this.#target(link) ? this.#order.sending.stampAgain(mark) : this.stamp(link)
  }

  /** Like `sent`. Returns the mark to use for retries. */
  sentUntilSettled(link: StreamLink, mark: Mark | undefined): Mark {
    const target = this.#target(link)
    if (mark?.target === target) return mark
    if (mark !== undefined) this.#order.sending.settle(mark, false)
    const fresh = this.#order.sending.sentUntilSettled(target, this.#components.links.iteration.monotonic)
    if (this.#timer === undefined) this.#arm()
    return fresh
  }

  /** Ends the retries of a message. `confirmed` means that it was delivered. */
  settle(mark: Mark, confirmed: boolean): void {
    this.#order.sending.settle(mark, confirmed)
    if (this.#senderBlocked) this.#resumeSenders()
  }

  /** While this is unchanged, a publication has the same causal predecessors as the previous one, and that one. */
  get version(): number {
    return this.#order.sending.version
  }

  /** Like `stamp`, for a publication. */
  stampPublication(kind: DestinationKind, topic: string): OutgoingStamp {
    const { sending } = this.#order
    return sending.stampMany(sending.destination(kind, topic))
  }

  /**
   * Commits a publication's stamp. `linked` and `reliable` are the hosts with at-most-once and at-least-once
   * subscriptions.
   */
  published(kind: DestinationKind, topic: string, linked: readonly string[], reliable: readonly string[]): void {
    const { sending } = this.#order
    const host = (peer: string): Destination => this.#host(peer)
    const now = this.#components.links.iteration.monotonic
    sending.published(sending.destination(kind, topic), linked.map(host), reliable.map(host), now)
    if (this.#timer === undefined) this.#arm()
  }

  /** Reports that a link carrying ordered messages to the peer has closed. */
  severed(peer: string): void {
    this.#handle({ kind: 'severed', peer })
  }

  /** Reports that broadcasts up to this sequence number were withheld from a known subscriber. */
  redacted(peer: string, number: number): void {
    const target = this.#host(peer)
    target.redacted = Math.max(target.redacted, number)
  }

  /** Delivers a stamped message now, or holds it. */
  arrive(stamp: IncomingStamp, { peer, heardAt }: StreamLink, message: OrderedMessage, bytes: number): void {
    this.#admitted(this.#order.arrive(stamp, peer, message, bytes, heardAt, this.#sink), message, heardAt)
  }

  /** Delivers a datagram now, or reports it as late. Datagrams are never held. */
  arriveDatagram(stamp: IncomingStamp, peer: string, message: OrderedMessage): void {
    if (this.#order.arrivals.admitUnsequenced(stamp, peer, this.#components.links.iteration.monotonic)) {
      this.#out.deliver(message, undefined, true)
    } else this.#out.late(message)
    if (this.#timer === undefined) this.#arm()
  }

  arrivePublication(
    stamp: IncomingStamp,
    publication: PublicationSource,
    message: OrderedMessage,
    bytes: number
  ): void {
    const now = this.#components.links.iteration.monotonic
    this.#admitted(this.#order.arrivePublication(stamp, publication, message, bytes, now, this.#sink), message, now)
  }

  #admitted(isDeliverable: boolean, message: OrderedMessage, now: number): void {
    if (isDeliverable) {
      this.#out.deliver(message, undefined, true)
      if (this.#order.arrivals.releasable) this.#order.release(now, this.#sink)
    }
    if (this.#timer === undefined) this.#arm()
  }

  closed({ peer }: Link, error?: Error): void {
    if (error instanceof MeshError && error.code === 'ERR_UNSUPPORTED') this.#handle({ kind: 'unsupported', peer })
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { peer } = link
    if (kind === Kind.ask || kind === Kind.passed) {
      const control = kind === Kind.ask ? 'ask' : 'passed'
      for (const statement of decodeStatements(body)) this.#handle({ kind: control, peer, statement })
    } else if (kind === Kind.missing) this.#missing(peer, body)
    else if (kind === Kind.fill) this.#handle({ kind: 'fill', peer, fill: decodeFill(body) })
    else if (kind === Kind.coming) this.#handle({ kind: 'coming', peer, ...decodeComing(body) })
    else if (kind === Kind.clockAnswer) this.#handle({ kind: 'clock', peer, answer: decodeClockAnswer(body) })
    else if (kind === Kind.clockQuery) {
      const { token, first } = decodeClockQuery(body)
      link.send(Kind.clockAnswer, encodeClockAnswer({ token, time: this.#topics.readClock(first) }), false)
    } else throw new MeshError('ERR_PROTOCOL', `causality: unknown frame kind ${kind}`)
  }

  /** A peer forgets what it has received when this node's incarnation changes, and must not wait for it again. */
  #missing(peer: string, body: Uint8Array): void {
    const missing = decodeMissing(body)
    const target = this.#order.sending.host(peer)
    const { incarnation } = this.#components.membership.self
    if (target !== undefined && (this.#incarnations.get(target) ?? incarnation) !== incarnation) {
      this.#incarnations.set(target, incarnation)
      this.severed(peer)
    }
    this.#handle({ kind: 'missing', peer, missing })
  }

  #member(event: MembershipEvent): void {
    const { peer } = event.member.record
    if (event.kind === 'member-up') this.#gone.delete(peer)
    // Evicted only means that the view is full.
    if (event.kind !== 'member-down' || event.reason === 'evicted') return
    if (event.reason !== 'dead' || !this.#components.links.reconnections.isReconnecting(peer)) this.#forget(peer, false)
  }

  /** `mayBeBack` allows for a next process that has joined already. */
  #forget(peer: string, mayBeBack = true): void {
    const state = this.#components.membership.member(peer)?.state
    if (!mayBeBack || (state !== 'alive' && state !== 'suspect')) this.#gone.add(peer)
    this.#handle({ kind: 'gone', peer })
  }

  #handle(input: CausalInput): void {
    if (this.#stopped) return
    this.#order.handle(input, this.#components.clock.monotonic(), this.#sink)
    if (this.#senderBlocked) this.#resumeSenders()
    if (this.#timer === undefined) this.#arm()
  }

  #perform(effect: CausalEffect<OrderedMessage>): void {
    switch (effect.kind) {
      case 'deliver':
        this.#out.deliver(effect.item, effect.waited, false)
        break
      case 'late':
        this.#out.late(effect.item)
        break
      case 'wait':
        effect.item.wait(effect.crowded)
        break
      case 'clock-query':
        this.#frames.queryClock(effect.peer, effect.query)
        break
      case 'gap': {
        const { producer, number, reason } = effect
        this.gaps++
        this.#components.emit({ kind: 'causal-gap', producer, number, reason })
        break
      }
      default:
        this.#frames.sendControl(effect)
    }
  }

  #arm(): void {
    if (this.#stopped) return
    if (this.#order.active) {
      this.#timer = this.#components.clock.after(TICK_MS, () => {
        this.#timer = undefined
        this.#handle({ kind: 'tick' })
      })
    } else if (this.#order.hasUpkeep) {
      this.#idleTimer ??= this.#components.clock.after(IDLE_TICK_MS, () => {
        this.#idleTimer = undefined
        this.#handle({ kind: 'tick' })
      })
    }
  }

  #resumeSenders(): void {
    if (this.#order.sending.full) return
    this.#senderBlocked = false
    this.#whenWritable?.resolve()
    this.#whenWritable = undefined
    this.#topics.resume()
  }

  stop(): void {
    this.#stopped = true
    this.#out.stop()
    this.#timer?.cancel()
    this.#idleTimer?.cancel()
    this.#unsubscribe()
    this.#whenWritable?.resolve()
  }
}
