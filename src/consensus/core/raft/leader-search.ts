import type { Random } from '../../../base/core/machine.ts'

/** ms between two rounds of asking everybody: so much at first, doubling to the most, half of it by lot. Guesses: a tenth of an election. */
const BACKOFF = { first: 25, most: 100 } as const

/** Rounds in vain after which members that answer may know no more than those that do not. A guess: three seconds at least. */
const CLUELESS = 40

export interface SearchComponents {
  readonly self: string
  readonly members: readonly string[]
  readonly random: Random
  /** As far as is known: those who may be dead are asked last. */
  isAlive(peer: string): boolean
  /** Who says that it is a member. */
  claimants(): readonly string[]
}

/**
 * Whom a client asks next, until somebody answers as its leader: itself first, where it is a member, then whoever is named
 * as the leader, then the members in turn. Each is asked once a round; a round without success ends in a pause.
 *
 * The members may all be others by now, and those that are known gone, or left out without a word. Where none of them has said
 * anything in a round, or none knows a leader for longer than elections take, one is asked that only claims to be a member:
 * nobody can bring that about who cannot keep the group from having a leader.
 */
export class LeaderSearch {
  readonly #self: string
  readonly #random: Random
  readonly #isAlive: (peer: string) => boolean
  readonly #claimants: () => readonly string[]
  #members: readonly string[]
  #target: string
  /** Asked in this round, in vain. */
  #asked = new Set<string>()
  /** Those of them that did not answer at all: others name them as the leader for a while, and they are passed over for a round. */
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

  /** The target, where it was the one when it was asked last. */
  get found(): string | undefined {
    return this.#found ? this.#target : undefined
  }

  /** The group's members are others now. */
  changed(members: readonly string[]): void {
    if (members.length === 0) return
    this.#members = members
    if (!members.includes(this.#target)) this.#target = this.#next() ?? this.#target
  }

  /** The target did what was asked of it. */
  answered(): void {
    this.#asked.clear()
    this.#silent.clear()
    this.#rounds = 0
    this.#found = true
  }

  /** Somebody who should know names the leader. Whether that is news. */
  hint(leader: string): boolean {
    if (leader === this.#target || this.#asked.has(leader)) return false
    this.#target = leader
    this.#found = false
    return true
  }

  /** The target is not the one. Returns the ms to wait before the next is asked. */
  refused(hint: string | undefined): number {
    this.#asked.add(this.#target)
    this.#found = false
    return hint !== undefined && this.hint(hint) ? 0 : this.#go()
  }

  /** The target does not answer. The same. */
  silent(): number {
    this.#asked.add(this.#target)
    this.#silent.add(this.#target)
    this.#found = false
    return this.#go()
  }

  #go(): number {
    const next = this.#next()
    if (next !== undefined) {
      this.#target = next
      return 0
    }
    const isAnybodyThere = this.#members.some((member) => !this.#silent.has(member))
    const mayKnow = isAnybodyThere && this.#rounds < CLUELESS
    const claimant = mayKnow ? undefined : this.#any(this.#claimants())
    this.#asked = this.#silent
    this.#silent = new Set()
    if (!isAnybodyThere) this.#asked.clear()
    this.#target = claimant ?? this.#next() ?? this.#self
    const pause = Math.min(BACKOFF.most, BACKOFF.first * 2 ** Math.min(this.#rounds++, 8))
    return pause * (0.5 + this.#random() / 2)
  }

  #next(): string | undefined {
    if (this.#members.includes(this.#self) && !this.#asked.has(this.#self)) return this.#self
    const left = this.#members.filter((member) => !this.#asked.has(member))
    const alive = left.filter(this.#isAlive)
    return alive.length > 0 ? this.#any(alive) : this.#any(left)
  }

  #any(peers: readonly string[]): string | undefined {
    return peers[Math.floor(this.#random() * peers.length)]
  }
}
