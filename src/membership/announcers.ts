/** Chooses the members that pass on what they know about absent nodes. */

import type { Membership } from './types.ts'

const ANNOUNCERS = 8

/** Only the members with the lowest peer IDs announce a record, so that a large view does not repeat it. */
export function isAnnouncer(membership: Pick<Membership, 'self' | 'members'>): boolean {
  const lower = Iterator.from(membership.members()).filter(({ record }) => record.peer < membership.self.peer)
  return lower.drop(ANNOUNCERS - 1).next().done === true
}
