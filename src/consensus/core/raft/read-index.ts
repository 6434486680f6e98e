import { sendHeartbeats } from './heartbeat.ts'
import { quorumReached } from './quorum.ts'
import type { RaftState } from './state.ts'

/** ReadIndex: serves a linearizable read at the current commit index once a quorum confirms the leader (thesis 6.4). */
export function readIndex(state: RaftState, context: number): void {
  const { reads } = state
  if (!knowsCommit(state)) {
    reads.tooEarly(context)
    return
  }
  if (reads.needsRound) sendHeartbeats(state)
  reads.wait(context, state.commit)
  confirmReads(state)
}

/** A leader knows the commit index once an entry of its term has committed (thesis 6.4, step 1). */
export function knowsCommit(state: RaftState): boolean {
  return state.log.term(state.commit) === state.term
}

/** Starts the reads that arrived before the leader knew the commit index. */
export function beginEarlyReads(state: RaftState): void {
  if (knowsCommit(state)) for (const context of state.reads.takeEarly()) readIndex(state, context)
}

/** Releases the reads whose round a quorum has answered. The leader counts itself. */
export function confirmReads(state: RaftState): void {
  const { reads } = state
  const round = quorumReached(state.configuration, (id) =>
    id === state.id ? reads.round : (state.progress.get(id)?.round ?? 0)
  )
  reads.answered(round)
}
