import type { Flow } from './flow.ts'
import { type Avoided, admits, type Member, type Target, type TargetGroup } from './target-group.ts'

/** Constraints on the router's choice of an instance. This module applies them to a group. */
export interface RouteConstraints {
  /** Messages with the same key go to the same member. */
  key?: string | undefined
  peer?: string | undefined
  instance?: string | undefined
  /** Only members coordinated by this consensus group. */
  coordinated?: string | undefined
  /** Bypasses the concurrency limit, because the message overtakes the receiver's queue. */
  urgent?: boolean | undefined
  /** Only members for which this is true, however busy they are. It never moves a key. */
  eligible?: ((member: Member) => boolean) | undefined
  /** The member that just failed: another one is tried first. */
  avoid?: Member | undefined
  /** Whether a node is at capacity. Such nodes are tried after the others, but before `avoid`. */
  full?: ((peer: string) => boolean) | undefined
}

/**
 * Chooses an available member, if any. With `flow`, the call must not overtake callers that wait for the same targets.
 */
export function choose(
  group: TargetGroup,
  now: number,
  constraints: RouteConstraints | undefined,
  flow: Flow | undefined
): Member | undefined {
  if (constraints?.urgent) return pick(group, now, constraints, only(group, constraints), undefined)
  const target = constraints && only(group, constraints)
  const line = target === undefined ? flow?.line : flow && target.flows[flow.index]?.line
  if (line?.admits() === false) return undefined
  return constraints === undefined ? group.pick(now, flow) : pick(group, now, constraints, target, flow)
}

function pick(
  group: TargetGroup,
  now: number,
  constraints: RouteConstraints,
  target: Target | undefined,
  flow: Flow | undefined
): Member | undefined {
  const { instance, peer, key, coordinated, avoid, full, eligible } = constraints
  if (instance !== undefined || (key !== undefined && peer === undefined)) {
    const member = instance === undefined ? group.owner(key!) : target?.members.find((one) => one.instance === instance)
    return member !== undefined && allows(member, constraints) && admits(member.target, now, flow) ? member : undefined
  }
  const among = (unwanted?: Avoided): Member | undefined => {
    const avoided = eligible === undefined ? unwanted : (one: Member) => !eligible(one) || unwanted?.(one) === true
    if (peer !== undefined) return group.pickAt(peer, now, flow, avoided)
    if (coordinated !== undefined) return group.pickCoordinated(coordinated, now, flow, avoided)
    return group.pick(now, flow, avoided)
  }
  const member =
    (full && among((one) => one === avoid || full(one.target.locality.peer))) ??
    (avoid && among((one) => one === avoid)) ??
    among()
  return member !== undefined && fits(member, constraints) ? member : undefined
}

/** Tests for the members that must not replace a choice. Undefined if any may. */
export function unwantedBy(constraints: RouteConstraints | undefined): Avoided | undefined {
  return (
    constraints &&
    ((member) =>
      !allows(member, constraints) ||
      member === constraints.avoid ||
      constraints.full?.(member.target.locality.peer) === true)
  )
}

/** The only target that satisfies the constraints. Undefined if several can, or it is unknown. */
export function only(group: TargetGroup, constraints: RouteConstraints): Target | undefined {
  if (constraints.instance !== undefined) {
    for (const member of group.members()) if (fits(member, constraints)) return member.target
    return undefined
  }
  if (constraints.peer !== undefined) return group.targets.get(constraints.peer)
  return constraints.key === undefined ? undefined : group.owner(constraints.key)?.target
}

/** Whether the member matches the required peer, instance and consensus group. */
export function fits({ instance, target, coordinated }: Member, constraints: RouteConstraints | undefined): boolean {
  if (constraints?.instance !== undefined && instance !== constraints.instance) return false
  if (constraints?.coordinated !== undefined && coordinated !== constraints.coordinated) return false
  return constraints?.peer === undefined || target.locality.peer === constraints.peer
}

/** Like `fits`, and the member is eligible. */
export function allows(member: Member, constraints: RouteConstraints | undefined): boolean {
  return fits(member, constraints) && constraints?.eligible?.(member) !== false
}

/** Whether the constraints leave no choice of worker. */
export function isPinned(constraints: RouteConstraints | undefined): boolean {
  return (constraints?.key ?? constraints?.peer ?? constraints?.instance) !== undefined
}
