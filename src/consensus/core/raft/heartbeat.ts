/** Sends and handles Raft heartbeats. */

import type { RaftState } from './state.ts'
import type { MessageOf } from './types.ts'

/** Starts a heartbeat round, which also confirms leadership for reads. */
export function sendHeartbeats(state: RaftState): void {
  state.sinceHeartbeat = 0
  state.reads.begin()
  for (const [to, progress] of state.progress) {
    // The follower's log may differ above its match index (thesis, figure 3.1).
    const commit = Math.min(progress.match, state.commit)
    state.sendAtOnce(to, { kind: 'heartbeat', commit, round: state.reads.round })
  }
}

/** Throws if this node has lost an entry that it acknowledged. */
export function onHeartbeat(state: RaftState, { from, commit, round }: MessageOf<'heartbeat'>): void {
  const { last } = state.log
  if (commit > last)
    throw new RangeError(`Committed entry ${commit} was acknowledged here, but the log ends at ${last}.`)
  // A log that went back in time may hold entries that this leader has since replaced. Only an entry of the current
  // term proves that the log matches. Until there is one, appends carry the commit index.
  if (state.log.lastTerm === state.term) state.commit = Math.max(state.commit, commit)
  state.send(from, { kind: 'heartbeat-reply', round })
}
