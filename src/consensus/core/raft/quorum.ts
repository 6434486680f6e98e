/** Majority calculations for simple and joint configurations. */

import type { Configuration } from './types.ts'

/** Returns a voter's match index or heartbeat round. */
export type Reached = (voter: string) => number

export type VoteResult = 'won' | 'lost' | 'pending'

/** The highest value reached by a quorum. A joint configuration needs a majority of both sets (thesis 4.3). */
export function quorumReached(configuration: Configuration, reached: Reached): number {
  const { voters, outgoing } = configuration
  return Math.min(majorityReached(voters, reached), majorityReached(outgoing, reached))
}

/** An empty set imposes no limit. */
function majorityReached(voters: readonly string[], reached: Reached): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY
  const numbers: number[] = []
  for (const voter of voters) {
    const number = reached(voter)
    let at = numbers.length
    for (; at > 0 && numbers[at - 1]! < number; at--) numbers[at] = numbers[at - 1]!
    numbers[at] = number
  }
  return numbers[Math.floor(voters.length / 2)]!
}

/** An election is won with a majority of both sets, and lost once either majority is impossible. */
export function voteResult(configuration: Configuration, votes: ReadonlyMap<string, boolean>): VoteResult {
  const results = [majorityVote(configuration.voters, votes), majorityVote(configuration.outgoing, votes)]
  if (results.includes('lost')) return 'lost'
  return results.includes('pending') ? 'pending' : 'won'
}

function majorityVote(voters: readonly string[], votes: ReadonlyMap<string, boolean>): VoteResult {
  let granted = 0
  let refused = 0
  for (const voter of voters) {
    const vote = votes.get(voter)
    if (vote === true) granted++
    if (vote === false) refused++
  }
  if (voters.length === 0 || granted > voters.length / 2) return 'won'
  return refused >= voters.length / 2 ? 'lost' : 'pending'
}
