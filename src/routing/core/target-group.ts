/** The instances of one agent name, and the load balancing among them. */

import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import type { Locality, Tier } from '../../base/core/locality.ts'
import type { CircuitBreaker } from './circuit-breaker.ts'
import { type Flow, Flows, TargetFlow } from './flow.ts'
import type { RandomIntegers } from './random-integers.ts'
import type { RoutingSettings } from './settings.ts'

/** An agent name on one node. Circuit breakers and concurrency limits apply per target. */
export interface Target {
  readonly agent: string
  readonly place: Locality
  readonly members: Member[]
  /** Undefined unless a call failed recently. */
  circuit: CircuitBreaker | undefined
  /** When its previous breaker was last probed, in monotonic ms. */
  probedAt: number | undefined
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

  /** Nearest first. */
  *members(): Generator<Member> {
    for (const tier of this.#tiers) yield* tier
  }

  member(peer: string, instance: string): Member | undefined {
    return this.targets.get(peer)?.members.find((member) => member.instance === instance)
  }

  /** Adds a member, or returns the existing one. */
  add(place: Locality, instance: string, coordinated?: string, listed = true): Member {
    let target = this.targets.get(place.peer)
    if (target === undefined) {
      target = { agent: this.name, place, members: [], circuit: undefined, probedAt: undefined, group: this, flows: [] }
      this.targets.set(place.peer, target)
    }
    const known = target.members.find((member) => member.instance === instance)
    if (known !== undefined) return known
    const hash = memberHash(place.peer, instance)
    const member: Member = { instance, target, hash, coordinated, listed, inFlight: 0 }
    target.members.push(member)
    if (listed) this.#tiers[place.tier].push(member)
    this.#size++
    return member
  }

  /** Returns the target if this was its last member. */
  remove(peer: string, instance: string): Target | undefined {
    const target = this.targets.get(peer)
    const member = target?.members.find((candidate) => candidate.instance === instance)
    if (target === undefined || member === undefined) return undefined
    take(target.members, member)
    if (member.listed) take(this.#tiers[target.place.tier], member)
    this.#size--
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
   * because that would break its order. External hosts, which other nodes may not know, own keys only if the mesh has
   * no member.
   */
  owner(key: string): Member | undefined {
    const hash = hashText(key)
    return this.#highest(hash, false) ?? this.#highest(hash, true)
  }

  #highest(hash: number, foreign: boolean): Member | undefined {
    let best: Member | undefined
    let highest = -1
    for (const members of this.#tiers) {
      for (const member of members) {
        if ((member.target.place.foreign === true) !== foreign) continue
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
    const { rtt, load, tier } = member.target.place
    const once = (rtt ?? this.#settings.assumedRtt[tier]) + this.#settings.serviceTime
    return (once * (1 + member.inFlight)) / (1 - Math.min(Math.max(load, 0), 0.99))
  }

  busy(member: Member): boolean {
    return member.inFlight >= this.#settings.busyInFlight || member.target.place.load >= this.#settings.busyLoad
  }

  #draw(
    members: readonly Member[],
    now: number,
    flow: Flow | undefined,
    avoid: Avoided | undefined
  ): Member | undefined {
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
  #redraw(
    members: readonly Member[],
    now: number,
    flow: Flow | undefined,
    avoid: Avoided | undefined
  ): Member | undefined {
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

function precedes(a: Member, b: Member): boolean {
  return a.target.place.peer === b.target.place.peer
    ? a.instance < b.instance
    : a.target.place.peer < b.target.place.peer
}

/** Removes a member by moving the last one into its slot. */
function take(members: Member[], member: Member): void {
  const index = members.indexOf(member)
  const last = members.pop()!
  if (last !== member) members[index] = last
}
