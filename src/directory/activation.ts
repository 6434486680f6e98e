import { NEED_KEY } from '../../protocols/directory/constants.ts'
import type { Membership } from '../membership/types.ts'

/**
 * Reports when the DHT directory becomes necessary, and when it no longer is. While every membership view holds all
 * nodes, names resolve from the view and DHT announcements would only waste dials. A node whose view is crowded announces
 * that, and every node that sees such an entry announces its names.
 */
export function whenNeeded(membership: Membership, changed: (isNeeded: boolean) => void): void {
  const crowded = new Set<string>()
  const note = (peer: string, isCrowded: boolean): void => {
    const wasNeeded = crowded.size > 0
    if (isCrowded) crowded.add(peer)
    else crowded.delete(peer)
    if (crowded.size > 0 !== wasNeeded) changed(!wasNeeded)
  }
  membership.onCrowded(() => note(membership.self.peer, membership.crowded))
  membership.subscribe((event) => {
    if (event.kind === 'member-down') note(event.member.record.peer, false)
    if (event.kind === 'entry' && event.entry.key === NEED_KEY)
      note(event.member.record.peer, event.entry.value !== undefined)
  })
}
