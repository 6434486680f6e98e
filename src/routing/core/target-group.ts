/** The instances of one agent name, and the load balancing among them. */

import type { Operation } from '../../../protocols/jobs/messages.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import type { Locality, Tier } from '../../base/core/locality.ts'
import type { CircuitBreaker } from './circuit-breaker.ts'
import { type Flow, Flows, TargetFlow } from './flow.ts'
import type { RandomIntegers } from './random-integers.ts'
import type { RoutingSettings } from './settings.ts'

/** The placeholder instance of a node found through the directory. That node picks the real one. */
export const ANY_INSTANCE = '*'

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
  readonly members: Member[]
  /** Undefined unless contact was lost recently. */
  circuit: CircuitBreaker | undefined
  /** When its previous breaker was last probed, in monotonic ms. */
  probedAt: number | undefined
  /** When the latest call that it has answered began, in monotonic ms. Failures of earlier calls are out of date. */
  answeredFrom: number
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
 * Members are kept by locality tier, and `pick` does not allocate.
 *
 * Each tier, nearest first, proposes the cheaper of two random members (Mitzenmacher, "The Power of Two Choices in
 * Randomized Load Balancing", 2001). Nearly equal costs are decided by the draw, so equal members share evenly. The
 * search stops at the first member that is not busy, and the lowest cost plus tier penalty wins. A saturated near
 * member can therefore lose to an idle far one. Members with an open circuit are skipped.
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
  /** The longest of the members' durations. Undefined after a change. */
  #durations: Map<number, number> | undefined
  readonly #tiers: readonly [Member[], Member[], Member[], Member[]] = [[], [], [], []]
  readonly #settings: RoutingSettings
  readonly #draws: RandomIntegers
  #size = 0

  constructor(name: string, settings: RoutingSettings, draws: RandomIntegers) {
    this.name = name
    this.#settings = settings
    this.#draws = draws
  }

  get size(): number {
    return this.#size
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
    for (const tier of this.#tiers) yield* tier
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
      rejoined: false,
      withdrawn: false,
      operations: undefined,
      durations: undefined,
      lacks: undefined
    }
    this.#uniform = undefined
    target.members.push(member)
    if (listed) this.#tiers[locality.tier].push(member)
    this.#size++
    return member
  }

  /** Returns the target if this was its last member. */
  remove(peer: string, instance: string): Target | undefined {
    const target = this.targets.get(peer)
    const member = target?.members.find((candidate) => candidate.instance === instance)
    if (target === undefined || member === undefined) return undefined
    take(target.members, member)
    if (member.listed) take(this.#tiers[target.locality.tier], member)
    this.#size--
    this.#uniform = this.#durations = undefined
    if (target.members.length > 0) return undefined
    this.targets.delete(peer)
    return target
  }

  /** Picks an available member that is not avoided. With `flow`, it must also be below its concurrency limit. */
  pick(now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    let best: Member | undefined
    let lowest = 0
    for (let tier: Tier | 4 = 0; tier < 4; tier++) {
      const member = this.#draw(this.#tiers[tier as Tier], now, flow, avoid)
      if (member === undefined) continue
      const free = !this.busy(member)
      if (free && best === undefined) return member
      const cost = this.cost(member) + this.#settings.penalties[tier as Tier]
      if (best === undefined || cost < lowest) {
        best = member
        lowest = cost
      }
      if (free) break
    }
    return best
  }

  /** Like `pick`, restricted to one node. */
  pickAt(peer: string, now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    const target = this.targets.get(peer)
    return target === undefined ? undefined : this.#draw(target.members, now, flow, avoid)
  }

  /** The cheapest available member that is coordinated by the given group. */
  pickCoordinated(coordinated: string, now: number, flow: Flow | undefined, avoid?: Avoided): Member | undefined {
    let best: Member | undefined
    for (const member of this.members()) {
      if (member.coordinated !== coordinated || !callable(member, now, flow, avoid)) continue
      if (best === undefined || this.cost(member) < this.cost(best)) best = member
    }
    return best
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
    for (const members of this.#tiers) {
      for (const member of members) {
        if (rankOf(member) !== rank || eligible?.(member) === false) continue
        const score = affinity(hash, member.hash)
        if (score > highest || (score === highest && best !== undefined && precedes(member, best))) {
          best = member
          highest = score
        }
      }
    }
    return best
  }

  /**
   * The expected wait in ms: round trip plus service time for each call in flight, scaled by load as in an M/M/1 queue.
   */
  cost(member: Member): number {
    const { rtt, load, tier } = member.target.locality
    const once = (rtt ?? this.#settings.assumedRtt[tier]) + this.#settings.serviceTime
    return (once * (1 + member.inFlight)) / (1 - Math.min(Math.max(load, 0), 0.99))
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
    return this.cost(second) * (1 + this.#settings.tolerance) < this.cost(first) ? second : first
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

/** Removes a member by moving the last one into its slot. */
function take(members: Member[], member: Member): void {
  const index = members.indexOf(member)
  const last = members.pop()!
  if (last !== member) members[index] = last
}
