/** The protocol by which a node asks a voter how far it has caught up in one group. */

import * as f from '../envelope/control/fields.ts'
import { type CallProtocol, TEXT } from '../paged-groups/messages.ts'
import { HANDOVER, type HandoverNotice, VOTER_REPORT, type VoterReport } from './messages.ts'

/** `group` is the name in Raft frames. */
export interface ReportCall {
  readonly op: 'report'
  readonly group: string
  readonly handover?: HandoverNotice | undefined
}

export const VOTER_CALLS: CallProtocol<ReportCall> = {
  id: '/phoenix/voters/1.0.0',
  subject: 'voter reports',
  fields: { report: { group: TEXT, handover: f.lenient(HANDOVER) } },
  outside: ['report']
}

/** Throws `ERR_MALFORMED`. */
export function parseVoterReport(value: unknown): VoterReport {
  return f.parse(VOTER_REPORT, value, 'voter report')
}
