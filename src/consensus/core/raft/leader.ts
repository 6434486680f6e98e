/** The Raft leader's timer and its handling of replies. */

import { advanceCommit } from './commit.ts'
import { sendHeartbeats } from './heartbeat.ts'
import type { Progress } from './progress.ts'
import { voteResult } from './quorum.ts'
import { confirmReads } from './read-index.ts'
import { append, broadcast, replicate } from './replication.ts'
import { probeSnapshot } from './snapshot.ts'
import type { RaftState } from './state.ts'
import { handOver, transferIfDiskStalled } from './transfer.ts'
import type { MessageOf } from './types.ts'

/** Becomes leader and appends an empty entry, which commits earlier terms (thesis 3.6.2) and enables reads (6.4). */
export function lead(state: RaftState): void {
  state.becomeLeader()
  append(state, [{ kind: 'empty' }])
  sendHeartbeats(state)
  broadcast(state)
}

export function tickLeader(state: RaftState): void {
  if (++state.elapsed >= state.options.electionTicks) {
    state.elapsed = 0
    if (!heardQuorum(state)) {
      state.becomeFollower(state.term, undefined)
      return
    }
  }
  const { transfer } = state
  if (transfer !== undefined && --transfer.ticks <= 0) state.transfer = undefined
  transferIfDiskStalled(state)
  if (++state.sinceHeartbeat >= state.options.heartbeatTicks) {
    for (const progress of state.progress.values()) progress.due = true
    sendHeartbeats(state)
    confirmReads(state)
  }
}

/** CheckQuorum: an isolated leader must step down so that its clients look for the new one (thesis 6.2). */
function heardQuorum(state: RaftState): boolean {
  const active = new Map([[state.id, true]])
  for (const [id, progress] of state.progress) {
    active.set(id, progress.active)
    progress.active = false
  }
  return voteResult(state.configuration, active) === 'won'
}

export function onAppendReply(state: RaftState, { from, index, rejected }: MessageOf<'append-reply'>): void {
  const progress = state.progress.get(from)
  if (progress === undefined) return
  progress.active = true
  if (rejected !== undefined) {
    // Both sides skip whole terms (thesis 3.5).
    const { index: candidate } = state.log.hint(rejected.index, rejected.term)
    if (progress.fallBack(index, candidate)) replicate(state, from, progress)
    return
  }
  const news = progress.reached(index)
  if (news) progress.matchedAt = ++state.acknowledgements
  if (agrees(state, progress, index)) progress.toReplicate()
  if (news) advanceCommit(state)
  // The commit may have removed this leader.
  if (state.role !== 'leader') return
  replicate(state, from, progress)
  handOver(state)
}

/** Whether the probe has found the match point or the snapshot has arrived, even if the log was compacted meanwhile. */
function agrees(state: RaftState, progress: Progress, index: number): boolean {
  const { match, sending } = progress
  if (sending !== undefined) return match >= sending.snapshot.index || state.log.term(match) !== undefined
  return progress.state === 'probe' && index === progress.match
}

export function onHeartbeatReply(state: RaftState, { from, round }: MessageOf<'heartbeat-reply'>): void {
  const progress = state.progress.get(from)
  if (progress === undefined) return
  progress.active = true
  if (round > progress.round) {
    progress.round = round
    confirmReads(state)
  }
  if (!progress.due) return
  progress.due = false
  progress.paused = false
  probeSnapshot(state, from, progress)
  if (progress.match < state.log.last) replicate(state, from, progress, true)
}
