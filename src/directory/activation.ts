import { NEED_KEY } from '../../protocols/directory/constants.ts'
import type { Membership } from '../membership/types.ts'

/**
 * Calls `needed` once, when the DHT directory becomes necessary. While every membership view holds all nodes, names
 * resolve from the view and DHT announcements would only waste dials. A node whose view fills up announces that, and
 * every node that sees the entry starts announcing its names.
 */
export function whenNeeded(membership: Membership, needed: () => void): void {
  let heard = false
  let advertised = false
  membership.subscribe((event) => {
    if (event.kind === 'member-up' && membership.crowded && !advertised) {
      advertised = true
      membership.set(NEED_KEY, {})
    }
    if (heard || !(advertised || (event.kind === 'entry' && event.entry.key === NEED_KEY))) return
    heard = true
    needed()
  })
}
