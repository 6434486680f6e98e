/** Chooses which replica a consensus client contacts next. */

import type { Random } from '../../../base/core/machine.ts'
import { backoff } from '../../../base/core/retry.ts'

/** Exponential backoff between rounds, in ms, up to a tenth of an election timeout. Half of it is jitter. */
const BACKOFF_MS = { first: 25, most: 100 } as const

/** After this many failed rounds (a few seconds), the known members are assumed to be out of date. */
const MAX_FAILED_ROUNDS = 40

export interface SearchComponents {
  readonly self: string
  readonly members: readonly string[]
  readonly random: Random
  /** Peers that may be dead are tried last. */
  isAlive(peer: string): boolean
  /** The peers that announce themselves as members. */
  claimants(): readonly string[]
}

/**
 * Leader discovery. It tries the local replica first, then any leader hint, then the other members. Each is tried once
 * per round, and a failed round ends with a pause.
 *
 * All known members may have been replaced. If none answers in a round, or none knows a leader for longer than an
 * election takes, it tries a peer that only claims membership. An attacker can trigger this only if it can already keep
 * the group leaderless.
 */
export class LeaderSearch {
  readonly #self: string
  readonly #random: Random
  readonly #isAlive: (peer: string) => boolean
  readonly #claimants: () => readonly string[]
  #members: readonly string[]
  #target: string
  /** The peers that failed in this round. */
  #asked = new Set<string>()
  /** The peers that did not answer. Stale hints may still name them, so the next round skips them. */
  #silent = new Set<string>()
  #rounds = 0
  #found = false

  constructor({ self, members, random, isAlive, claimants }: SearchComponents) {
    this.#self = self
    this.#random = random
    this.#isAlive = isAlive
    this.#claimants = claimants
    this.#members = members
    this.#target = this.#next() ?? self
  }

  get target(): string {
    return this.#target
  }

  get members(): readonly string[] {
    return this.#members
  }

  /** The target, if its last call succeeded. */
  get found(): string | undefined {
    return this.#found ? this.#target : undefined
  }

  /** Whether the search has left the peer because it did not answer. */
  suspects(peer: string): boolean {
    return this.#silent.has(peer)
  }

  /** Updates the member list. */
  changed(members: readonly string[]): void {
    if (members.length === 0) return
    this.#members = members
    if (!members.includes(this.#target)) this.#target = this.#next() ?? this.#target
  }

  /** Records a successful call. */
  answered(): void {
    this.#asked.clear()
    this.#silent.clear()
    this.#rounds = 0
    this.#found = true
  }

  /** Follows a leader hint. Returns whether the target changed. */
  hint(leader: string): boolean {
    if (leader === this.#target || this.#asked.has(leader)) return false
    this.#target = leader
    this.#found = false
    return true
  }

  /** Records a refusal. Returns the delay before the next attempt, in ms. */
  refused(hint: string | undefined): number {
    this.#asked.add(this.#target)
    this.#found = false
    return hint !== undefined && this.hint(hint) ? 0 : this.#advance()
  }

  /**
   * Records that the target has denied a call. A replica does that before it checks whether it leads, so it will never
   * redirect this client. An unfinished search starts again, or it would ignore hints about the peers that it has tried.
   */
  denied(): void {
    if (this.#found) return
    this.#asked.clear()
    this.#target = this.#next() ?? this.#target
  }

  /** Records a timeout. Returns the delay before the next attempt, in ms. */
  silent(): number {
    this.#asked.add(this.#target)
    this.#silent.add(this.#target)
    this.#found = false
    return this.#advance()
  }

  #advance(): number {
    const next = this.#next()
    if (next !== undefined) {
      this.#target = next
      return 0
    }
    const anyReachable = this.#members.some((member) => !this.#silent.has(member))
    const mayKnow = anyReachable && this.#rounds < MAX_FAILED_ROUNDS
    const claimant = mayKnow ? undefined : this.#pick(this.#claimants())
    this.#asked = this.#silent
    this.#silent = new Set()
    if (!anyReachable) this.#asked.clear()
    this.#target = claimant ?? this.#next() ?? this.#self
    const pause = backoff(BACKOFF_MS.first, this.#rounds++, BACKOFF_MS.most)
    return pause * (0.5 + this.#random() / 2)
  }

  #next(): string | undefined {
    if (this.#members.includes(this.#self) && !this.#asked.has(this.#self)) return this.#self
    const left = this.#members.filter((member) => !this.#asked.has(member))
    const alive = left.filter(this.#isAlive)
    return alive.length > 0 ? this.#pick(alive) : this.#pick(left)
  }

  #pick(peers: readonly string[]): string | undefined {
    return peers[Math.floor(this.#random() * peers.length)]
  }
}
