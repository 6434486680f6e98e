import { isVoter } from './configuration.ts'
import { replicate } from './replication.ts'
import type { RaftState } from './state.ts'

/** Hands leadership to another voter (thesis 3.10): no proposal is taken until it has the log, or an election's time is over. */
export function transferTo(state: RaftState, to: string): boolean {
  const progress = state.progress.get(to)
  if (progress === undefined || !isVoter(state.configuration, to)) return false
  state.transfer = { to, ticks: state.options.electionTicks }
  replicate(state, to, progress)
  handOver(state)
  return true
}

/**
 * A rule of our own. A leader applies, and so answers, only what its own disk has: where that stands still, all that the others have
 * committed waits for it, while its heartbeats keep anybody else from leading. After an election's time of that it hands over to whoever has
 * most of the log. Where the others' disks are no quicker nothing is committed, and there is nobody to hand over to.
 */
export function yieldToDisks(state: RaftState): void {
  const { log, commit, options } = state
  const { stable } = log.writes
  if (stable >= state.awaited.index) state.awaited = { index: commit, ticks: 0 }
  if (stable >= commit || ++state.awaited.ticks < options.electionTicks) return
  state.awaited.ticks = 0
  const followers = [...state.progress].filter(([id]) => isVoter(state.configuration, id))
  const [heir] = followers.sort(([, a], [, b]) => b.match - a.match)
  if (heir !== undefined && state.transfer === undefined) transferTo(state, heir[0])
}

/** Once it has all of the log, the heir need not wait for its election timer. */
export function handOver(state: RaftState): void {
  const { transfer } = state
  if (transfer === undefined || state.progress.get(transfer.to)?.match !== state.log.last) return
  state.sendAtOnce(transfer.to, { kind: 'timeout-now' })
  // However late it comes, it overrides what followers have promised: no lease in this term (thesis 6.4.1).
  state.forced = true
}
