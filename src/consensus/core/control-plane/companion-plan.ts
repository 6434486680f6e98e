/** Plans the membership changes by which a companion group follows the control plane. */

import { isSameSet, type TargetConfiguration } from '../raft/configuration.ts'

/** What a live node announces about its replica of the companion group. */
export interface ReplicaReport {
  readonly complete: boolean
  readonly applied: number
}

export interface CompanionView {
  /** The companion group's members. */
  readonly current: TargetConfiguration
  /** The control plane's members. */
  readonly wanted: TargetConfiguration
  /** The companion's commit index when its leader first saw `wanted`. Reports of a lower index are outdated. */
  readonly barrier: number
  /** Undefined if the node is absent or has no replica. */
  report(peer: string): ReplicaReport | undefined
}

/**
 * Returns the next configuration, or undefined if there is nothing to do yet.
 *
 * New members join as learners. Voters are dropped only when every new voter and a majority of the wanted voters have
 * reported complete data, and no wanted voter reports missing data.
 */
export function nextCompanionMembers(view: CompanionView): TargetConfiguration | undefined {
  const { current, wanted, report } = view
  const isPresent = (peer: string): boolean => current.learners.includes(peer) || report(peer) !== undefined
  const learners = [...wanted.voters, ...wanted.learners].filter(
    (peer) => !current.voters.includes(peer) && isPresent(peer)
  )
  if (!isSameSet(learners, current.learners)) return { voters: current.voters, learners }
  if (isSameSet(current.voters, wanted.voters) || !mayChangeVoters(view)) return undefined
  return { voters: wanted.voters, learners: wanted.learners.filter(isPresent) }
}

function mayChangeVoters({ current, wanted, barrier, report }: CompanionView): boolean {
  const added = wanted.voters.filter((peer) => !current.voters.includes(peer))
  const isCurrent = (peer: string): boolean => (report(peer)?.applied ?? -1) >= barrier
  if (!added.every(isCurrent)) return false
  if (current.voters.every((peer) => wanted.voters.includes(peer))) return true
  if (wanted.voters.some((peer) => report(peer)?.complete === false)) return false
  return wanted.voters.filter(isCurrent).length > wanted.voters.length / 2
}
