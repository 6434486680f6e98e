/** Tracks the nodes that rejected one message for lack of capacity. */

import { fits, only, type RouteConstraints } from './route-constraints.ts'
import { admits, type Member } from './target-group.ts'

/**
 * Nodes tried before backing off, so a full pool is not swept. If half the nodes are full, 1 message in 65,536 gets
 * this far.
 */
const MAX_HOSTS = 16

/**
 * A rejected message is retried at once on a node that has capacity and has not rejected it. No node is tried twice, so
 * this ends, and the normal retry strategy takes over.
 */
export class RefusedHosts {
  readonly #hosts = new Set<string>()

  get peers(): Iterable<string> {
    return this.#hosts
  }

  /** Records a rejection. Returns whether another node is worth trying at once. */
  add({ target }: Member, type: string, now: number, constraints: RouteConstraints | undefined): boolean {
    const { locality, group } = target
    if (this.#hosts.has(locality.peer)) return false
    this.#hosts.add(locality.peer)
    if (this.#hosts.size === MAX_HOSTS || (constraints !== undefined && only(group, constraints) !== undefined))
      return false
    const flow = group.flows.of(type)
    for (const member of group.members()) {
      const { peer } = member.target.locality
      if (
        fits(member, constraints) &&
        !this.#hosts.has(peer) &&
        constraints?.full?.(peer) !== true &&
        admits(member.target, now, flow)
      )
        return true
    }
    return false
  }

  /** Constraints for the next attempt that put the rejecting nodes last. */
  narrow(constraints: RouteConstraints | undefined): RouteConstraints {
    const full = constraints?.full
    return { ...constraints, full: (peer) => this.#hosts.has(peer) || full?.(peer) === true }
  }
}
