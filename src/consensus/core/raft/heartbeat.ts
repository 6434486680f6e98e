import type { RaftState } from './state.ts'
import type { MessageOf } from './types.ts'

/** A round of heartbeats: the leader is there, and asks whether it still is the leader. */
export function sendHeartbeats(state: RaftState): void {
  state.sinceHeartbeat = 0
  state.reads.begin(state.now)
  for (const [to, progress] of state.progress) {
    // No more than it is known to have: its log may differ above (thesis, figure 3.1).
    const commit = Math.min(progress.match, state.commit)
    state.sendAtOnce(to, { kind: 'heartbeat', commit, round: state.reads.round })
  }
}

/** Throws where what this node once had on disk is not there: it has forgotten what others count on. */
export function onHeartbeat(state: RaftState, { from, commit, round }: MessageOf<'heartbeat'>): void {
  const { last } = state.log
  if (commit > last) throw new RangeError(`entry ${commit} is committed, and was here; the log ends with ${last}`)
  // A log that went back in time may hold entries that this leader has since replaced. Only an entry of the current term
  // proves that the log matches. Until there is one, appends carry the commit index.
  if (state.log.lastTerm === state.term) state.commit = Math.max(state.commit, commit)
  state.send(from, { kind: 'heartbeat-reply', round })
}
