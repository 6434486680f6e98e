/** The routing table: chooses the agent instance for each message. */

import type { Operation } from '../../../protocols/jobs/messages.ts'
import { BoundedMap, BoundedSet, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { internalize } from '../../base/core/internalize.ts'
import { distanceBetween, isNearer, LAN_MS, type Locality, type Location, tierOf } from '../../base/core/locality.ts'
import type { Random, Sink } from '../../base/core/machine.ts'
import type { Topology } from './bands.ts'
import { Candidates, isUntried, mayHandle } from './candidates.ts'
import { CircuitBreaker, type CircuitEvent } from './circuit-breaker.ts'
import { explainChoice, type RoutingExplanation } from './explain.ts'
import type { ProbeCandidate } from './failure-streak.ts'
import type { Defer } from './flow.ts'
import type { CallOutcome } from './outcome.ts'
import type { EjectionEvent, OutlierDetector, Party } from './outlier-detector.ts'
import { RandomIntegers } from './random-integers.ts'
import { allows, choose, fits, isPinned, only, type RouteConstraints, unwantedBy } from './route-constraints.ts'
import { ROUTING_DEFAULTS, type RoutingSettings } from './settings.ts'
import { ANY_INSTANCE, admits, appended, flowAt, type Member, type Target, TargetGroup } from './target-group.ts'
import { Throttle } from './throttle.ts'
import { type TimedCall, TimeoutCircuits } from './timeout-circuits.ts'
import type { Waiter, WaitQueue } from './wait-queue.ts'

/** How long a worker's answer that it lacks a handler is believed, unless it announces a change. */
const LACK_MEMORY_MS = 5_000
const MAX_LACKS = 256
/** The instances that are asked before an item counts as invalid. */
const MAX_OFFERS = 32
/** The names, and the operations of each, that are remembered after their instances have gone. */
const MAX_ANNOUNCED = 4_096
const MAX_DEPARTED = MAX_TRACKED_PEERS
/** A distance that changes by less than this fraction regroups no pool. */
const DISTANCE_STEP = 0.05

/** What routing needs of a message template. */
export interface Route {
  readonly name: string
  readonly operation: Operation
}

export interface RouterOptions {
  self: Location
  random: Random
  events: Sink<CircuitEvent | EjectionEvent>
  defer: Defer
  settings?: Partial<RoutingSettings>
}

/**
 * Pure state. The owner reports topology (`locate`, `measured`, `add`, `remove`) and calls (`began`, `ended`), and passes
 * the time in monotonic ms.
 *
 * @example
 * const router = new Router({ self, random, events, defer: queueMicrotask })
 * router.locate({ peer, region: 'eu', zone: 'eu-a' })
 * router.measured(peer, 0.4)
 * router.add('worker', peer, 'w1')
 * const member = router.choose('worker', type, now)
 * if (member === undefined) // router.has('worker') ? ERR_CIRCUIT_OPEN : ERR_NO_RESPONDERS
 * router.began(member, type); …; router.ended(member, type, ok ? 'success' : 'failure', now)
 */
export class Router {
  readonly settings: RoutingSettings
  readonly #self: Location
  readonly #random: Random
  readonly #draws: RandomIntegers
  readonly #events: Sink<CircuitEvent | EjectionEvent>
  readonly #defer: Defer
  readonly #localities = new Map<string, Locality>()
  /** The targets on each node that has any. */
  readonly #targets = new Map<string, Target[]>()
  /** The nodes known only through `add`. Such a node is forgotten with its last target. */
  readonly #assumed = new Set<string>()
  /** The instances that left together with their node. */
  readonly #departed = new BoundedSet<string>(MAX_DEPARTED)
  readonly #announced = new BoundedMap<string, ReadonlySet<number>>(MAX_ANNOUNCED)
  readonly #groups = new Map<string, TargetGroup>()
  readonly #topology: Topology = { version: 0, isWide: false }
  readonly #used: TargetGroup[] = []
  /** Targets that have a circuit breaker, least recently failed first. At most `maxCircuits`. */
  readonly troubled = new Set<Target>()
  readonly timeouts: TimeoutCircuits
  /** Called when the instances of a name on a node, or their operations, have changed. */
  onChange: (name: string, peer: string) => void = () => {}
  /** The time of the last `choose`. */
  #now = 0
  #lastGroup: TargetGroup | undefined

  constructor(options: RouterOptions) {
    this.settings = { ...ROUTING_DEFAULTS, ...options.settings }
    this.#self = options.self
    this.#random = options.random
    this.#draws = new RandomIntegers(options.random)
    this.#events = options.events
    this.#defer = options.defer
    this.timeouts = new TimeoutCircuits(this.settings, options.random, options.events)
    this.locate(options.self)
  }

  /** Adds or updates a node. Write its load to the result. */
  locate(location: Location): Locality {
    this.#assumed.delete(location.peer)
    const known = this.#localities.get(location.peer)
    if (known !== undefined && known.region === location.region && known.zone === location.zone) return known
    const { region, zone, foreign } = location
    const peer = internalize(location.peer)
    const { rtt, load = 0, ephemeral = false } = known ?? {}
    const [tier, distance] = [tierOf(this.#self, location), distanceBetween(this.#self, location, rtt)]
    const locality: Locality = { peer, region, zone, foreign, tier, rtt, distance, load, ephemeral }
    this.#localities.set(peer, locality)
    if (known !== undefined) this.#relocate(known, locality)
    return locality
  }

  /** Records the round trip to a known node, in ms. Only a `settled` one counts for its distance. */
  measured(peer: string, settled: number | undefined, rtt = settled): void {
    const locality = this.#localities.get(peer)
    if (locality === undefined) return
    locality.rtt = rtt
    const before = locality.distance
    const distance = distanceBetween(this.#self, locality, settled)
    if (distance === before || Math.abs((distance ?? 0) - (before ?? 0)) < DISTANCE_STEP * (before ?? 0)) return
    locality.distance = distance
    this.#topology.version++
    this.#topology.isWide = this.#localities.values().some((one) => isNearer(LAN_MS, one.distance ?? 0))
  }

  /** The nodes of the mesh among which a choice was made since the last call. Their distances matter. */
  takeCandidates(): Set<string> {
    const groups = this.#used.splice(0)
    for (const group of groups) group.isUsed = false
    const localities = groups.flatMap(({ targets }) => Array.from(targets.values(), ({ locality }) => locality))
    return new Set(localities.flatMap(({ peer, foreign }) => (foreign ? [] : peer)))
  }

  /**
   * An unknown node has no labels until `locate` is called. An unlisted member is chosen only when its node is
   * named. For a known member, only `operations` is updated.
   */
  add(
    name: string,
    peer: string,
    instance: string,
    coordinated?: string,
    listed = true,
    operations?: ReadonlySet<number>
  ): Member {
    let locality = this.#localities.get(peer)
    if (locality === undefined) {
      locality = this.locate({ peer, region: undefined, zone: undefined })
      this.#assumed.add(peer)
    }
    let group = this.#groups.get(name)
    if (group === undefined)
      this.#groups.set(name, (group = new TargetGroup(name, this.settings, this.#draws, this.#topology)))
    const known = group.targets.has(peer)
    const { size } = group
    const member = group.add(locality, instance, coordinated, listed)
    if (!known) this.#targets.set(locality.peer, appended(this.#targets.get(peer), member.target))
    member.rejoined ||= this.#departed.delete(`${peer}/${instance}`)
    const changed = group.announce(member, operations) || group.size > size
    if (changed && operations?.size) {
      const earlier = this.#announced.get(name) ?? operations
      const hasNews = earlier.size < MAX_ANNOUNCED && operations.values().some((id) => !earlier.has(id))
      this.#announced.touch(name, hasNews ? new Set([...earlier, ...operations].slice(0, MAX_ANNOUNCED)) : earlier)
    }
    // A new target adds capacity, and no completion would wake the waiters.
    if (!known) this.#wakeAll(group.flows.all())
    if (changed) this.onChange(name, peer)
    return member
  }

  remove(name: string, peer: string, instance: string): void {
    const group = this.#groups.get(name)
    if (group === undefined) return
    const { size } = group
    const target = group.remove(peer, instance)
    if (target !== undefined) this.#gone(target)
    if (group.size === 0) this.#groups.delete(name)
    if (group.size < size) this.onChange(name, peer)
  }

  /** Forgets the node and every member on it. */
  removePeer(peer: string): void {
    for (const { instance, target } of this.#membersAt(peer)) {
      if (instance !== ANY_INSTANCE && !target.locality.foreign) this.#departed.add(`${peer}/${instance}`)
      this.remove(target.agent, peer, instance)
    }
    if (peer !== this.#self.peer) this.#localities.delete(peer)
  }

  #membersAt(peer: string): Member[] {
    return this.#targets.get(peer)?.flatMap(({ members }) => members) ?? []
  }

  /** The number of known nodes, including this one, for leak tests. */
  get localities(): number {
    return this.#localities.size
  }

  has(name: string): boolean {
    return this.#groups.has(name)
  }

  /** Consecutive messages usually have the same target. A group that was removed is empty. */
  #lookUp(name: string): TargetGroup | undefined {
    const last = this.#lastGroup
    return last?.name === name && last.size > 0 ? last : (this.#lastGroup = this.#groups.get(name))
  }

  group(name: string): TargetGroup | undefined {
    return this.#groups.get(name)
  }

  /**
   * Restricts an item to its `Candidates`, and a request to the targets whose timeout circuit admits it. In a healthy pool
   * of equal workers, this returns `constraints` itself.
   */
  narrow(
    { name, operation }: Route,
    now: number,
    constraints: RouteConstraints | undefined,
    failedOn?: readonly string[],
    call?: TimedCall,
    lastOn?: string
  ): RouteConstraints | undefined {
    const group = this.#lookUp(name)
    if (group === undefined) return constraints
    const timed = call !== undefined && group.timeoutCircuits > 0
    const isNew = !failedOn?.length && lastOn === undefined
    const equal = group.size === 1 || (group.uniform && now >= group.exceptionsUntil && isNew)
    // A separate method, because its closures would make every call allocate a context.
    return equal && !timed
      ? constraints
      : this.#narrow(group, operation, now, constraints, failedOn, timed ? call : undefined, lastOn)
  }

  #narrow(
    group: TargetGroup,
    operation: Operation,
    now: number,
    constraints: RouteConstraints | undefined,
    failedOn: readonly string[] | undefined,
    call: TimedCall | undefined,
    lastOn: string | undefined
  ): RouteConstraints {
    const timed = call !== undefined
    const inTime = ({ target }: Member): boolean => !timed || this.timeouts.of(target, call)?.admits(now) !== false
    const candidates = new Candidates(group, operation, now, constraints)
    if (!isPinned(constraints)) {
      const allowed = candidates.allowing(failedOn, lastOn)
      const preferred = (member: Member): boolean => allowed(member) && inTime(member)
      const fallback = (member: Member): boolean => candidates.handles(member) && inTime(member)
      return { ...constraints, eligible: !timed || group.members().some(preferred) ? preferred : fallback }
    }
    const { key, peer, instance } = constraints!
    const owner = peer === undefined && instance === undefined ? group.owner(key!, candidates.handles) : undefined
    return {
      ...constraints,
      ...(owner && { peer: owner.target.locality.peer, instance: owner.instance }),
      eligible: inTime
    }
  }

  /** Whether an instance matches the constraints, whatever its state. */
  hosts(name: string, constraints: RouteConstraints | undefined): boolean {
    return this.#matching(name, constraints).some(() => true)
  }

  /** Whether a matching instance handles the type, as far as this node knows. */
  handles({ name, operation }: Route, now: number, constraints: RouteConstraints | undefined): boolean {
    return this.#matching(name, constraints).some((member) => mayHandle(member, operation, now))
  }

  /** Whether an item that these nodes have rejected can be offered to an instance that has not seen it. */
  hasUntried(route: Route, now: number, constraints: RouteConstraints | undefined, tried: readonly string[]): boolean {
    if (isPinned(constraints) || tried.length >= MAX_OFFERS) return false
    return this.#matching(route.name, constraints).some(
      (member) => mayHandle(member, route.operation, now) && isUntried(member, tried)
    )
  }

  /** The longest `maxDuration` that an instance has announced for the type, in ms, or 0. */
  maxDurationOf({ name, operation }: Route): number {
    return this.#lookUp(name)?.maxDurationOf(operation) ?? 0
  }

  /** Whether any instance has ever announced the type to this node. */
  wasAnnounced({ name, operation }: Route): boolean {
    const operations = this.#announced.get(name)
    return operations !== undefined && (operations.has(operation.id) || operations.has(operation.catchAll))
  }

  #matching(name: string, constraints: RouteConstraints | undefined): IteratorObject<Member> {
    const group = this.#groups.get(name)
    const members =
      constraints?.peer === undefined ? group?.members() : group?.targets.get(constraints.peer)?.members.values()
    return (members ?? [].values()).filter((member) => fits(member, constraints))
  }

  /** The member has answered that it has no handler. Unless it was addressed, that holds for its whole node. */
  lacks(member: Member, { operation }: Route, addressed: boolean, now: number): void {
    const { members, group } = member.target
    for (const one of addressed ? [member] : members) {
      if (one.lacks === undefined || one.lacks.size >= MAX_LACKS) one.lacks = new Map()
      one.lacks.set(operation.id, now + LACK_MEMORY_MS)
    }
    group.exceptionsUntil = Math.max(group.exceptionsUntil, now + LACK_MEMORY_MS)
  }

  /** Reports the result of a handler, for outlier detection. Leave out the items that had no choice of worker. */
  handled({ target }: Member, { operation }: Route, failed: boolean, now: number, party?: Party): void {
    const { group, members } = target
    if (group.targets.size < 2 || members.length === 0) return
    if (failed) this.#handlerFailed(target, operation, now, party)
    else group.flows.of(operation.type).outliers.succeeded(target, now)
  }

  #handlerFailed(target: Target, operation: Operation, now: number, party: Party | undefined): void {
    const { group, agent, locality } = target
    const { outliers } = group.flows.of(operation.type)
    const duration = outliers.failed(target, now, () => poolOf(group, operation, now), party)
    if (duration === undefined) return
    group.exceptionsUntil = Math.max(group.exceptionsUntil, now + duration)
    this.#events.push({ kind: 'worker-ejected', agent, type: operation.type, peer: locality.peer, duration })
  }

  /** Counts a success for the member's pool. `began` is the start of the attempt. */
  itemSucceeded({ target }: Member, { operation }: Route, began: number, party?: Party): void {
    if (target.members.length > 0) target.group.flows.of(operation.type).outliers.itemSucceeded(target, began, party)
  }

  /** Counts a failure against the member's pool. Leave out the items that cannot wait while it is failing. */
  itemFailed({ target }: Member, { operation }: Route, item: unknown, began: number, now: number, party?: Party): void {
    const { group, members } = target
    if (members.length === 0) return
    const { outliers } = group.flows.of(operation.type)
    outliers.itemFailed(target, item, began, now, () => poolOf(group, operation, now), party)
  }

  /** The judge of the pool for this type. Undefined if the name has no instance. */
  outliersOf({ name, operation }: Route): OutlierDetector<object> | undefined {
    return this.#lookUp(name)?.flows.of(operation.type).outliers
  }

  /** A probe has ended with neither a success nor a failure. */
  probeEnded({ target }: Member, { operation }: Route, began: number, now: number, party: Party): void {
    target.group.flows.of(operation.type).outliers.itemEnded(began, now, party)
  }

  isFailing(route: Route, now: number, party?: Party): boolean {
    return this.outliersOf(route)?.isFailing(now, party) === true
  }

  /** Picks the item that may probe a failing pool now, if any. */
  nextProbe<T extends ProbeCandidate>(
    { name, operation }: Route,
    now: number,
    items: () => Iterable<T>,
    party: Party
  ): T | undefined {
    const group = this.#lookUp(name)
    if (group === undefined) return undefined
    // Routing then consults the detector, which passes the probes from worker to worker.
    group.exceptionsUntil = Math.max(group.exceptionsUntil, now + LACK_MEMORY_MS)
    const pool = () => poolOf(group, operation, now)
    return group.flows.of(operation.type).outliers.nextProbe(now, items, (item) => item, pool, party)
  }

  /**
   * Traffic with the node has moved to another connection or transport. The failures so far, and those of the calls in
   * flight, may be the old path's, so they count neither for circuits, nor for ejection, nor for the concurrency limit.
   */
  pathReplaced(peer: string, now: number): void {
    for (const { targets, flows } of this.#groups.values()) {
      const target = targets.get(peer)
      if (target === undefined) continue
      target.pathSince = now
      target.answeredFrom = Math.max(target.answeredFrom, now)
      target.circuit?.reset()
      this.#forget(target)
      for (const { breaker } of target.timeoutCircuits?.values() ?? []) breaker.reset()
      this.timeouts.forget(target)
      for (const { outliers } of flows.all()) outliers.pardon(target)
    }
  }

  /** Reports a request that timed out, after `ended`. */
  timedOut({ target }: Member, call: TimedCall, now: number, began: number): void {
    if (target.members.length > 0 && began >= target.answeredFrom) this.timeouts.timedOut(target, call, now, began)
  }

  /** All circuit breakers that exist. */
  *circuits(): Iterable<CircuitBreaker> {
    for (const { circuit } of this.troubled) yield circuit!
    for (const { breaker } of this.timeouts.all) yield breaker
  }

  /**
   * Chooses a member. Returns undefined if the name is unknown, no member matches, all circuits are open or all are at
   * their concurrency limit (see `throttled` and `wait`). A choice counts as a probe of a half-open circuit.
   *
   * Calls that are reported through `began` and `ended` are limited, and unacknowledged messages are not. Without a
   * `type`, neither a limit nor a predicted wait applies.
   */
  choose(
    name: string,
    type: string | undefined,
    now: number,
    constraints?: RouteConstraints,
    isLimited = true
  ): Member | undefined {
    const group = this.#lookUp(name)
    if (group === undefined) return undefined
    this.#now = now
    if (!group.isUsed && group.targets.size > 1) {
      group.isUsed = true
      this.#used.push(group)
    }
    let member = choose(group, now, constraints, type === undefined || !isLimited ? undefined : group.flows.of(type))
    if (member !== undefined && type !== undefined && group.isWide && !isPinned(constraints))
      member = group.spill(member, now, group.flows.of(type), isLimited, unwantedBy(constraints))
    member?.target.circuit?.enter(now)
    return member
  }

  /** Explains what `choose` would return. It advances the random generator, and has no effect on any member. */
  explain(name: string, now: number, constraints?: RouteConstraints): RoutingExplanation {
    const group = this.#groups.get(name)
    if (group === undefined) return { chosen: undefined, coordinated: undefined, candidates: [] }
    const chosen = choose(group, now, constraints, undefined)
    return explainChoice(group, chosen, now, constraints?.key !== undefined)
  }

  /** The number of calls that wait for a concurrency slot, for each agent that has any. */
  *backlogs(): Iterable<[agent: string, calls: number]> {
    for (const [name, { flows, targets }] of this.#groups) {
      let calls = 0
      for (const { line } of flows.all()) calls += line.length
      for (const target of targets.values()) for (const flow of target.flows) calls += flow?.line.length ?? 0
      if (calls > 0) yield [name, calls]
    }
  }

  /**
   * Counts a call as in flight until `ended`. The limit for messages to an agent's only node rises quickly to fill a long
   * path, because a full mailbox slows its sender. A full request queue would refuse the burst instead, and in a pool a
   * worker that stalls would hold up ordered messages that another could have taken.
   */
  began(member: Member, type: string, kind: 'request' | 'message' = 'request'): void {
    member.inFlight++
    const { target } = member
    const there = flowAt(target, target.group.flows.of(type), this.settings)
    const { throttle } = there
    there.hasRequests = kind === 'request'
    throttle.roundTrip = kind === 'message' && target.group.targets.size === 1 ? (target.locality.rtt ?? 0) : 0
    throttle.began(this.#now)
  }

  /**
   * Frees a stream's slot at its first reply, because its length does not indicate queueing. Call `ended` without a
   * type later.
   */
  answered(member: Member, type: string, now: number): void {
    this.#released(member.target, type, 'success', now)
    member.streams ??= new Throttle(this.settings.throttle)
    member.streams.began(now)
    this.report(member, 'success', now)
  }

  /** `began` is the call's start. `cause` is its error, which calls that failed together may share. */
  ended(
    member: Member,
    type: string | undefined,
    outcome: CallOutcome,
    now: number,
    began?: number,
    cause?: unknown
  ): void {
    if (member.inFlight > 0) member.inFlight--
    if (type === undefined) member.streams?.ended(now, 'answered')
    else this.#released(member.target, type, (began ?? now) < member.target.pathSince ? 'neutral' : outcome, now)
    this.report(member, outcome, now, began, cause)
  }

  #released(target: Target, type: string, outcome: CallOutcome, now: number): void {
    const flow = target.group.flows.of(type)
    const there = target.flows[flow.index]
    there?.throttle.ended(now, THROTTLE_SAMPLE[outcome])
    there?.call(flow, now, this.#defer)
  }

  #wakeAll(flows: Iterable<{ readonly line: WaitQueue } | undefined>): void {
    for (const flow of flows) {
      if (flow !== undefined && flow.line.length > 0) this.#defer(() => flow.line.wakeAll(this.#now))
    }
  }

  /** After a failed `choose`: whether only the concurrency limit or earlier waiters prevent the call. */
  throttled(name: string, type: string | undefined, now: number, constraints?: RouteConstraints): boolean {
    if (type === undefined || constraints?.urgent) return false
    return this.reachable(name, now, constraints)
  }

  /** Whether a member is allowed and its circuit admits a call. */
  reachable(name: string, now: number, constraints?: RouteConstraints): boolean {
    const group = this.#groups.get(name)
    if (group === undefined) return false
    // Check only the required target. If its circuit is open, no completion would ever wake a waiting caller.
    const members = (constraints && only(group, constraints))?.members.values() ?? group.members()
    return members.some((member) => allows(member, constraints) && admits(member.target, now, undefined))
  }

  /**
   * Calls `resume` when a slot may be free. The caller must then `choose` synchronously or, with `late`, soon after, at
   * the risk of losing the slot. To cancel, call `leave` on the result. Returns undefined if the name is unknown.
   * Callers with different values of `sender` are served round robin.
   */
  wait(
    name: string,
    type: string,
    constraints: RouteConstraints | undefined,
    resume: () => void,
    late = false,
    sender = ''
  ): Waiter | undefined {
    const group = this.#groups.get(name)
    if (group === undefined) return undefined
    const flow = group.flows.of(type)
    const target = constraints && only(group, constraints)
    return flow.wait(target && flowAt(target, flow, this.settings), resume, late, sender)
  }

  /** Frees the probe slot of a choice that will have no outcome, because nothing was sent or no answer is expected. */
  unanswered(member: Member): void {
    member.target.circuit?.abandoned()
  }

  /** Reports an outcome to the circuit breaker only. */
  report(member: Member, outcome: CallOutcome, now: number, began?: number, cause?: unknown): void {
    const { target } = member
    if (outcome === 'failure') {
      if ((began ?? now) >= target.answeredFrom) this.#failed(target, now, began, cause)
      else target.circuit?.abandoned()
      return
    }
    if (outcome === 'success' && began !== undefined && began > target.answeredFrom) target.answeredFrom = began
    const { circuit } = target
    if (circuit === undefined) return
    if (outcome === 'success') circuit.succeeded()
    else circuit.abandoned()
    if (circuit.forgettable) this.#forget(target)
  }

  #failed(target: Target, now: number, began: number | undefined, cause: unknown): void {
    // A late failure must not create a breaker for a removed target, because it would leak.
    if (this.#groups.get(target.agent)?.targets.get(target.locality.peer) !== target) return
    this.troubled.delete(target)
    if (this.troubled.size >= this.settings.maxCircuits) this.#forget(this.troubled.values().next().value!)
    this.troubled.add(target)
    target.circuit ??= new CircuitBreaker(
      target.locality.peer,
      target.agent,
      this.#random,
      this.#events,
      target.probedAt
    )
    target.circuit.failed(now, began, cause)
  }

  /** Cleans up after a target's last member was removed. */
  #gone(target: Target): void {
    this.troubled.delete(target)
    this.timeouts.forget(target)
    for (const { outliers } of target.group.flows.all()) outliers.forget(target)
    this.#wakeAll(target.flows)
    this.#wakeAll(target.group.flows.all())
    const { peer } = target.locality
    const targets = this.#targets.get(peer)!
    targets.splice(targets.indexOf(target), 1)
    if (targets.length > 0) return
    this.#targets.delete(peer)
    if (this.#assumed.delete(peer)) this.#localities.delete(peer)
  }

  #forget(target: Target): void {
    target.probedAt = target.circuit?.probedAt
    target.circuit = undefined
    this.troubled.delete(target)
  }

  /** Recreates a node's members after its region or zone changed. */
  #relocate(from: Locality, to: Locality): void {
    for (const { agent, members: current } of [...(this.#targets.get(from.peer) ?? [])]) {
      const members = [...current]
      for (const { instance } of members) this.remove(agent, from.peer, instance)
      for (const { instance, coordinated, listed, operations, durations } of members) {
        const moved = this.add(agent, to.peer, instance, coordinated, listed, operations)
        if (durations !== undefined) moved.target.group.announceDurations(moved, durations)
      }
    }
  }
}

/** The targets that may handle the operation. */
function poolOf(group: TargetGroup, operation: Operation, now: number): Iterable<Target> {
  return group.targets.values().filter(({ members }) => members.some((one) => mayHandle(one, operation, now)))
}

/** Maps a call's outcome to a sample for the concurrency limiter. */
const THROTTLE_SAMPLE = {
  success: 'answered',
  failure: 'overloaded',
  refused: 'overloaded',
  late: 'overloaded',
  neutral: 'unknown'
} as const
