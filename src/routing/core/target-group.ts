/** The instances of one agent name, and the load balancing among them. */

import type { Operation } from '../../../protocols/jobs/messages.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import { isNearer, LAN_MS, type Locality, MIN_SPILL_MS, spillDelay } from '../../base/core/locality.ts'
import { bandsOf, type Topology } from './bands.ts'
import type { CircuitBreaker } from './circuit-breaker.ts'
import { type Flow, Flows, TargetFlow } from './flow.ts'
import type { RandomIntegers } from './random-integers.ts'
import type { RoutingSettings } from './settings.ts'
import type { Throttle } from './throttle.ts'
import { WaitEstimator } from './wait-estimator.ts'

/** The placeholder instance of a node found through the directory. That node picks the real one. */
export const ANY_INSTANCE = '*'
/** One choice in this many tries the unmeasured members before those on the LAN, because only traffic measures them. */
const EXPLORE_EVERY = 16

/** A circuit breaker for the timeouts of one caller and type. */
export interface TimeoutCircuit {
  readonly target: Target
  readonly key: string
  readonly breaker: CircuitBreaker
  /** The longest timeout that has expired. */
  timeout: number
}

/** An agent name on one node. Circuit breakers and concurrency limits apply per target. */
export interface Target {
  readonly agent: string
  readonly locality: Locality
  members: Member[]
  /** Undefined unless contact was lost recently. */
  circuit: CircuitBreaker | undefined
  /** When its previous breaker was last probed, in monotonic ms. */
  probedAt: number | undefined
  /** When the latest call that it has answered began, in monotonic ms. Failures of earlier calls are out of date. */
  answeredFrom: number
  /** When the path to its node was last replaced, in monotonic ms. Earlier calls say nothing about the target. */
  pathSince: number
  timeoutCircuits: Map<string, TimeoutCircuit> | undefined
  readonly group: TargetGroup
  /** Indexed by flow, and created on first use. */
  readonly flows: (TargetFlow | undefined)[]
}

/** One instance of an agent. */
export interface Member {
  readonly instance: string
  readonly target: Target
  readonly hash: number
  /** The consensus group that holds its delivery log, if it is coordinated. */
  readonly coordinated: string | undefined
  /** If false, it is chosen only when the sender names its node. */
  readonly listed: boolean
  /** This node's unanswered calls to it. */
  inFlight: number
  /** Times its streams from their first reply to their end. Its limit is not used. */
  streams: Throttle | undefined
  /** It is back after its node had left the view, so that process never died. */
  rejoined: boolean
  /** Its node has announced that it takes no more items, as at the start of a drain. */
  withdrawn: boolean
  /** The ids of the operations that it has announced. Undefined if they are unknown. */
  operations: ReadonlySet<number> | undefined
  /** The `maxDuration` of its request handlers, in ms by operation id. Undefined until its node has told. */
  durations: ReadonlyMap<number, number> | undefined
  /** The operations that it has refused for lack of a handler, and until when that is believed, in monotonic ms. */
  lacks: Map<number, number> | undefined
}

/** Returns true for members that must not be chosen. */
export type Avoided = (member: Member) => boolean

/**
 * Members are kept in bands of equal distance, and `pick` does not allocate.
 *
 * Each band, nearest first, proposes the less burdened of two random members (Mitzenmacher, "The Power of Two Choices in
 * Randomized Load Balancing", 2001). Nearly equal burdens are decided by the draw, so equal members share evenly. The
 * search stops at the first member that is not busy. A busy near member loses to a farther one that is expected to
 * answer sooner. Members with an open circuit are skipped.
 */
export class TargetGroup {
  readonly name: string
  readonly targets = new Map<string, Target>()
  readonly flows = new Flows()
  /** The number of timeout circuits at its targets. */
  timeoutCircuits = 0
  /** Until then, in monotonic ms, a member may be ejected or known to lack a handler. */
  exceptionsUntil = Number.NEGATIVE_INFINITY
  #uniform: boolean | undefined
  #consensusGroups: readonly string[] | undefined
  /** The longest of the members' durations. Undefined after a change. */
  #durations: Map<number, number> | undefined
  /** It has had a choice to make since the router last asked. */
  isUsed = false
  #listed: Member[] = []
  /** See `Bands`. They hold for this version of the topology, which is -1 after the members have changed. */
  #bands: readonly (readonly Member[])[] = []
  #unmeasured = -1
  /** The distance of the last band. */
  #farthest = 0
  #version = -1
  #choices = 0
  readonly #topology: Topology
  readonly #settings: RoutingSettings
  readonly #draws: RandomIntegers
  #size = 0

  constructor(name: string, settings: RoutingSettings, draws: RandomIntegers, topology: Topology) {
    this.#topology = topology
    this.name = name
    this.#settings = settings
    this.#draws = draws
  }

  get size(): number {
    return this.#size
  }

  /** The consensus groups that coordinate its members. */
  get consensusGroups(): readonly string[] {
    return (this.#consensusGroups ??= [
      ...new Set(this.members().flatMap(({ coordinated }) => (coordinated === undefined ? [] : [coordinated])))
    ])
  }

  /** Whether all members have announced the same operations. */
  get uniform(): boolean {
    if (this.#uniform !== undefined) return this.#uniform
    const first = this.members().next().value?.operations
    return (this.#uniform = this.members().every(({ operations }) => sameOperations(first, operations)))
  }

  /** Returns whether the operations have changed. */
  announce(member: Member, operations: ReadonlySet<number> | undefined): boolean {
    if (sameOperations(member.operations, operations)) return false
    member.operations = operations
    member.lacks = this.#uniform = undefined
    return true
  }

  announceDurations(member: Member, durations: ReadonlyMap<number, number>): void {
    member.durations = durations
    this.#durations = undefined
  }

  /** The longest `maxDuration` that a member has announced for the operation, in ms, or 0. */
  maxDurationOf({ id, catchAll }: Operation): number {
    if (this.#durations === undefined) {
      this.#durations = new Map()
      for (const { durations = [] } of this.members())
        for (const [key, ms] of durations) this.#durations.set(key, Math.max(ms, this.#durations.get(key) ?? 0))
    }
    return this.#durations.size === 0 ? 0 : (this.#durations.get(id) ?? this.#durations.get(catchAll) ?? 0)
  }

  /** Nearest first. */
  *members(): Generator<Member, undefined> {
    for (const band of this.bands) yield* band
  }

  /** The listed members by distance, nearest first. */
  get bands(): readonly (readonly Member[])[] {
    if (this.#version !== this.#topology.version) this.#regroup()
    return this.#bands
  }

  /** Whether some members are preferred to others that are beyond the LAN. */
  get isWide(): boolean {
    return this.bands.length > 1 && isNearer(LAN_MS, this.#farthest)
  }

  #regroup(): void {
    const { bands, unmeasured } = bandsOf(this.#listed, this.#topology.isWide)
    this.#bands = bands
    this.#unmeasured = unmeasured
    this.#farthest = bands.length > 1 ? distanceOf(bands.at(-1)![0]!) : 0
    this.#version = this.#topology.version
  }

  member(peer: string, instance: string): Member | undefined {
    return this.targets.get(peer)?.members.find((member) => member.instance === instance)
  }

  /** Adds a member, or returns the existing one. */
  add(locality: Locality, instance: string, coordinated?: string, listed = true): Member {
    let target = this.targets.get(locality.peer)
    if (target === undefined) {
      target = {
        agent: this.name,
        locality,
        members: [],
        circuit: undefined,
        probedAt: undefined,
        answeredFrom: Number.NEGATIVE_INFINITY,
        pathSince: Number.NEGATIVE_INFINITY,
        timeoutCircuits: undefined,
        group: this,
        flows: []
      }
      this.targets.set(locality.peer, target)
    }
    const known = target.members.find((member) => member.instance === instance)
    if (known !== undefined) return known
    const hash = memberHash(locality.peer, instance)
    const member: Member = {
      instance,
      target,
      hash,
      coordinated,
      listed,
      inFlight: 0,
      streams: undefined,
      rejoined: false,
      withdrawn: false,
      operations: undefined,
      durations: undefined,
      lacks: undefined
    }
    this.#uniform = this.#consensusGroups = undefined
    target.members = appended(target.members, member)
    if (listed) this.#listed = appended(this.#listed, member)
    this.#version = -1
    this.#size++
    return member
  }

  /** Returns the target if this was its last member. */
  remove(peer: string, instance: string): Target | undefined {
    const target = this.targets.get(peer)
    const member = target?.members.find((candidate) => candidate.instance === instance)
    if (target === undefined || member === undefined) return undefined
    take(target.members, member)
    if (member.listed) take(this.#listed, member)
    this.#version = -1
    this.#size--
    this.#uniform = this.#consensusGroups = this.#durations = undefined
    if (target.members.length > 0) return undefined
    this.targets.delete(peer)
    return target
  }

  /** Picks an available member that is not avoided. With `flow`, it must also be below its concurrency limit. */
  pick(now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    const { bands } = this
    let best: Member | undefined
    for (let index = 0; index < bands.length; index++) {
      const explores = index + 1 === this.#unmeasured && ++this.#choices % EXPLORE_EVERY === 0
      const explored = explores ? this.#draw(bands[index + 1]!, now, flow, avoid) : undefined
      const member = explored ?? this.#draw(bands[index]!, now, flow, avoid)
      if (member === undefined) continue
      if (best === undefined || this.#isSooner(member, best, now, flow)) best = member
      if (index + 1 === bands.length || (!this.busy(member) && queueingAt(member, now, flow) < MIN_SPILL_MS)) break
    }
    return best
  }

  /**
   * Reconsiders the choice of `near`. A member is drawn from the whole pool, as if there were no distances, and replaces
   * `near` if the predicted wait there is longer than the detour. If that wait is unknown, only labels keep the item near.
   */
  spill(near: Member, now: number, flow: Flow, isLimited: boolean, avoid?: Avoided): Member {
    const { target } = near
    flow.preferred = isNearer(distanceOf(near), this.#farthest) ? target.locality.peer : undefined
    if (flow.preferred === undefined) return near
    const wait = (flowAt(target, flow, this.#settings).estimator ??= new WaitEstimator()).wait(now)
    if (wait !== undefined && wait < MIN_SPILL_MS) return near
    const isAvoided = (member: Member): boolean =>
      avoid?.(member) === true || (wait === undefined && member.target.locality.tier > target.locality.tier)
    const other = this.#draw(this.#listed, now, isLimited ? flow : undefined, isAvoided) ?? near
    return wait === undefined || wait > spillDelay(distanceOf(near), distanceOf(other)) ? other : near
  }

  /**
   * Whether a farther member beats a busy or slowed near one. Load and calls in flight say little about the wait, so beyond the LAN
   * the near member's observed latency decides, if there is one. A stream suffers from the load for as long as it lasts.
   */
  #isSooner(far: Member, near: Member, now: number, flow: Flow | undefined): boolean {
    if (!this.busy(near)) {
      const detour = spillDelay(distanceOf(near), distanceOf(far))
      return !this.busy(far) && queueingAt(near, now, flow) > queueingAt(far, now, flow) + detour
    }
    const firstReply = flow && near.target.flows[flow.index]?.throttle.latency(now)
    const streaming = near.streams?.inFlight ? near.streams.latency(now) : undefined
    const latency = firstReply === undefined ? undefined : firstReply + (streaming ?? 0)
    const roundTrip = this.#roundTrip(far)
    if (latency !== undefined && roundTrip > this.#roundTrip(near) + LAN_MS) {
      if (latency <= roundTrip) return false
      if (!this.busy(far)) return true
    }
    return this.cost(far) < this.cost(near)
  }

  /** Like `pick`, restricted to one node. */
  pickAt(peer: string, now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    const target = this.targets.get(peer)
    return target === undefined ? undefined : this.#draw(target.members, now, flow, avoid)
  }

  /** Like `pick`, restricted to the members that are coordinated by the given group. */
  pickCoordinated(coordinated: string, now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    return this.pick(now, flow, (member) => member.coordinated !== coordinated || avoid?.(member) === true)
  }

  /**
   * The key's rendezvous owner, the same on all nodes that know the same members. Load and circuits never move a key,
   * because that would break its order. Other nodes may not know the same directory results and external hosts, so
   * those own keys only if no member of a better `rankOf` is `eligible`.
   */
  owner(key: string, eligible?: (member: Member) => boolean): Member | undefined {
    const hash = hashText(key)
    return this.#highest(hash, 0, eligible) ?? this.#highest(hash, 1, eligible) ?? this.#highest(hash, 2, eligible)
  }

  #highest(hash: number, rank: number, eligible: ((member: Member) => boolean) | undefined): Member | undefined {
    let best: Member | undefined
    let highest = -1
    for (const member of this.#listed) {
      if (rankOf(member) !== rank || eligible?.(member) === false) continue
      const score = affinity(hash, member.hash)
      if (score > highest || (score === highest && best !== undefined && precedes(member, best))) {
        best = member
        highest = score
      }
    }
    return best
  }

  /** The expected wait in ms: round trip plus service time, times the member's burden. Its distance is added. */
  cost(member: Member): number {
    const { distance = LAN_MS } = member.target.locality
    return (this.#roundTrip(member) + this.#settings.serviceTime) * burdenOf(member) + distance
  }

  #roundTrip({ target: { locality } }: Member): number {
    return locality.rtt ?? this.#settings.assumedRtt[locality.tier]
  }

  busy(member: Member): boolean {
    return member.inFlight >= this.#settings.busyInFlight || member.target.locality.load >= this.#settings.busyLoad
  }

  #draw(members: readonly Member[], now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    const size = members.length
    if (size === 0) return undefined
    const index = size === 1 ? 0 : this.#draws.below(size)
    const first = members[index]!
    if (!callable(first, now, flow, avoid)) return size === 1 ? undefined : this.#redraw(members, now, flow, avoid)
    if (size === 1) return first
    const second = members[(index + 1 + this.#draws.below(size - 1)) % size]!
    if (!callable(second, now, flow, avoid)) return first
    return burdenOf(second) * (1 + this.#settings.tolerance) < burdenOf(first) ? second : first
  }

  /**
   * Draws uniformly among available members. Taking the next one would give it the unavailable member's whole share.
   */
  #redraw(members: readonly Member[], now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    let count = 0
    for (const member of members) if (callable(member, now, flow, avoid)) count++
    let k = this.#draws.below(count)
    for (const member of members) if (callable(member, now, flow, avoid) && k-- === 0) return member
    return undefined
  }
}

/** An unmeasured member may be near. */
function distanceOf({ target }: Member): number {
  return target.locality.distance ?? LAN_MS
}

/**
 * A request handler starts many calls at once by default. If they then queue for something behind it, such as a model,
 * only their latency shows that. A worker returns the messages that it cannot start.
 */
function queueingAt({ target }: Member, now: number, flow: Flow | undefined): number {
  const there = flow && target.flows[flow.index]
  return there?.hasRequests ? there.throttle.queueing(now) : 0
}

/** The calls that a new one would share the member with, scaled by load as in an M/M/1 queue. */
function burdenOf({ inFlight, target }: Member): number {
  return (1 + inFlight) / (1 - Math.min(Math.max(target.locality.load, 0), 0.99))
}

function callable(member: Member, now: number, flow: Flow | undefined, avoid: Avoided | undefined): boolean {
  return avoid?.(member) !== true && admits(member.target, now, flow)
}

/** Whether the target's circuit and, if `flow` is given, its concurrency limit allow a call. */
export function admits({ circuit, flows }: Target, now: number, flow: Flow | undefined): boolean {
  if (circuit !== undefined && !circuit.admits(now)) return false
  return flow === undefined || flows[flow.index]?.throttle.open !== false
}

export function flowAt(target: Target, flow: Flow, settings: RoutingSettings): TargetFlow {
  return (target.flows[flow.index] ??= new TargetFlow(settings.throttle))
}

/** 0 for a member of the view, 1 for a directory result, and 2 for an external host. */
function rankOf({ target, instance }: Member): number {
  return target.locality.foreign === true ? 2 : Number(instance === ANY_INSTANCE)
}

function sameOperations(a: ReadonlySet<number> | undefined, b: ReadonlySet<number> | undefined): boolean {
  return a === undefined || b === undefined ? a === b : a.size === b.size && a.values().every((id) => b.has(id))
}

function precedes(a: Member, b: Member): boolean {
  return a.target.locality.peer === b.target.locality.peer
    ? a.instance < b.instance
    : a.target.locality.peer < b.target.locality.peer
}

/** Most lists keep a single item, and `push` to an empty array reserves room for 17. */
export function appended<T>(list: T[] | undefined, item: T): T[] {
  if (!list?.length) return [item]
  list.push(item)
  return list
}

/** Removes a member by moving the last one into its slot. */
function take(members: Member[], member: Member): void {
  const index = members.indexOf(member)
  const last = members.pop()!
  if (last !== member) members[index] = last
}
