/** Addresses the copies of a `to: 'all'` send. */

import type { Template } from '../../messaging/templates.ts'

interface CopyTarget {
  readonly peer: string
  readonly instance?: string | undefined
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
