/** Receiver side of at-least-once delivery. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import {
  decodeNumbered,
  encodeAcknowledgement,
  encodeStreamAck,
  readBatch
} from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { covers } from '../../base/core/topic-pattern.ts'
import type { Link } from '../../links/types.ts'
import { PublisherEpoch } from '../core/publisher-epoch.ts'
import type { LogGap } from '../log/gap-repair.ts'
import type { StreamReplica } from '../log/stream-replica.ts'
import type { ReadableLog } from '../log/types.ts'
import type { LocalSubscriptions } from '../subscription/local-subscriptions.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { WayContext } from '../way.ts'
import { BroadcastFallback } from './broadcast-fallback.ts'
import { lastSequences } from './last-sequences.ts'
import { NO_STREAM, newInbound, newPublisherState, type ReliableInbound } from './reliable-inbound.ts'
import { ReliableRepair } from './reliable-repair.ts'

export interface ReliableReceiverComponents extends Omit<WayContext, 'local'> {
  local: LocalSubscriptions<ReliableSubscription>
  lost(publisher: string, batches: number | undefined): void
  /** Fills a gap from logs. Resolves with the sequence number that the subscription reached. */
  repair(subscription: ReliableSubscription, gap: LogGap): Promise<number>
  /** Creates a replica that starts after sequence number `base`. */
  createReplica(incarnation: number, base: number): StreamReplica
}

/** Positions kept beyond `limits.publishers`. A publisher without one is read again from the subscription's start. */
const MAX_DORMANT = 16_384
const NO_BYTES = new Uint8Array(0)

/**
 * Delivers each publisher's batches in order, without duplicates while the stream is tracked. Acknowledges once per
 * event-loop iteration: `received` immediately, and `taken` when no subscription applies backpressure.
 */
export class ReliableReceiver {
  readonly #c: ReliableReceiverComponents
  /** Least recently heard first. */
  readonly #inbound = new Map<string, ReliableInbound>()
  /** Evicted streams, without their links and replicas. */
  readonly #dormant = new BoundedMap<string, ReliableInbound>(MAX_DORMANT)
  readonly #due = new Set<string>()
  readonly repair: ReliableRepair
  readonly fallback: BroadcastFallback

  constructor(components: ReliableReceiverComponents) {
    this.#c = components
    const { view } = components
    // A stream resumes after a loss of contact, unless the publisher's view has no room.
    const hasStream = (publisher: string): boolean => view.isKnownTo(publisher) ?? this.#inbound.has(publisher)
    this.fallback = new BroadcastFallback({ ...components, hasStream })
    this.repair = new ReliableRepair({
      ...components,
      isAbsent: view.isAbsent,
      learnsLate: (publisher, created) => view.learnsLate(publisher, created),
      inbound: (publisher) => this.#inbound.get(publisher),
      repaired: (publisher) => this.#resume(publisher)
    })
    components.arrivals.onRelieved = () => this.relieved()
  }

  frame(link: Link, body: Uint8Array): void {
    const numbered = decodeNumbered(body)
    const inbound = this.#stream(link, numbered)
    if (inbound === undefined) return
    const { number, token, batch } = numbered
    this.#scheduleAck(link.peer)
    const awaited = inbound.next
    if (!this.#ready(link.peer, inbound, numbered)) {
      if (number >= inbound.next) this.#owe(inbound, lastSequences([numbered]))
      else if (batch.length === 0) inbound.probe = { ...numbered, numbers: NO_BYTES, batch: NO_BYTES }
      return
    }
    // A batch already obtained from a replica is counted but not delivered again.
    const reached =
      number === awaited && inbound.next === awaited ? this.#deliver(link.peer, inbound, batch) : this.#count(batch)
    if (token !== 0) {
      link.send(FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers: reached }), false)
    }
  }

  /** Continues after a repair. A probe may have revealed more to fetch, and no further frame need follow it. */
  #resume(publisher: string): void {
    this.#scheduleAck(publisher)
    const inbound = this.#inbound.get(publisher)
    if (inbound?.probe === undefined) return
    const isReachable = inbound.link?.closed === false
    if (!isReachable || this.#ready(publisher, inbound, inbound.probe)) inbound.probe = undefined
  }

  /** Handles the notice of a publisher that stops with unsent batches. */
  missed(publisher: string, { topics }: Missed): void {
    const inbound = this.#inbound.get(publisher)
    if (inbound !== undefined) this.#owe(inbound, topics)
    else
      for (const one of new Set(topics.flatMap(([topic]) => this.#c.local.matching(topic))))
        one.gap(publisher, 'stopped')
  }

  #owe({ state: { owed } }: ReliableInbound, topics: Iterable<readonly [topic: string, sequence: number]>): void {
    for (const [topic, sequence] of topics) {
      for (const one of this.#c.local.matching(topic)) owed.set(one, Math.max(sequence, owed.get(one) ?? 0))
    }
  }

  /** A publisher can die before its first frame arrives here. Other subscribers may still hold its publications. */
  leaving(publisher: string, epoch: number, failed: boolean): void {
    const { local, limits, view } = this.#c
    if (!failed || view.partial || local.size === 0 || this.#inbound.size >= limits.publishers) return
    if (this.#inbound.has(publisher) || this.#dormant.has(publisher)) return
    if (local.all().some((one) => one.hasReceivedFrom(publisher))) return
    this.#inbound.set(publisher, { ...newInbound(epoch), reached: { epoch, log: 0, sequence: 0, time: -Infinity } })
  }

  closed(link: Link): void {
    const inbound = this.#inbound.get(link.peer)
    if (inbound?.link === link) inbound.link = undefined
  }

  /** Returns the batch's stream, or undefined if a newer stream has replaced it. */
  #stream(link: Link, { epoch, stream, lowest }: NumberedBatch): ReliableInbound | undefined {
    const { peer } = link
    let known = this.#inbound.get(peer) ?? this.#dormant.get(peer)
    if (known?.stream === NO_STREAM) {
      // The publisher repeats its frame. Its stream then starts afresh, apart from what the replicas have supplied.
      if (this.repair.busy(peer)) return undefined
      known = known.epoch === epoch ? { ...known, reached: undefined } : undefined
    }
    const incarnation = this.#c.view.incarnationOf(peer)
    const { currentEpoch } = known ?? { currentEpoch: new PublisherEpoch() }
    if (currentEpoch.isStale(epoch, incarnation) || (known?.epoch === epoch && known.stream > stream)) return undefined
    currentEpoch.accept(epoch, incarnation)
    if (known === undefined || known.epoch !== epoch || known.stream !== stream) {
      const { reached, ahead } = known ?? { reached: undefined, ahead: undefined }
      if (known !== undefined) this.#setReplica(known, undefined)
      const state = known?.state ?? newPublisherState()
      known = { ...newInbound(epoch), state, currentEpoch, stream, next: lowest, taken: lowest - 1, reached, ahead }
    } else if (lowest > known.next) {
      known.next = lowest
      known.complete = false
    }
    known.link = link
    if (!this.#inbound.delete(peer)) this.#dormant.delete(peer)
    this.#inbound.set(peer, known)
    if (this.#inbound.size > this.#c.limits.publishers) this.#evict(...this.#inbound.entries().next().value!)
    return known
  }

  /** Whether the batch can be processed, because the subscriptions have everything before it. */
  #ready(publisher: string, inbound: ReliableInbound, numbered: NumberedBatch): boolean {
    const { number, before, last, interest, epoch } = numbered
    if (number > inbound.next || this.repair.busy(publisher)) return false
    if (number < inbound.next - 1) return true
    if (inbound.reached === undefined) this.#begin(inbound, numbered)
    const lastBroadcast = this.fallback.end(publisher)
    if (interest > inbound.state.interest && !this.repair.catchUp(publisher, inbound, numbered, lastBroadcast))
      return false
    if (!inbound.complete) {
      if (!this.repair.ensureComplete(publisher, inbound, numbered, before)) return false
      this.#setReplica(inbound, this.#c.createReplica(epoch, before))
    }
    inbound.replica?.knows(interest, before)
    if (number < inbound.next) return true
    if (inbound.ahead !== undefined && Math.max(...inbound.ahead.values()) > before) {
      // Some subscriptions have part of this batch from replicas, so each reads its own remainder from the log.
      if (!this.repair.ensureComplete(publisher, inbound, numbered, last)) return false
      inbound.next++
      this.#setReplica(inbound, this.#c.createReplica(epoch, last))
      return true
    }
    this.#reach(inbound, numbered)
    return true
  }

  #begin(inbound: ReliableInbound, { epoch, log, before }: NumberedBatch): void {
    inbound.complete = true
    this.#setReplica(inbound, this.#c.createReplica(epoch, before))
    inbound.reached = { epoch, log, sequence: before, time: this.#c.steady.now() }
  }

  #reach({ reached, replica }: ReliableInbound, numbered: NumberedBatch): void {
    const { clock, steady } = this.#c
    reached!.epoch = numbered.epoch
    reached!.log = numbered.log
    reached!.sequence = numbered.last
    reached!.time = steady.now()
    replica?.extend(numbered, clock.now(), clock.monotonic())
  }

  #setReplica(inbound: ReliableInbound, replica: StreamReplica | undefined): void {
    inbound.replica?.discard()
    inbound.replica = replica
  }

  /** Returns the replica of that log if it is complete for the pattern. */
  replica(publisher: string, pattern: string, logId: number): ReadableLog | undefined {
    const replica = this.#inbound.get(publisher)?.replica
    if (replica?.logId !== logId) return undefined
    const interests = this.#c.local.all().filter((one) => one.interest > 0 && covers(one.pattern, pattern))
    return interests.length === 0 ? undefined : replica.read(Math.min(...interests.map((one) => one.interest)))
  }

  #deliver(publisher: string, inbound: ReliableInbound, batch: Uint8Array): number {
    inbound.next++
    return this.#c.arrivals.batch(DeliveryPath.reliable, publisher, batch, this.#c.local)
  }

  /** Counts the subscriptions for a retransmitted batch, whose acknowledgement may have been lost. */
  #count(batch: Uint8Array): number {
    let reached = 0
    readBatch(batch, (topic) => {
      reached += this.#c.local.matching(topic).length
    })
    if (batch.length > 0) this.#c.stats.duplicates++
    return reached
  }

  #scheduleAck(publisher: string): void {
    this.#due.add(publisher)
    if (this.#due.size === 1) this.#c.clock.endOfIteration(() => this.#sendAcks())
  }

  #sendAcks(): void {
    for (const publisher of this.#due) {
      const inbound = this.#inbound.get(publisher)
      if (inbound?.link === undefined || inbound.link.closed) continue
      const received = inbound.next - 1
      if (this.#mayTake(publisher)) inbound.taken = received
      const { epoch, stream, taken, link } = inbound
      try {
        link.send(FRAME.taken, encodeStreamAck({ epoch, stream, received, taken }), false)
      } catch {
        // The publisher will send a probe.
      }
    }
    this.#due.clear()
  }

  /** Resumes publishers after a subscription has freed capacity. */
  relieved(): void {
    for (const [publisher, { next, taken }] of this.#inbound) {
      if (taken < next - 1 && this.#mayTake(publisher)) this.#scheduleAck(publisher)
    }
  }

  /** Messages in the causal buffer are not yet queued, so they must not be reported as consumed. */
  #mayTake(publisher: string): boolean {
    return !this.#c.pressure.on(publisher) && !this.#c.arrivals.holds(publisher)
  }

  /** Resets all streams for the first subscription, so that earlier messages do not count as a gap. */
  forget(): void {
    this.repair.stop()
    this.fallback.stop()
    for (const [publisher, inbound] of this.#inbound) this.#evict(publisher, inbound)
    this.#dormant.clear()
  }

  #evict(publisher: string, inbound: ReliableInbound): void {
    this.#setReplica(inbound, undefined)
    inbound.link = undefined
    this.#dormant.set(publisher, inbound)
    this.#inbound.delete(publisher)
  }
}
