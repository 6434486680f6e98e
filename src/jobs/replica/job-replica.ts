/** This node's member of the jobs group. */

import type { Call } from '../../../protocols/replicated-jobs/messages.ts'
import { PagedReplica, type PagedReplicaComponents } from '../../consensus/paged/paged-replica.ts'
import { Leadership } from '../leader/leadership.ts'
import { JobProposer } from '../leader/proposer.ts'
import type { LeaderComponents } from '../leader/term.ts'
import { JobState } from './job-state.ts'

export class JobReplica extends PagedReplica<Call, JobState, JobProposer, Leadership> {
  constructor(components: LeaderComponents, member: PagedReplicaComponents) {
    super(
      {
        createState: (parts) => new JobState(parts),
        createProposer: (parts, state) => new JobProposer(components.commandLimits, state, parts),
        lead: (term) => new Leadership({ ...components, ...term })
      },
      member
    )
  }
}
