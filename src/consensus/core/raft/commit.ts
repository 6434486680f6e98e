import { isJoint, isVoter, leaveJoint } from './configuration.ts'
import { beginEarlyReads } from './read-index.ts'
import { append, broadcast } from './replication.ts'
import type { RaftState } from './state.ts'
import { bestSuccessor } from './transfer.ts'

/**
 * Advances the leader's commit index to what a quorum has on disk, if that entry is from the current term. An entry of
 * an earlier term may be on a majority and still be replaced (thesis 3.6.2, figure 3.7).
 */
export function advanceCommit(state: RaftState): void {
  const index = state.quorumMatched
  if (index <= state.commit || state.log.term(index) !== state.term) return
  state.commit = index
  beginEarlyReads(state)
  endChange(state)
  broadcast(state)
  // A removed leader steps down once its removal is committed and announced (thesis 4.2.2).
  const { configurations } = state.log
  if (configurations.index > state.commit || isVoter(configurations.current, state.id)) return
  // Without a successor, the group would take no writes for an election timeout.
  state.sendAtOnce(bestSuccessor(state)!, { kind: 'timeout-now' })
  state.becomeFollower(state.term, undefined)
}

/** Any leader leaves a joint configuration as soon as it is committed (thesis 4.3). */
function endChange(state: RaftState): void {
  const { configurations } = state.log
  if (configurations.index > state.commit || !isJoint(configurations.current)) return
  append(state, [{ kind: 'configuration', configuration: leaveJoint(configurations.current) }])
}
