import { NEED_KEY } from '../../protocols/directory/constants.ts'
import type { Membership } from '../membership/types.ts'

/**
 * Tells, once, that the table is needed. While every view holds everybody, names are found by what the views say, and to announce
 * them in the table as well is wasted: eight dials and thirty streams for each agent. Whoever's view was full once says so, and all
 * who hear of it announce their names from then on.
 */
export function whenNeeded(membership: Membership, needed: () => void): void {
  let heard = false
  let said = false
  membership.subscribe((event) => {
    if (event.kind === 'member-up' && membership.crowded && !said) {
      said = true
      membership.set(NEED_KEY, {})
    }
    if (heard || !(said || (event.kind === 'entry' && event.entry.key === NEED_KEY))) return
    heard = true
    needed()
  })
}
