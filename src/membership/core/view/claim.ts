/** SWIM's precedence order for claims about a member's status. */

import type { Claim, MemberStatus } from '../../../../protocols/overlay/messages.ts'

const RANK: Readonly<Record<MemberStatus, number>> = { alive: 0, suspect: 1, dead: 2, left: 3 }

/** The order is total, so members that receive the same claims in any order agree. */
export function outranks(a: Claim, b: Claim): boolean {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation
  if (a.refutation !== b.refutation) return a.refutation > b.refutation
  return RANK[a.state] > RANK[b.state]
}

export function isLive(state: MemberStatus): boolean {
  return state === 'alive' || state === 'suspect'
}

export function rankOf(state: MemberStatus): number {
  return RANK[state]
}
