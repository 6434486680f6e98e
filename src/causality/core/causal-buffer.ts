import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import type { Dependency, IncomingStamp } from '../../../protocols/causality/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import { CausalSource, type Need, type Waiting } from './causal-source.ts'
import { TransitiveDependencies, type TransitiveDependenciesHost } from './transitive-dependencies.ts'
import type { CausalEffect, CausalLimits } from './types.ts'

/** Hosts whose messages are counted. A guess: more than a mesh has, so that only names made up fill it; the first go. */
const MAX_SOURCES = 16_384
const MAX_ENDED = 1_024
const WAYS = [DeliveryPath.link, DeliveryPath.assured, DeliveryPath.wide]

/** The receiver's half: hands out what came when all that it follows, and that comes here, was handed out. */
export class CausalBuffer<T> {
  readonly #transitive: TransitiveDependencies
  readonly #limits: CausalLimits
  /** By peer, and then by way. */
  readonly #sources = new Map<string, readonly CausalSource[]>()
  /** The highest epoch of each recently departed host. Its next process has a lower one if the clock was set back. */
  readonly #ended = new Map<string, number>()
  readonly #stalled = new Set<CausalSource>()
  /** Sources of which something has passed that something may wait for. */
  readonly #stirred: CausalSource[] = []
  #waiting = 0
  #bytes = 0
  /** Hosts that wait for an answer. */
  askers = 0

  constructor(host: TransitiveDependenciesHost, limits: CausalLimits) {
    this.#transitive = new TransitiveDependencies(host, (peer, epoch, way) => this.source(peer, epoch, way))
    this.#limits = limits
  }

  /** Messages that wait. */
  get waiting(): number {
    return this.#waiting
  }

  /** True while more waits than half of what may: what comes now should keep its sender's credit. */
  get pressed(): boolean {
    return 2 * this.#waiting > this.#limits.waiting || 2 * this.#bytes > this.#limits.waitingBytes
  }

  /** Whether messages of the peer that came by that way wait. */
  holds(peer: string, way: DeliveryPath): boolean {
    const source = this.#sources.get(peer)?.[way]
    return source !== undefined && source.held.size > 0
  }

  get stalled(): ReadonlySet<CausalSource> {
    return this.#stalled
  }

  /** True where `release` has something to do. */
  get stirred(): boolean {
    return this.#stirred.length > 0
  }

  /** The host's life of that epoch; undefined for one that is over. `direct`: the host's own message names the epoch. */
  source(peer: string, epoch: number, way: DeliveryPath, direct = false): CausalSource | undefined {
    const known = this.#sources.get(peer)
    if (known !== undefined) {
      const source = known[way]!
      if (source.epoch === epoch) return source
      if (!this.#replaces(known, epoch, direct)) return undefined
      this.gone(peer)
    }
    if (this.#sources.size >= MAX_SOURCES) this.gone(this.#sources.keys().next().value!)
    const fresh = WAYS.map((way) => new CausalSource(peer, epoch, way))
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
   * True where a message that came may go on at once, which is what nearly all do. `late`: it stands before what has passed
   * already, so it was lost and is sent again, or was given up.
   */
  admit(stamp: IncomingStamp, peer: string, way: DeliveryPath, now: number): 'pass' | 'late' | 'wait' {
    let source = stamp.source as CausalSource | undefined
    if (source === undefined || source.over) {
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
    const aside = stamp.repeats && stamp.elsewhere
    if (count > 0 && !aside && !this.#transitive.met(stamp.changes, count)) return 'wait'
    source.passed = number
    if (source.waiting.size > 0) this.#stir(source, now)
    if (aside) this.#transitive.putOff(stamp, now)
    else if (count > 0) stamp.elsewhere = this.#transitive.inherit(stamp.changes, count, now)
    return 'pass'
  }

  /**
   * A message that has no place in the order, so that nobody waits for it: its stamp is that of the next one that would have.
   * False where something that came after it has passed already. What it tells of others is in this host's past all the same.
   */
  beside(stamp: IncomingStamp, peer: string, now: number): boolean {
    this.#transitive.inherit(stamp.changes, stamp.count, now)
    const source = this.source(peer, stamp.epoch, DeliveryPath.link, true)
    return source !== undefined && source.passed < stamp.number
  }

  /** See `TransitiveDependencies`. */
  awaits(publication: Dependency): boolean {
    return this.#transitive.awaits(publication)
  }

  // ---- waiting -----------------------------------------------------------------------------------------------------

  /** A message that `admit` told to wait. */
  hold(stamp: IncomingStamp, item: T, bytes: number, now: number): void {
    const source = stamp.source as CausalSource
    const told = stamp.changes.slice(0, stamp.count).map((heard) => ({ ...heard, entry: undefined }))
    const { number, previous } = stamp
    this.#waiting++
    this.#bytes += bytes
    const held = { kind: 'message', item, bytes, source, number, previous, told } as const
    // Also of a publication, which does not say what it follows; and its sender may hold us to be gone, and say nothing of it.
    const needs = this.#transitive.needs(source, Math.max(previous, source.before(number)), told)
    source.hold(held)
    this.wait(needs, held, now)
  }

  wait(needs: readonly Need[], what: Waiting['what'], now: number): void {
    if (what.kind === 'asker') this.askers++
    const waiting: Waiting = { at: 0, slot: -1, needs, what }
    const unmet = unmetOf(waiting)
    // Everything has come meanwhile: it goes with the next release.
    this.#enlist(waiting, unmet ?? needs[0]!, now)
    if (unmet === undefined) this.#stirred.push(needs[0]!.source)
  }

  #enlist(waiting: Waiting, { source, number }: Need, now: number): void {
    waiting.at = number
    if (source.waiting.size === 0) {
      source.stalled = now
      source.asked = 0
      this.#stalled.add(source)
    }
    source.waiting.add(waiting)
  }

  #stir(source: CausalSource, now: number): void {
    source.stalled = now
    source.asked = 0
    if (source.waiting.next <= source.passed) this.#stirred.push(source)
  }

  /** Hands out what can go on, in order. */
  release(now: number, sink: Sink<CausalEffect<T>>): void {
    for (let source = this.#stirred.pop(); source !== undefined; source = this.#stirred.pop()) {
      for (let next = readyOf(source); next !== undefined; next = readyOf(source)) {
        const unmet = unmetOf(next)
        if (unmet !== undefined) this.#enlist(next, unmet, now)
        else this.#go(next, now, sink)
      }
      if (source.waiting.size === 0) this.#stalled.delete(source)
    }
  }

  #go({ what, needs }: Waiting, now: number, sink: Sink<CausalEffect<T>>): void {
    const { source, number } = what
    if (what.kind === 'asker') {
      this.askers--
      sink.push({ kind: 'passed', peer: what.peer, statement: { producer: source.peer, epoch: source.epoch, number } })
      return
    }
    const late = number <= source.passed
    if (!late) {
      source.passed = number
      if (source.waiting.size > 0) this.#stir(source, now)
    }
    if (what.kind === 'void') return
    source.held.delete(what)
    if (source.over && source.waiting.size > 0) this.#stirred.push(source)
    this.#waiting--
    this.#bytes -= what.bytes
    this.#transitive.inherit(what.told, what.told.length, now)
    sink.push(
      late ? { kind: 'late', item: what.item as T } : { kind: 'hand', item: what.item as T, waited: waitedFor(needs) }
    )
  }

  /** Nothing more of the source comes after `previous` and up to `number`: what is here of it already keeps its place. */
  fill(source: CausalSource, previous: number, number: number, told: readonly Dependency[], now: number): void {
    let from = previous
    const held = [...source.held].filter((message) => message.number > previous && message.number <= number)
    for (const message of held.sort((a, b) => a.number - b.number)) {
      // A publication does not say what it follows: all before it.
      const before = message.previous === 0 ? message.number - 1 : message.previous
      if (before > from) this.#void(source, from, before, [], now)
      from = message.number
    }
    if (number > from) this.#void(source, from, number, told, now)
  }

  #void(source: CausalSource, previous: number, number: number, told: readonly Dependency[], now: number): void {
    this.wait(this.#transitive.needs(source, previous, told), { kind: 'void', source, number }, now)
  }

  /** Lets all go on that waits for the lowest number awaited of the source; returns that number. */
  force(source: CausalSource, now: number): number {
    const number = source.waiting.next
    source.passed = Math.max(source.passed, number)
    this.#stir(source, now)
    return number
  }

  /** The one that has stalled longest, while too much waits. */
  crowded(): CausalSource | undefined {
    if (this.#waiting <= this.#limits.waiting && this.#bytes <= this.#limits.waitingBytes) return undefined
    let oldest: CausalSource | undefined
    for (const source of this.#stalled) if (oldest === undefined || source.stalled < oldest.stalled) oldest = source
    return oldest
  }

  /** The host is gone: what waits for what is not here goes on with the next release. */
  gone(peer: string): void {
    for (const source of this.#sources.get(peer) ?? []) {
      source.end()
      this.#ended.set(peer, Math.max(source.epoch, this.#ended.get(peer) ?? 0))
      if (source.waiting.size > 0) this.#stirred.push(source)
    }
    this.#sources.delete(peer)
    if (this.#ended.size > MAX_ENDED) this.#ended.delete(this.#ended.keys().next().value!)
  }
}

/** What waits for a number of the source that has passed. */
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
