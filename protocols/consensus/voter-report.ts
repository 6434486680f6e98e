/** The protocol by which a node asks a voter how far it has caught up in one group. */

import { isText, malformed } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { isIndex, isPeerList } from './announcement.ts'
import { VOTER_STATES, type VoterReport } from './messages.ts'

/** `group` is the name in Raft frames. */
export interface ReportCall {
  readonly op: 'report'
  readonly group: string
}

export const VOTER_CALLS: CallProtocol<ReportCall> = {
  id: '/phoenix/voters/1.0.0',
  subject: 'voter reports',
  fields: { report: { group: isText } },
  outside: ['report']
}

/** Throws `ERR_MALFORMED`. */
export function parseVoterReport(value: unknown): VoterReport {
  const { state, commit, applied, voters, outgoing } = Object(value)
  if (VOTER_STATES.includes(state) && [commit, applied].every(isIndex) && [voters, outgoing].every(isPeerList))
    return { state, commit, applied, voters, outgoing }
  throw malformed('a voter report')
}
