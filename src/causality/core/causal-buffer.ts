/** The receiving half of causal order: a hold-back queue. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import type { Dependency, IncomingStamp } from '../../../protocols/causality/messages.ts'
import { MAX_WINDOW_GROWTH } from '../../../protocols/publish-subscribe/constants.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { MESSAGE_OVERHEAD_BYTES } from '../../base/core/flow/adaptive-window.ts'
import type { Sink } from '../../base/core/machine.ts'
import { CausalSource, type Held, type Need, type Waiting } from './causal-source.ts'
import type { LateBroadcasts } from './late-broadcasts.ts'
import { TransitiveDependencies, type TransitiveDependenciesHost } from './transitive-dependencies.ts'
import type { CausalEffect, CausalLimits } from './types.ts'

/** Maximum producers tracked. It exceeds any real mesh, so only forged names reach it. The oldest is evicted. */
const MAX_SOURCES = 16_384
const MAX_ENDED = MAX_TRACKED_PEERS
const DELIVERY_PATHS = [DeliveryPath.link, DeliveryPath.reliable, DeliveryPath.broadcast]

/** Delivers a message once all its causal predecessors addressed to this host have been delivered. */
export class CausalBuffer<T> {
  readonly lateBroadcasts: LateBroadcasts
  readonly #transitive: TransitiveDependencies
  readonly #limits: CausalLimits
  /** Indexed by peer, then by delivery path. */
  readonly #sources = new Map<string, readonly CausalSource[]>()
  /** The highest epoch of each recently departed host. Its next process has a lower one if the clock was set back. */
  readonly #ended = new BoundedMap<string, number>(MAX_ENDED)
  readonly #stalled = new Set<CausalSource>()
  /** Sources that have advanced and may have unblocked waiters. */
  readonly #advanced: CausalSource[] = []
  #waiting = 0
  #bytes = 0
  /** The part of both counts that the limits ignore, because it is due to the grown windows of publishers. */
  readonly #exempt = { messages: 0, bytes: 0 }
  /** The number of confirmation requests that await an answer. */
  askers = 0

  constructor(host: TransitiveDependenciesHost, limits: CausalLimits, lateBroadcasts: LateBroadcasts) {
    this.lateBroadcasts = lateBroadcasts
    this.#transitive = new TransitiveDependencies(host, (peer, epoch, way) => this.source(peer, epoch, way))
    this.#limits = limits
  }

  /** The number of held messages. */
  get waiting(): number {
    return this.#waiting
  }

  /** True while the buffer is more than half full. New messages should then withhold their sender's credit. */
  get halfFull(): boolean {
    return 2 * this.#waiting > this.#limits.waiting || 2 * this.#bytes > this.#limits.waitingBytes
  }

  /** Whether any message from the peer on this delivery path is held. */
  holds(peer: string, way: DeliveryPath): boolean {
    const source = this.#sources.get(peer)?.[way]
    return source !== undefined && source.held.size > 0
  }

  /** The state of the peer's broadcasts in its current epoch. */
  broadcastsOf(peer: string): CausalSource | undefined {
    return this.#sources.get(peer)?.[DeliveryPath.broadcast]
  }

  get stalled(): ReadonlySet<CausalSource> {
    return this.#stalled
  }

  /** True if `release` has work to do. */
  get releasable(): boolean {
    return this.#advanced.length > 0
  }

  /**
   * Returns the state for a producer's epoch, or undefined if that epoch is over. `direct` means that the epoch comes
   * from the producer's own message.
   */
  source(peer: string, epoch: number, way: DeliveryPath, direct = false): CausalSource | undefined {
    const known = this.#sources.get(peer)
    if (known !== undefined) {
      const source = known[way]!
      if (source.epoch === epoch) return source
      if (!this.#replaces(known, epoch, direct)) return undefined
      this.gone(peer)
    }
    if (this.#sources.size >= MAX_SOURCES) this.gone(this.#sources.keys().next().value!)
    const fresh = DELIVERY_PATHS.map((way) => new CausalSource(peer, epoch, way))
    this.#sources.set(peer, fresh)
    return fresh[way]
  }

  /** The higher epoch wins, unless it has ended and only other hosts still mention it. */
  #replaces(known: readonly CausalSource[], epoch: number, direct: boolean): boolean {
    const current = known[0]!
    const ended = this.#ended.get(current.peer)
    if (epoch > current.epoch) return direct || epoch !== ended
    return direct && current.epoch === ended && known.every(({ passed, highest }) => passed === 0 && highest === 0)
  }

  /**
   * Classifies an arriving message. `pass`, the common case, delivers it now. `late` means that its sequence number has
   * already been passed: it is a retransmission, or its gap was skipped.
   */
  admit(stamp: IncomingStamp, peer: string, way: DeliveryPath, now: number): 'pass' | 'late' | 'wait' {
    let source = stamp.source as CausalSource | undefined
    if (source === undefined || source.ended) {
      source = this.source(peer, stamp.epoch, way, true)
      if (source === undefined) return 'late'
      stamp.source = source
    }
    const { number, count } = stamp
    if (number <= source.passed) {
      this.#transitive.inherit(stamp.changes, count, now)
      return 'late'
    }
    if (stamp.previous > source.passed) return 'wait'
    if (source.highest > source.passed && source.before(number) > source.passed) return 'wait'
    const isDeferred = stamp.repeats && stamp.elsewhere
    if (count > 0 && !isDeferred && !this.#transitive.met(stamp.changes, count)) return 'wait'
    source.passed = number
    if (way === DeliveryPath.broadcast) source.noteBroadcast(now)
    if (source.waiting.size > 0) this.#markAdvanced(source, now)
    source.delivered = number
    this.lateBroadcasts.delivered(peer, now)
    if (isDeferred) this.#transitive.defer(stamp, now)
    else if (count > 0) stamp.elsewhere = this.#transitive.inherit(stamp.changes, count, now)
    return 'pass'
  }

  /**
   * Admits a message that has no sequence number of its own and carries the next message's stamp. Returns false if a
   * later message was already delivered. Its dependencies join the causal history either way.
   */
  admitUnsequenced(stamp: IncomingStamp, peer: string, now: number): boolean {
    this.#transitive.inherit(stamp.changes, stamp.count, now)
    this.lateBroadcasts.delivered(peer, now)
    const source = this.source(peer, stamp.epoch, DeliveryPath.link, true)
    return source !== undefined && source.passed < stamp.number
  }

  /**
   * Returns true if an arriving broadcast was given up or follows a later message of its producer, and the caller must
   * report that. One report covers all broadcasts that the same message has overtaken.
   */
  noteOvertaken(peer: string, { epoch, number }: IncomingStamp): boolean {
    const sources = this.#sources.get(peer) ?? []
    const source = sources[DeliveryPath.broadcast]
    if (source?.epoch !== epoch || number <= source.reported) return false
    let overtaken = source.passed
    for (const { delivered } of sources) overtaken = Math.max(overtaken, delivered - 1)
    if (number > overtaken) return false
    source.reported = overtaken
    return true
  }

  /** Whether the other copy of a dual-path publication is still expected here. */
  awaits(publication: Dependency): boolean {
    return this.#transitive.awaits(publication)
  }

  /** Holds a message for which `admit` returned `wait`. */
  hold(stamp: IncomingStamp, item: T, bytes: number, now: number, timestamp?: number): void {
    const source = stamp.source as CausalSource
    const dependencies = stamp.changes.slice(0, stamp.count).map((dependency) => ({ ...dependency, entry: undefined }))
    const { number, previous } = stamp
    this.#waiting++
    this.#bytes += bytes
    const isGrown = source.way === DeliveryPath.reliable && this.#limits.isDistant?.(source.peer) === true
    const exempt = isGrown ? 1 - 1 / MAX_WINDOW_GROWTH : 0
    this.#exempt.messages += exempt
    this.#exempt.bytes += exempt * bytes
    const held: Held = {
      kind: 'message',
      item,
      bytes,
      exempt,
      source,
      number,
      previous,
      timestamp,
      dependencies,
      blocked: undefined
    }
    // Also wait for the producer's earlier held messages. A publication names no predecessor, and a producer that
    // considers us gone omits it too.
    const needs = this.#transitive.needs(source, Math.max(previous, source.before(number)), dependencies)
    source.hold(held)
    this.wait(needs, held, now)
  }

  wait(needs: readonly Need[], what: Waiting['what'], now: number): void {
    if (what.kind === 'asker') this.askers++
    const waiting: Waiting = { at: 0, slot: -1, needs, what }
    const unmet = unmetOf(waiting)
    // If all dependencies are already met, the next `release` handles it.
    this.#waitFor(waiting, unmet ?? needs[0]!, now)
    if (unmet === undefined) this.#advanced.push(needs[0]!.source)
  }

  #waitFor(waiting: Waiting, { source, number }: Need, now: number): void {
    waiting.at = number
    if (waiting.what.kind === 'message') waiting.what.blocked = { waiting, by: source }
    if (source.waiting.size === 0) {
      source.stalled = now
      source.asked = 0
      this.#stalled.add(source)
    }
    source.waiting.add(waiting)
  }

  #markAdvanced(source: CausalSource, now: number): void {
    source.stalled = now
    source.asked = 0
    if (source.waiting.next <= source.passed) this.#advanced.push(source)
  }

  /** Delivers the unblocked messages in order. */
  release(now: number, sink: Sink<CausalEffect<T>>): void {
    for (let source = this.#advanced.pop(); source !== undefined; source = this.#advanced.pop()) {
      for (let next = readyOf(source); next !== undefined; next = readyOf(source)) {
        const unmet = unmetOf(next)
        if (unmet !== undefined) this.#waitFor(next, unmet, now)
        else this.#complete(next, now, sink)
      }
      if (source.waiting.size === 0) this.#stalled.delete(source)
    }
  }

  #complete({ what, needs }: Waiting, now: number, sink: Sink<CausalEffect<T>>): void {
    const { source, number } = what
    if (what.kind === 'asker') {
      this.askers--
      sink.push({ kind: 'passed', peer: what.peer, statement: { producer: source.peer, epoch: source.epoch, number } })
      return
    }
    const late = number <= source.passed
    if (!late) {
      source.passed = number
      if (source.waiting.size > 0) this.#markAdvanced(source, now)
    }
    if (what.kind === 'void') return
    if (!late) source.delivered = number
    source.held.delete(what)
    if (source.ended && source.waiting.size > 0) this.#advanced.push(source)
    this.#waiting--
    this.#bytes -= what.bytes
    this.#exempt.messages -= what.exempt
    this.#exempt.bytes -= what.exempt * what.bytes
    this.#transitive.inherit(what.dependencies, what.dependencies.length, now)
    this.lateBroadcasts.delivered(source.peer, now)
    if (what.timestamp !== undefined) this.lateBroadcasts.deliveredBroadcast(source, number, what.timestamp)
    sink.push(
      late
        ? { kind: 'late', item: what.item as T }
        : { kind: 'deliver', item: what.item as T, waited: waitedFor(needs) }
    )
  }

  /**
   * Records that no more messages in (`previous`, `number`] will arrive. Held messages in that range keep their
   * position.
   */
  fill(source: CausalSource, previous: number, number: number, dependencies: readonly Dependency[], now: number): void {
    let from = previous
    const held = [...source.held].filter((message) => message.number > previous && message.number <= number)
    for (const message of held.sort((a, b) => a.number - b.number)) {
      // A publication names no predecessor, so it follows every lower number.
      const before = message.previous === 0 ? message.number - 1 : message.previous
      if (before > from) this.#addPlaceholder(source, from, before, [], now)
      from = message.number
    }
    if (number > from) this.#addPlaceholder(source, from, number, dependencies, now)
  }

  #addPlaceholder(
    source: CausalSource,
    previous: number,
    number: number,
    dependencies: readonly Dependency[],
    now: number
  ): void {
    this.wait(this.#transitive.needs(source, previous, dependencies), { kind: 'void', source, number }, now)
  }

  /** Follows the waits of held messages to the source whose message is missing, or to the first source of a cycle. */
  causeOf(stalled: CausalSource): CausalSource {
    const visited = new Set<CausalSource>()
    let source = stalled
    while (!visited.has(source)) {
      visited.add(source)
      source = source.awaitedHeld?.blocked?.by ?? source
    }
    return source
  }

  /** Skips ahead to the lowest sequence number awaited from a result of `causeOf`, and returns that number. */
  force(source: CausalSource, now: number): number {
    const number = source.waiting.next
    const cycle = source.awaitedHeld?.blocked
    if (cycle !== undefined) {
      // The first held message gives up its dependencies, so that it still precedes the producer's later ones.
      const { waiting, by } = cycle
      by.waiting.remove(waiting)
      this.#advanced.push(by)
      this.wait([{ source, number: 0 }], waiting.what, now)
      return number
    }
    source.reported = Math.max(source.reported, number)
    source.passed = Math.max(source.passed, number)
    this.#markAdvanced(source, now)
    return number
  }

  /** If the buffer is over its limits, returns the cause of the longest stall. */
  crowded(): CausalSource | undefined {
    const { waiting, waitingBytes, windows } = this.#limits
    // A grown window admits more messages after backpressure has begun, which must not cost them their order.
    const grown = windows?.used ?? 0
    const fitsMessages = this.#waiting - this.#exempt.messages <= waiting + grown / MESSAGE_OVERHEAD_BYTES
    if (fitsMessages && this.#bytes - this.#exempt.bytes <= waitingBytes + grown) return undefined
    let oldest: CausalSource | undefined
    for (const source of this.#stalled) if (oldest === undefined || source.stalled < oldest.stalled) oldest = source
    return oldest && this.causeOf(oldest)
  }

  /** Stops waiting for a departed host's missing messages, from the next `release` on. */
  gone(peer: string): void {
    for (const source of this.#sources.get(peer) ?? []) {
      source.end()
      this.#ended.set(peer, Math.max(source.epoch, this.#ended.get(peer) ?? 0))
      if (source.waiting.size > 0) this.#advanced.push(source)
    }
    this.#sources.delete(peer)
  }
}

/** Takes the next waiter whose sequence number the source has reached. */
function readyOf({ waiting, reached }: CausalSource): Waiting | undefined {
  return waiting.take(reached)
}

function unmetOf({ needs }: Waiting): Need | undefined {
  for (const need of needs) if (need.number > need.source.reached) return need
  return undefined
}

function waitedFor(needs: readonly Need[]): Record<string, number> {
  const waited: Record<string, number> = {}
  for (const { source, number } of needs)
    if (number > 0) waited[source.peer] = Math.max(waited[source.peer] ?? 0, number)
  return waited
}
