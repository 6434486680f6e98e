/** Narrows a pool to the workers that should get one item. */

import type { Operation } from '../../../protocols/jobs/messages.ts'
import type { Flow } from './flow.ts'
import { fits, type RouteConstraints } from './route-constraints.ts'
import { admits, type Member, type TargetGroup } from './target-group.ts'

/** Whether an instance handles an operation. A higher value is preferred. */
const Support = { lacking: 0, counterpart: 1, starting: 2, possible: 3 } as const

/** An instance that has announced nothing may handle any type, until it answers that it does not. */
export function mayHandle(
  { operations, lacks }: Pick<Member, 'operations' | 'lacks'>,
  operation: Operation,
  now: number
): boolean {
  if (lacks !== undefined && now < (lacks.get(operation.id) ?? now)) return false
  if (operations === undefined || operations.has(operation.id) || operations.has(operation.catchAll)) return true
  return operation.alternatives?.some((id) => operations.has(id)) === true
}

/** `tried` lists a node once for each of its instances that has had the item. */
export function isUntried({ target: { locality, members } }: Member, tried: readonly string[]): boolean {
  return tried.filter((peer) => peer === locality.peer).length < members.length
}

/** An instance without handlers keeps what it is sent until its first handler is registered. */
function supportOf(member: Member, operation: Operation, now: number): number {
  if (mayHandle(member, operation, now)) return Support.possible
  if (member.operations?.size === 0) return Support.starting
  // Its answer tells the caller to use the other method.
  return member.operations?.has(operation.counterpart) ? Support.counterpart : Support.lacking
}

/**
 * The workers for one operation at one moment. Each preference narrows the choice, unless it would leave nobody:
 *
 * 1. Instances that handle the type. If none does, any instance gets the item and gives the authoritative answer.
 * 2. Workers that are not ejected.
 * 3. Workers that have not failed this item. If all have, those that have finished other items, and then ejected ones
 *    that have not failed it.
 *
 * The last two never move a key.
 */
export class Candidates {
  readonly #group: TargetGroup
  readonly #operation: Operation
  readonly #flow: Flow
  readonly #now: number
  readonly #constraints: RouteConstraints | undefined
  readonly #support: number
  #skipsEjected: boolean | undefined

  constructor(group: TargetGroup, operation: Operation, now: number, constraints?: RouteConstraints) {
    this.#group = group
    this.#operation = operation
    this.#flow = group.flows.of(operation.type)
    this.#now = now
    this.#constraints = constraints
    const supports = (level: number): boolean => this.#some((member) => supportOf(member, operation, now) === level)
    this.#support = [Support.possible, Support.starting, Support.counterpart].find(supports) ?? Support.lacking
  }

  /** Applies the first preference only. */
  readonly handles = (member: Member): boolean => supportOf(member, this.#operation, this.#now) >= this.#support

  /**
   * Applies all preferences. `failedOn` lists a node once for each of its instances that has failed the item, and `lastOn`
   * is that of `Charges`.
   */
  allowing(failedOn: readonly string[] = [], lastOn?: string): (member: Member) => boolean {
    if (failedOn.length === 0 && lastOn === undefined) return this.#isHealthy
    const untried =
      (tried: readonly string[], isUsable: (member: Member) => boolean) =>
      (member: Member): boolean =>
        isUsable(member) && isUntried(member, tried)
    // An outage ejects healthy workers too, which must not return an item to a broken one.
    const isOutage = lastOn !== undefined || this.#flow.outliers.isFailing(this.#now)
    const usable = isOutage ? [this.#isHealthy, this.handles] : [this.#isHealthy]
    const fresh = (lastOn === undefined ? [failedOn] : [[...failedOn, lastOn], failedOn]).flatMap((tried) =>
      usable.map((isUsable) => untried(tried, isUsable))
    )
    const isProven = (member: Member): boolean => this.handles(member) && this.#flow.outliers.isProven(member.target)
    const preferences = [...fresh, isProven, untried(failedOn, this.handles)]
    return preferences.find((prefers) => this.#someReachable(prefers)) ?? this.#isHealthy
  }

  readonly #isHealthy = (member: Member): boolean => {
    if (!this.handles(member)) return false
    if (!this.#isEjected(member)) return true
    this.#skipsEjected ??= this.#someReachable((other) => this.handles(other) && !this.#isEjected(other))
    return !this.#skipsEjected
  }

  #isEjected({ target }: Member): boolean {
    return this.#flow.outliers.isEjected(target, this.#now)
  }

  /** A preference for a worker whose handlers are all stuck would keep the item from every other one. */
  #someReachable(matches: (member: Member) => boolean): boolean {
    const isHung = ({ target }: Member): boolean => (target.flows[this.#flow.index]?.hungUntil ?? 0) > this.#now
    return this.#some((member) => admits(member.target, this.#now, undefined) && !isHung(member) && matches(member))
  }

  #some(matches: (member: Member) => boolean): boolean {
    return this.#group.members().some((member) => fits(member, this.#constraints) && matches(member))
  }
}
