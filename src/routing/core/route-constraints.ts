import type { Flow } from './flow.ts'
import { type Avoided, admits, type Member, type Target, type TargetGroup } from './target-group.ts'

/** What narrows a choice. */
export interface RouteConstraints {
  /** Messages with one key go to one member. */
  key?: string | undefined
  peer?: string | undefined
  instance?: string | undefined
  /** Only a member that knows by that group what others of it have handled. */
  coordinated?: string | undefined
  /** It waits for no room: what is under way there already is behind it. */
  urgent?: boolean | undefined
  /** The member that just failed: another one is tried first. */
  avoid?: Member | undefined
  /** Whether the host takes no more of it now: others are tried first, the one that just failed last. */
  full?: ((peer: string) => boolean) | undefined
}

/**
 * Whoever takes it, of those who may be called now; undefined where that is nobody. `flow`: of a call that is answered, which
 * has its turn after those who wait for room wherever the wish leaves it to go.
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
  const { instance, peer, key, coordinated, avoid, full } = constraints
  if (instance !== undefined || (key !== undefined && peer === undefined)) {
    const member = instance === undefined ? group.owner(key!) : target?.members.find((one) => one.instance === instance)
    return member !== undefined && fits(member, constraints) && admits(member.target, now, flow) ? member : undefined
  }
  const among = (avoided?: Avoided): Member | undefined => {
    if (peer !== undefined) return group.pickAt(peer, now, flow, avoided)
    if (coordinated !== undefined) return group.pickCoordinated(coordinated, now, flow, avoided)
    return group.pick(now, flow, avoided)
  }
  const member =
    (full && among((one) => one === avoid || full(one.target.place.peer))) ??
    (avoid && among((one) => one === avoid)) ??
    among()
  return member !== undefined && fits(member, constraints) ? member : undefined
}

/** The one target that the wish leaves; undefined where it leaves any, or none that is known. */
export function only(group: TargetGroup, constraints: RouteConstraints): Target | undefined {
  if (constraints.instance !== undefined) {
    for (const member of group.members()) if (fits(member, constraints)) return member.target
    return undefined
  }
  if (constraints.peer !== undefined) return group.targets.get(constraints.peer)
  return constraints.key === undefined ? undefined : group.owner(constraints.key)?.target
}

/** Whether the member is one that was asked for by its host, its instance or its group of hosts. */
export function fits({ instance, target, coordinated }: Member, constraints: RouteConstraints | undefined): boolean {
  if (constraints?.instance !== undefined && instance !== constraints.instance) return false
  if (constraints?.coordinated !== undefined && coordinated !== constraints.coordinated) return false
  return constraints?.peer === undefined || target.place.peer === constraints.peer
}
