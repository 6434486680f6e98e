/** Raft leader election with pre-vote. */

import { lead } from './leader.ts'
import { voteResult } from './quorum.ts'
import type { RaftState } from './state.ts'
import type { MessageOf } from './types.ts'

/** Starts a pre-vote, so that a node that cannot win does not raise the term (thesis 9.6). */
export function campaign(state: RaftState): void {
  if (state.role === 'leader' || !state.electable) return
  state.becomePreCandidate()
  state.votes.set(state.id, true)
  request(state, true, false)
  poll(state)
}

/** Starts an election. `force` marks a leadership transfer, which overrides leader stickiness (thesis 3.10). */
export function startElection(state: RaftState, force: boolean): void {
  if (state.role === 'leader' || !state.electable) return
  state.becomeCandidate()
  request(state, false, force)
}

function request(state: RaftState, pre: boolean, force: boolean): void {
  const { last: lastIndex, lastTerm } = state.log
  const { voters, outgoing } = state.configuration
  for (const to of new Set([...voters, ...outgoing])) {
    if (to === state.id) continue
    if (pre) state.sendAtOnce(to, { kind: 'vote', pre, force, lastIndex, lastTerm }, state.term + 1)
    else state.send(to, { kind: 'vote', pre, force, lastIndex, lastTerm })
  }
}

/** Leader stickiness: vote requests and their terms are ignored while a leader is active (thesis 4.2.3, 6.2). */
export function hasLiveLeader(state: RaftState, { term, force }: MessageOf<'vote'>): boolean {
  if (force || term <= state.term) return false
  return state.role === 'leader' || state.sinceLeader < state.options.electionTicks
}

/**
 * Extension to Raft: shortens the election timeout when the link to the leader breaks, as it does when its process
 * exits. A live leader is heard again before the timeout, and its other followers refuse the pre-vote.
 */
export function suspectLeader(state: RaftState): void {
  state.sinceLeader = Math.max(state.sinceLeader, state.options.electionTicks)
  state.shortenTimer()
}

/** Answers even a candidate outside the local configuration, since it may have a newer one (thesis 4.2.2). */
export function onVote(state: RaftState, { from, term, pre, lastIndex, lastTerm }: MessageOf<'vote'>): void {
  const free = state.vote === from || (state.vote === undefined && state.leader === undefined)
  const granted = (free || (pre && term > state.term)) && state.log.isUpToDate(lastIndex, lastTerm)
  if (pre) {
    state.sendAtOnce(from, { kind: 'vote-reply', pre, granted }, granted ? term : state.term)
    // On a long path, pre-votes often cross and all succeed, which splits the vote. The higher ID withdraws instead.
    if (granted && state.role === 'pre-candidate' && state.elapsed > 0 && from < state.id) state.role = 'follower'
    return
  }
  if (granted) {
    state.vote = from
    state.restartTimer()
  }
  state.send(from, { kind: 'vote-reply', pre, granted })
}

export function onVoteReply(state: RaftState, { from, pre, granted }: MessageOf<'vote-reply'>): void {
  if (state.role !== (pre ? 'pre-candidate' : 'candidate')) return
  if (!state.votes.has(from)) state.votes.set(from, granted)
  poll(state)
}

/** A candidate's own vote counts only once it is on disk. */
export function countOwnVote(state: RaftState): void {
  if (state.role !== 'candidate' || state.log.writes.term !== state.term) return
  state.votes.set(state.id, true)
  poll(state)
}

function poll(state: RaftState): void {
  const result = voteResult(state.configuration, state.votes)
  if (result === 'lost') state.becomeFollower(state.term, undefined)
  if (result !== 'won') return
  if (state.role === 'pre-candidate') startElection(state, false)
  else lead(state)
}

export function tickFollower(state: RaftState): void {
  if (++state.elapsed >= state.electionTimeout) {
    state.restartTimer()
    // A learner or removed member cannot campaign, but reports that it has no leader.
    if (state.electable) campaign(state)
    else state.leader = undefined
  }
}
