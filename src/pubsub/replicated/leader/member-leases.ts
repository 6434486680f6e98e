/** Tracks which members of consumers are alive. */

import { LEASE_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Term } from './types.ts'

interface Lease {
  /** Monotonic ms. */
  readonly renewedAt: number
  /** Whether the link of the member's last call is still open. */
  readonly isLinked: () => boolean
}

/** A member that the membership view has lost gets this long to reach a new leader. */
const GONE_MS = 1_500

/** Leases are not replicated. A new leader grants a fresh one to every member in the table. */
export class MemberLeases {
  readonly #term: Term
  readonly #leases = new Map<string, Lease>()
  readonly #initial: Lease

  constructor(term: Term) {
    this.#term = term
    this.#initial = { renewedAt: term.clock.monotonic(), isLinked: () => false }
  }

  renew(member: string, isLinked: () => boolean): void {
    this.#leases.set(member, { renewedAt: this.#term.clock.monotonic(), isLinked })
  }

  end(member: string): void {
    this.#leases.delete(member)
  }

  /** False while a member has only the lease that a new leader grants. */
  hasCalled(member: string): boolean {
    return this.#leases.has(member)
  }

  hasLapsed(member: string): boolean {
    const { renewedAt, isLinked } = this.#leases.get(member) ?? this.#initial
    const age = this.#term.clock.monotonic() - renewedAt
    return age >= LEASE_MS || (age >= GONE_MS && !isLinked() && this.#term.isGone(peerOf(member)))
  }
}

/** The inverse of `memberKey`. */
export function peerOf(member: string): string {
  return member.slice(0, member.indexOf(' '))
}
