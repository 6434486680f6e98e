/** Checks group names and member lists against the limits of the wire and storage formats. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_GROUP_BYTES, MAX_MEMBERS, MAX_PEER_BYTES } from '../../../protocols/raft/constants.ts'
import type { TargetConfiguration } from '../core/raft/configuration.ts'

/** Throws `ERR_CONFIG`. */
export function checkGroup(group: string): void {
  if (group === '' || !group.isWellFormed() || Buffer.byteLength(group) > MAX_GROUP_BYTES)
    throw configError('group', `A group name must be a string of 1 to ${MAX_GROUP_BYTES} bytes.`)
}

/** Throws `ERR_CONFIG`. */
export function checkMembers({ voters, learners }: TargetConfiguration): void {
  const allMembers = [...voters, ...learners]
  if (voters.length === 0 || voters.length > MAX_MEMBERS || learners.length > MAX_MEMBERS)
    throw configError('voters', `A group needs 1 to ${MAX_MEMBERS} voters and at most as many learners.`)
  if (new Set(allMembers).size !== allMembers.length)
    throw configError('voters', 'A peer may appear only once among the voters and learners.')
  if (allMembers.some((id) => id === '' || !id.isWellFormed() || Buffer.byteLength(id) > MAX_PEER_BYTES))
    throw configError('voters', 'Group members must be peer IDs.')
}

function configError(key: string, text: string): MeshError {
  return new MeshError('ERR_CONFIG', text, { details: { key } })
}
