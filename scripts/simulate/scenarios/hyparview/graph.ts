import type { SwarmNode } from './swarm.ts'

/** The overlay as a graph of symmetric links. */
export class Graph {
  readonly links = new Map<string, string[]>()
  /** Number of asymmetric links. */
  oneSided = 0

  constructor(nodes: readonly SwarmNode[]) {
    const views = new Map(nodes.map(({ id, overlay }) => [id, new Set(overlay.neighbours)]))
    for (const [id, view] of views) {
      const mutual = [...view].filter((peer) => views.get(peer)?.has(id) === true)
      this.oneSided += view.size - mutual.length
      this.links.set(id, mutual)
    }
  }

  /** Sizes of the connected components, largest first. */
  get components(): number[] {
    const seen = new Set<string>()
    const sizes: number[] = []
    for (const id of this.links.keys()) {
      if (seen.has(id)) continue
      const before = seen.size
      this.#flood(id, seen)
      sizes.push(seen.size - before)
    }
    return sizes.sort((a, b) => b - a)
  }

  get meanDegree(): number {
    let sum = 0
    for (const peers of this.links.values()) sum += peers.length
    return sum / this.links.size
  }

  /** The mean clustering coefficient. */
  get clustering(): number {
    let sum = 0
    for (const peers of this.links.values()) {
      let closed = 0
      for (const peer of peers) closed += this.links.get(peer)!.filter((other) => peers.includes(other)).length
      if (peers.length > 1) sum += closed / (peers.length * (peers.length - 1))
    }
    return sum / this.links.size
  }

  /** The mean shortest path length from these nodes to all others. */
  pathFrom(origins: readonly SwarmNode[]): number {
    let hops = 0
    let paths = 0
    for (const { id } of origins) {
      const seen = new Set<string>()
      for (const [distance, count] of this.#flood(id, seen).entries()) {
        hops += distance * count
        paths += distance === 0 ? 0 : count
      }
    }
    return hops / paths
  }

  /** Breadth-first search. Returns the number of nodes at each distance. */
  #flood(origin: string, seen: Set<string>): number[] {
    const found: number[] = []
    seen.add(origin)
    for (let ring = [origin]; ring.length > 0; ) {
      found.push(ring.length)
      const next: string[] = []
      for (const id of ring) {
        for (const peer of this.links.get(id)!) {
          if (seen.has(peer)) continue
          seen.add(peer)
          next.push(peer)
        }
      }
      ring = next
    }
    return found
  }
}
