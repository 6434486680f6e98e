/** What the parts of the jobs group's leader share. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import type { Call, ConfiguredLimits } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock } from '../../base/ports.ts'
import type { CallChannel } from '../../consensus/paged/call-channel.ts'
import type { PagedTerm } from '../../consensus/paged/paged-replica.ts'
import type { JobsWaitingEvent } from '../../delivery/events.ts'
import type { SendingComponents } from '../../delivery/sender/sends/send-policy.ts'
import type { JobAccess } from '../access.ts'
import type { JobEvent } from '../events.ts'
import type { JobState } from '../replica/job-state.ts'
import type { JobProposer } from './proposer.ts'

/** The parts of the node that a leader uses. */
export interface LeaderComponents {
  readonly clock: Clock
  readonly sending: SendingComponents
  readonly channel: CallChannel<Call>
  readonly access: JobAccess
  readonly decoding: DecodeLimit
  readonly commandLimits: ConfiguredLimits
  emit(event: JobEvent | JobsWaitingEvent): void
}

/** The parts that belong to one leadership. */
export type Term = LeaderComponents & PagedTerm<JobState, JobProposer>
