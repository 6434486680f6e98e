/** Collects broadcast statistics and checks that no payload is delivered twice. */

/** Statistics of one broadcast. */
export interface Reach {
  /** Number of receiving nodes, excluding the origin. */
  deliveries: number
  /** Number of payload transmissions. */
  pushes: number
  /** Last delivery hop (LDH): the highest hop count of any delivery. */
  hops: number
  /** ms from publication to the last delivery. */
  took: number
}

export class Broadcasts {
  readonly #reaches = new Map<string, Reach & { since: number; nodes: Set<number> }>()
  announcements = 0
  grafts = 0
  twice = 0

  begin(id: string, now: number): void {
    this.#reaches.set(id, { deliveries: 0, pushes: 0, hops: 0, took: 0, since: now, nodes: new Set() })
  }

  reach(id: string): Reach {
    return this.#reaches.get(id)!
  }

  /** Returns the nodes that have the payload. */
  nodes(id: string): ReadonlySet<number> {
    return this.#reaches.get(id)!.nodes
  }

  forget(id: string): void {
    this.#reaches.delete(id)
  }

  pushed(id: string, count: number): void {
    const reach = this.#reaches.get(id)
    if (reach !== undefined) reach.pushes += count
  }

  announced(count: number): void {
    this.announcements += count
  }

  delivered(id: string, node: number, hops: number, now: number): void {
    const reach = this.#reaches.get(id)
    if (reach === undefined) return
    if (reach.nodes.has(node)) this.twice++
    reach.nodes.add(node)
    reach.deliveries++
    reach.hops = Math.max(reach.hops, hops)
    reach.took = now - reach.since
  }
}
