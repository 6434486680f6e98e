import { fits, only, type RouteConstraints } from './route-constraints.ts'
import { admits, type Member } from './target-group.ts'

/**
 * Hosts that may refuse one message before its sender backs off: where all of a large group is full it is asked no more of it. 16: a
 * guess; with half of them full one message in 65,536 finds nobody.
 */
const MAX = 16

/**
 * The hosts that had no room for a message or a request. It is tried elsewhere at once while there is somebody who has room and has not
 * refused it, and by its sender's strategy afterwards. No host is asked twice in between, so that ends.
 */
export class RefusedHosts {
  readonly #hosts = new Set<string>()

  /** Its attempt at `member` was refused. Whether another is worth something at once. `now`: monotonic ms. */
  add({ target }: Member, type: string, now: number, constraints: RouteConstraints | undefined): boolean {
    const { place, group } = target
    if (this.#hosts.has(place.peer)) return false
    this.#hosts.add(place.peer)
    if (this.#hosts.size === MAX || (constraints !== undefined && only(group, constraints) !== undefined)) return false
    const flow = group.flows.of(type)
    for (const member of group.members()) {
      const { peer } = member.target.place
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

  /** The wish of the next attempt: those who refused it come last. */
  narrow(constraints: RouteConstraints | undefined): RouteConstraints {
    const full = constraints?.full
    return { ...constraints, full: (peer) => this.#hosts.has(peer) || full?.(peer) === true }
  }
}
