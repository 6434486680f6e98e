/** The protocol by which a node asks a voter how far it has caught up in one group. */

import { isText, malformed } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { isIndex, isPeerList } from './announcement.ts'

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

const STATES = [
  'unopened',
  'stopping',
  'failed',
  'empty',
  'restored',
  'copying',
  'learner',
  'leaderless',
  'following'
] as const

export interface VoterReport {
  /** The asking node sets one of the last three for a voter that sends no report. */
  readonly state: (typeof STATES)[number] | 'absent' | 'silent' | 'outdated'
  /** The highest index that the voter knows to be committed, whether or not it has the entry. */
  readonly commit: number
  readonly applied: number
  readonly voters: readonly string[]
  /** The previous voters, during a joint change. */
  readonly outgoing: readonly string[]
}

/** Throws `ERR_MALFORMED`. */
export function parseVoterReport(value: unknown): VoterReport {
  const { state, commit, applied, voters, outgoing } = Object(value)
  if (STATES.includes(state) && [commit, applied].every(isIndex) && [voters, outgoing].every(isPeerList))
    return { state, commit, applied, voters, outgoing }
  throw malformed('a voter report')
}
