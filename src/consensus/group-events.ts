/** Emits the node events for a replica's changes of leader and members. */

import { isJoint, isSameSet } from './core/raft/configuration.ts'
import type { GroupEvent } from './events.ts'
import type { Replica } from './replica/replica.ts'

export function reportChanges(group: string, replica: Replica, emit: (event: GroupEvent) => void): void {
  let reportedTerm = 0
  let reported = replica.status().configuration
  replica.onChange(() => {
    const { leader, term, configuration } = replica.status()
    if (leader !== undefined && term !== reportedTerm) {
      reportedTerm = term
      const { handover } = replica
      const reason = handover?.term === term && handover.to === leader ? handover.reason : undefined
      const isPlaced = reason === 'distance' || reason === 'congestion'
      emit({ kind: 'consensus-leader', group, term, leader, ...(isPlaced && { reason }) })
    }
    const { voters, learners } = configuration
    // A joint configuration still needs the former voters, and may be rolled back.
    if (replica.recovery === 'fenced' || isJoint(configuration)) return
    if (isSameSet(voters, reported.voters) && isSameSet(learners, reported.learners)) return
    reported = configuration
    emit({ kind: 'consensus-members', group, voters, learners })
  })
}
