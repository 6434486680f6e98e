/** The causal-order state machine, for direct messages and publications together. */

import { DeliveryPath, DestinationKind } from '../../../protocols/causality/constants.ts'
import type {
  ClockAnswer,
  Dependency,
  Fill,
  IncomingStamp,
  Missing,
  Statement
} from '../../../protocols/causality/messages.ts'
import { creditedUntil } from '../../base/core/flow/least-rate.ts'
import type { Sink } from '../../base/core/machine.ts'
import { backoff } from '../../base/core/retry.ts'
import { BROADCAST_LIFETIME_MS } from './broadcast-log.ts'
import { CausalBuffer } from './causal-buffer.ts'
import { CausalSender } from './causal-sender.ts'
import type { CausalSource } from './causal-source.ts'
import { ConfirmationTracker } from './confirmation-tracker.ts'
import type { Entry } from './destination.ts'
import { splitRuns } from './fills.ts'
import { LateBroadcasts, type LateBroadcastsHost } from './late-broadcasts.ts'
import { publicationStamp } from './transitive-dependencies.ts'
import { type CausalEffect, type CausalLimits, DEFAULT_CAUSAL_LIMITS } from './types.ts'

export interface CausalHost extends LateBroadcastsHost {
  readonly self: string
  /** Identifies this run of the host. Later runs have higher epochs. */
  readonly epoch: number
  /** Whether this host subscribes to the topic. */
  wants(kind: DestinationKind, topic: string): boolean
  /** False if the peer is known to be gone. */
  alive(peer: string): boolean
  /** Whether publications are still retained for the peer's at-least-once subscriptions. */
  retained(peer: string): boolean
  /** The first retained sequence number that the peer has not received, or Infinity. */
  unreceived(peer: string): number
  /** When a transfer with the peer was last in progress on the links that a delivery path uses. */
  movedAt?(peer: string, way: DeliveryPath): number
  /** Whether the peer is unreachable but may return. That state has its own time limit. */
  isAway?(peer: string): boolean
  /** When the oldest broadcast that a link is still delivering was sent, or Infinity. */
  broadcastingSince?(): number
  /** Whether the membership view may omit subscribers. */
  isViewPartial?(): boolean
  /** Returns true if the missing broadcasts may still reach the peer. The input `synced` follows once they cannot. */
  syncBroadcasts?(peer: string, missing: Missing): boolean
}

/** A publication's origin. `kind` gives all its delivery paths, and `way` the path of this copy. */
export interface PublicationSource {
  readonly kind: DestinationKind
  readonly way: DeliveryPath
  readonly topic: string
  readonly producer: string
  /** For a broadcast: when it was sent, by its publisher's wall clock. */
  readonly timestamp?: number | undefined
}

/** Control frames from peers, and changes to hosts and links. */
export type CausalInput =
  | { kind: 'ask'; peer: string; statement: Statement }
  | { kind: 'passed'; peer: string; statement: Statement }
  | { kind: 'missing'; peer: string; missing: Missing }
  /** The peer has received or given up the broadcasts that it had reported as missing. */
  | { kind: 'synced'; peer: string; missing: Missing }
  | { kind: 'fill'; peer: string; fill: Fill }
  | { kind: 'coming'; peer: string; epoch: number; way: DeliveryPath }
  | { kind: 'clock'; peer: string; answer: ClockAnswer }
  /** A link that carried ordered messages to the peer has closed. */
  | { kind: 'severed'; peer: string }
  /** The peer has left, or was declared dead and is not reconnecting. */
  | { kind: 'gone'; peer: string }
  /** The peer does not implement the causality protocol. */
  | { kind: 'unsupported'; peer: string }
  | { kind: 'tick' }

/** Stall time before the producer is asked about missing messages. It doubles with each request. */
const ASK_DELAY_MS = 50
const MAX_ASK_DOUBLINGS = 4
/** Multiplies the gap timeout while the producer reports that the message is still coming. */
const COMING_TIMEOUT_FACTOR = 6
/** Far more than one message can carry. Only a host that never sends, or receives forged dependencies, reaches it. */
const MAX_HISTORY_ENTRIES = 4_096
/** Maximum pending confirmation requests. Dropped requests are retried by their senders. */
const MAX_ASKERS = 4_096

/**
 * A host delivers a message after all its causal predecessors that are addressed to that host. All agents of a host
 * share one causal history.
 *
 * Each message carries the dependencies that destinations must deliver first (Schiper, Eggli and Sandoz, 1989). For
 * each destination and producer, the latest sequence number represents all earlier ones. A dependency is dropped once
 * it is confirmed as delivered or implied by a later message to the same destination (Kshemkalyani and Singhal, 1998).
 *
 * A direct message names its predecessor to the same host, so a receiver never waits for messages sent elsewhere. A
 * producer replaces a lost message with a placeholder that has the same dependencies. Dependencies known only to one
 * host are lost if it crashes.
 */
export class CausalOrder<T> {
  readonly sending: CausalSender
  readonly arrivals: CausalBuffer<T>
  readonly #host: CausalHost
  readonly #limits: CausalLimits
  readonly #confirmations: ConfirmationTracker
  /** A dependency that was dropped because the history was full. The next tick reports it. */
  #droppedDependency: Dependency | undefined

  constructor(host: CausalHost, limits: CausalLimits = DEFAULT_CAUSAL_LIMITS) {
    this.#host = host
    this.#limits = limits
    this.sending = new CausalSender(
      host.self,
      host.epoch,
      (publication) => this.arrivals.awaits(publication),
      host.broadcastingSince,
      (dependency, now) => this.#inherit(dependency, now)
    )
    this.#confirmations = new ConfirmationTracker(
      this.sending,
      limits.gapTimeout,
      (peer) => host.retained(peer),
      (peer, since, now) => this.#isTransferring(peer, DeliveryPath.link, since, now)
    )
    this.arrivals = new CausalBuffer<T>(
      {
        self: host.self,
        wants: (kind, topic) => host.wants(kind, topic),
        alive: (peer) => host.alive(peer),
        inherit: (dependency, now) => this.#inherit(dependency, now),
        later: (deferred) => {
          this.sending.history.deferred = deferred
        }
      },
      limits,
      new LateBroadcasts(host)
    )
  }

  /** True while the machine needs frequent ticks. */
  get active(): boolean {
    const { entries, lingering } = this.sending.history
    return entries.length > lingering.size || this.arrivals.stalled.size > 0 || this.#confirmations.awaited
  }

  /** True while the machine needs occasional ticks, even if it is not `active`. */
  get hasUpkeep(): boolean {
    return this.sending.history.lingering.size > 0 || this.arrivals.lateBroadcasts.hasChecks
  }

  /** Handles an arriving message. If this returns true, the caller delivers it now and then calls `release`. */
  arrive(
    stamp: IncomingStamp,
    peer: string,
    item: T,
    bytes: number,
    now: number,
    sink: Sink<CausalEffect<T>>
  ): boolean {
    return this.#arrive(stamp, DeliveryPath.link, peer, item, bytes, now, sink)
  }

  /** Like `arrive`, for a publication. */
  arrivePublication(
    stamp: IncomingStamp,
    { kind, way, topic, producer, timestamp }: PublicationSource,
    item: T,
    bytes: number,
    now: number,
    sink: Sink<CausalEffect<T>>
  ): boolean {
    if (way === DeliveryPath.broadcast && this.arrivals.noteOvertaken(producer, stamp))
      sink.push({ kind: 'gap', producer, number: stamp.number, reason: 'timeout' })
    return this.#arrive(
      publicationStamp(stamp, kind, topic, producer),
      way,
      producer,
      item,
      bytes,
      now,
      sink,
      timestamp
    )
  }

  #arrive(
    stamp: IncomingStamp,
    way: DeliveryPath,
    peer: string,
    item: T,
    bytes: number,
    now: number,
    sink: Sink<CausalEffect<T>>,
    timestamp?: number
  ): boolean {
    const admission = this.arrivals.admit(stamp, peer, way, now)
    if (admission === 'pass') {
      if (timestamp !== undefined)
        this.arrivals.lateBroadcasts.deliveredBroadcast(stamp.source as CausalSource, stamp.number, timestamp)
      return true
    }
    if (admission === 'late') {
      sink.push({ kind: 'late', item })
      return false
    }
    this.arrivals.hold(stamp, item, bytes, now, timestamp)
    sink.push({ kind: 'wait', item, crowded: this.arrivals.halfFull })
    let source = this.arrivals.crowded()
    for (; source !== undefined; source = this.arrivals.crowded()) this.#force(source, 'full', now, sink)
    return false
  }

  /** Delivers the unblocked messages. */
  release(now: number, sink: Sink<CausalEffect<T>>): void {
    if (this.arrivals.releasable) this.arrivals.release(now, sink)
  }

  handle(input: CausalInput, now: number, sink: Sink<CausalEffect<T>>): void {
    this.sending.history.mergeDeferred()
    switch (input.kind) {
      case 'ask':
        this.#asked(input.peer, input.statement, now, sink)
        break
      case 'passed':
        this.#confirmations.confirmed(input.peer, input.statement, now, sink)
        break
      case 'missing':
      case 'synced':
        this.#missing(input, now, sink)
        break
      case 'fill':
        this.#fill(input.peer, input.fill, now)
        break
      case 'coming': {
        const source = this.arrivals.source(input.peer, input.epoch, input.way)
        if (source !== undefined) source.promisedAt = now
        break
      }
      case 'clock': {
        const source = this.arrivals.broadcastsOf(input.peer)
        if (source !== undefined) this.arrivals.lateBroadcasts.answered(source, input.answer, now, sink)
        break
      }
      case 'severed':
        this.sending.severed(input.peer)
        break
      case 'gone':
        this.#gone(input.peer, now, sink)
        break
      case 'unsupported':
        this.#confirmations.unsupported(input.peer, now)
        break
      case 'tick':
        this.#tick(now, sink)
        break
    }
    this.release(now, sink)
  }

  #inherit(dependency: Dependency & { entry?: unknown }, now: number): void {
    const { history } = this.sending
    let entry = dependency.entry as Entry | undefined
    if (entry === undefined || entry.historyIndex < 0) {
      const { kind, destination, producer } = dependency
      if (!this.#host.alive(kind === DestinationKind.host ? destination : producer)) return
      if (history.entries.length >= MAX_HISTORY_ENTRIES) {
        this.#droppedDependency = dependency
        return
      }
      entry = history.inheritedEntry(dependency, this.sending.destination(kind, destination))
      dependency.entry = entry
    }
    history.inherit(entry, dependency.number, now)
  }

  #asked(peer: string, statement: Statement, now: number, sink: Sink<CausalEffect<T>>): void {
    const { producer, epoch, number } = statement
    if (producer === this.sending.self) {
      this.#confirmations.asked(peer, statement, now, sink)
      return
    }
    const source = this.#host.alive(producer) ? this.arrivals.source(producer, epoch, DeliveryPath.link) : undefined
    if (source === undefined || source.passed >= number) sink.push({ kind: 'passed', peer, statement })
    else if (this.arrivals.askers < MAX_ASKERS) {
      this.arrivals.wait([{ source, number }], { kind: 'asker', peer, source, number }, now)
    }
  }

  #missing(
    { kind, peer, missing: asked }: Extract<CausalInput, { missing: Missing }>,
    now: number,
    sink: Sink<CausalEffect<T>>
  ): void {
    const { sending } = this
    const { epoch, way } = asked
    if (epoch !== sending.epoch) return
    const stream = { retained: this.#host.retained(peer), unreceived: this.#host.unreceived(peer) }
    const target = sending.destination(DestinationKind.host, peer)
    // A sync covers only its own range. With a partial view, it finds an unknown subscriber's packets by the awaited number.
    const mayBeUnknown = asked.number > target.redacted && this.#host.isViewPartial?.()
    const isExact = way === DeliveryPath.broadcast && (kind === 'synced' || mayBeUnknown)
    const missing = isExact ? asked : sending.widen(target, asked, stream, now)
    const { runs, coming, covered = target.covered } = sending.fill(peer, missing, stream, now)
    const needsSync = way === DeliveryPath.broadcast && runs.length > 0 && kind !== 'synced'
    if (needsSync && this.#host.syncBroadcasts?.(peer, missing)) {
      sink.push({ kind: 'coming', peer, epoch, way })
      return
    }
    for (const range of splitRuns(runs, covered)) sink.push({ kind: 'fill', peer, fill: { epoch, way, ...range } })
    const number = runs.at(-1) ?? 0
    if (number > (target.filled[way]?.number ?? 0)) target.filled[way] = { number, at: now }
    if (coming) sink.push({ kind: 'coming', peer, epoch, way })
  }

  #fill(peer: string, { epoch, way, previous, number, dependencies }: Fill, now: number): void {
    const source = this.arrivals.source(peer, epoch, way)
    if (source === undefined || number <= source.passed) return
    const received = dependencies.map((dependency) => ({ ...dependency, role: 0 }))
    this.arrivals.fill(source, previous, number, received, now)
  }

  #force(source: CausalSource, reason: 'timeout' | 'full', now: number, sink: Sink<CausalEffect<T>>): void {
    const number = this.arrivals.force(source, now)
    sink.push({ kind: 'gap', producer: source.peer, number, reason })
    this.arrivals.release(now, sink)
  }

  #tick(now: number, sink: Sink<CausalEffect<T>>): void {
    this.#confirmations.ask(now, sink)
    this.sending.prune()
    this.arrivals.lateBroadcasts.tick(now, sink)
    if (this.#droppedDependency !== undefined) {
      const { producer, number } = this.#droppedDependency
      this.#droppedDependency = undefined
      sink.push({ kind: 'gap', producer, number, reason: 'full' })
    }
    const { gapTimeout } = this.#limits
    // Asking for broadcasts that are still arriving would send them over a slow link twice.
    const silence = Math.min(BROADCAST_LIFETIME_MS, gapTimeout / 2)
    for (const source of [...this.arrivals.stalled]) {
      if (source.waiting.size === 0) continue
      if (now - source.arrivedAt < Math.min(2 * source.pace, gapTimeout * COMING_TIMEOUT_FACTOR)) {
        // The next broadcast is not due yet, which is as good as the answer `coming`.
        source.promisedAt = now
        continue
      }
      if (!source.ended && this.#host.isAway?.(source.peer)) source.awayAt = now
      const stalled = now - Math.max(source.stalled, source.awayAt)
      const isPromised = now - source.promisedAt < gapTimeout
      // A transfer can also delay the answer `coming`.
      const isOverdue =
        stalled >= gapTimeout * (isPromised ? COMING_TIMEOUT_FACTOR : 1) &&
        !this.#isTransferring(source.peer, source.way, source.stalled, now)
      // A message that has arrived is never skipped. The gap that holds it back has its own timeout.
      if (isOverdue && this.arrivals.causeOf(source) === source) this.#force(source, 'timeout', now, sink)
      else if (
        !source.ended &&
        now - source.arrivedAt >= silence &&
        now - Math.max(source.stalled, source.askedAt) >=
          backoff(ASK_DELAY_MS, Math.min(source.asked, MAX_ASK_DOUBLINGS))
      ) {
        source.askedAt = now
        source.asked++
        const { peer, epoch, way, passed, waiting } = source
        sink.push({ kind: 'missing', peer, missing: { epoch, way, passed, number: waiting.next } })
      }
    }
  }

  /** The transfer may be unrelated, so it prolongs a wait only for as long as a full buffer takes at the least rate. */
  #isTransferring(peer: string, way: DeliveryPath, since: number, now: number): boolean {
    const { gapTimeout, waitingBytes } = this.#limits
    const movedAt = this.#host.movedAt?.(peer, way) ?? Number.NEGATIVE_INFINITY
    return now - creditedUntil(since, waitingBytes, movedAt) < gapTimeout
  }

  #gone(peer: string, now: number, sink: Sink<CausalEffect<T>>): void {
    const { history } = this.sending
    this.arrivals.gone(peer)
    for (const entry of [...history.entries]) {
      if (entry.producer === peer || (entry.destination === peer && entry !== entry.target.own))
        history.drop(entry, false)
    }
    this.sending.gone(peer)
    this.#confirmations.gone(peer, now, sink)
  }
}
