/** Raft leadership transfer, on request or when the leader's disk stalls. */

import { isVoter } from './configuration.ts'
import { replicate } from './replication.ts'
import type { RaftState } from './state.ts'

/**
 * Starts a leadership transfer (thesis 3.10). Proposals are refused until it completes or an election timeout passes.
 */
export function transferTo(state: RaftState, to: string): boolean {
  const progress = state.progress.get(to)
  if (progress === undefined || !isVoter(state.configuration, to)) return false
  state.transfer = { to, ticks: state.options.electionTicks }
  replicate(state, to, progress)
  handOver(state)
  return true
}

/**
 * Extension to Raft: transfers leadership away from a stalled disk. A leader applies only entries on its own disk, so
 * it would block committed proposals while its heartbeats prevent an election. After an election timeout it transfers
 * to the most up-to-date voter. If all disks are slow, nothing commits and no transfer happens.
 */
export function transferIfDiskStalled(state: RaftState): void {
  const { log, commit, options } = state
  const { stable } = log.writes
  if (stable >= state.awaited.index) state.awaited = { index: commit, ticks: 0 }
  if (stable >= commit || ++state.awaited.ticks < options.electionTicks) return
  state.awaited.ticks = 0
  const successor = bestSuccessor(state)
  if (successor !== undefined && state.transfer === undefined) transferTo(state, successor)
}

/** During a transfer or the leader's own removal the log must not grow, so that the successor has all of it. */
export function isHandingOver(state: RaftState): boolean {
  return state.transfer !== undefined || !isVoter(state.configuration, state.id)
}

/** The other voter that has acknowledged the most entries. Outgoing voters do not count. */
export function bestSuccessor({
  progress,
  configuration
}: Pick<RaftState, 'progress' | 'configuration'>): string | undefined {
  const followers = [...progress].filter(([id]) => configuration.voters.includes(id))
  return followers.sort(([, a], [, b]) => b.match - a.match)[0]?.[0]
}

/** Tells the target to campaign once it has the whole log. */
export function handOver(state: RaftState): void {
  const { transfer } = state
  if (transfer === undefined || state.progress.get(transfer.to)?.match !== state.log.last) return
  state.sendAtOnce(transfer.to, { kind: 'timeout-now' })
}
