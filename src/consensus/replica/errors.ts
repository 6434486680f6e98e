/** Converts Raft refusals and replica failures to `MeshError`. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Refusal } from '../core/raft/raft.ts'

const TEXTS: Record<Refusal, string> = {
  'not-leader': 'this replica is not the leader',
  transferring: 'a leadership transfer is in progress',
  changing: 'another membership change is in progress',
  invalid: 'invalid members for the group'
}

/** `leader` is included as a redirect hint. */
export function refusalOf(reason: Refusal, group: string, leader: string | undefined): MeshError {
  // A leader that is transferring must not redirect to itself.
  const details = { group, leader: reason === 'transferring' ? undefined : leader }
  const text = `${TEXTS[reason]}: ${group}`
  if (reason === 'changing') return new MeshError('ERR_CONFLICT', text, { details })
  if (reason === 'invalid') return new MeshError('ERR_CONFIG', text, { details: { ...details, key: 'voters' } })
  return new MeshError('ERR_NOT_LEADER', text, { details })
}

/** `first` are the voters that the group was first opened with, and `given` those of the refused call. */
export function votersMismatch(
  group: string,
  lists: Record<'voters' | 'first' | 'given', readonly string[]>
): MeshError {
  const text = `Group "${group}" has different voters. Pass its initial or current voters, and use changeVoters() to change them.`
  return new MeshError('ERR_VOTERS_MISMATCH', text, { details: { group, ...lists } })
}

/** Wraps unexpected errors as `ERR_CORRUPT`. */
export function failureOf(cause: unknown, group: string): MeshError {
  if (cause instanceof MeshError) return cause
  return new MeshError('ERR_CORRUPT', `the replica of ${group} failed: ${String(cause)}`, { cause })
}
