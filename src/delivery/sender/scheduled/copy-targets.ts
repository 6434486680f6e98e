/** Addresses the copies of a `to: 'all'` send. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Template } from '../../../messaging/options/templates.ts'

export interface CopyTarget {
  readonly peer: string
  readonly instance?: string | undefined
}

/** The instances that match a target. Throws `ERR_NO_RESPONDERS` if there are none. */
export function matchingMembers(
  members: readonly CopyTarget[],
  target: Pick<Template, 'name' | 'peer' | 'instance'>
): CopyTarget[] {
  const { name, peer, instance } = target
  const matching = members.filter(
    (one) => (peer ?? one.peer) === one.peer && (instance ?? one.instance) === one.instance
  )
  if (matching.length > 0) return matching
  const message = `No known instance of agent "${name}" matches the target. Check its "peer" and "instance".`
  throw new MeshError('ERR_NO_RESPONDERS', message, { details: { agent: name } })
}

/**
 * An instance id does not survive a restart, so a durable copy names only the node if that has a single instance. A
 * copy in total order keeps the id, because its position belongs to one instance.
 */
export function copyTargets(members: readonly CopyTarget[], template: Template): readonly CopyTarget[] {
  if (!template.durable || template.group !== undefined || template.instance !== undefined) return members
  const byPeer = Map.groupBy(members, ({ peer }) => peer)
  return members.map((member) => (byPeer.get(member.peer)!.length === 1 ? { peer: member.peer } : member))
}
