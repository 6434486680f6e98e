/** The names that have a placement, according to the membership entries of their candidates and of the voters. */

import { propertyOf } from '../../../protocols/errors.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'

export const CANDIDATE_PREFIX = 'placed/'
/** The membership key under which a voter lists the placed agents whose host it does not see. */
export const ORPHANS_KEY = 'placement-orphans'

/** How long the two kinds of entry overlap, because a caller and a voter see a host come or go at different times. */
export const LINGER_MS = 10_000
const MAX_LINGERING = 10_000

/** The membership key under which a node offers to host the agent. */
export function candidateKey(agent: string): string {
  return CANDIDATE_PREFIX + agent
}

export interface PlacementRights {
  mayHost(name: string, peer: string): boolean
  mayVote(peer: string): boolean
}

/** Rights are checked at each query, because the access rules may change. Times are monotonic ms. */
export class PlacedNames {
  readonly #rights: PlacementRights
  /** The candidates of each name, except those that know it to have no placement. */
  readonly #candidates = new Map<string, Set<string>>()
  /** The names that each voter lists. */
  readonly #orphans = new Map<string, ReadonlySet<string>>()
  readonly #lingersUntil = new BoundedMap<string, number>(MAX_LINGERING)

  constructor(rights: PlacementRights) {
    this.#rights = rights
  }

  /** Applies a membership entry. `value` is undefined if the entry or its member is gone. */
  update(peer: string, key: string, value: unknown, now: number): void {
    if (key.startsWith(CANDIDATE_PREFIX)) this.#updateCandidate(peer, key.slice(CANDIDATE_PREFIX.length), value, now)
    if (key !== ORPHANS_KEY) return
    if (Array.isArray(value)) this.#orphans.set(peer, new Set(value.filter((name) => typeof name === 'string')))
    else this.#orphans.delete(peer)
  }

  has(name: string, now: number): boolean {
    for (const peer of this.#candidates.get(name) ?? []) if (this.#rights.mayHost(name, peer)) return true
    for (const [peer, names] of this.#orphans) if (names.has(name) && this.#rights.mayVote(peer)) return true
    return now < (this.#lingersUntil.get(name) ?? now)
  }

  all(now: number): string[] {
    const listed = this.#orphans.values().flatMap((names) => names.values())
    const names = new Set([...this.#candidates.keys(), ...listed, ...this.#lingersUntil.keys()])
    return [...names].filter((name) => this.has(name, now))
  }

  #updateCandidate(peer: string, name: string, value: unknown, now: number): void {
    const peers = this.#candidates.get(name) ?? new Set()
    if (value !== undefined && propertyOf(value, 'unplaced') !== true) {
      this.#candidates.set(name, peers.add(peer))
      return
    }
    const wasCandidate = peers.delete(peer)
    if (peers.size === 0) this.#candidates.delete(name)
    if (!wasCandidate || !this.#rights.mayHost(name, peer)) return
    if (value === undefined) this.#lingersUntil.touch(name, now + LINGER_MS)
    else this.#lingersUntil.delete(name)
  }
}
