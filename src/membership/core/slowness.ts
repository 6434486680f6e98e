/**
 * Tells slow peers from failed ones. A peer under load is late before it falls silent, whereas a failure comes without
 * warning. All times here are monotonic and not steady, so these waits overlap with a local slowdown and do not
 * multiply it.
 */

import type { Contact } from './view/contact.ts'
import type { MembershipView } from './view/view.ts'

/** Failure timeouts for which a slow peer may stay silent. By default this equals the dial timeout. */
export const GRACE_TIMEOUTS = 4
/** Failure timeouts after which a view exchange, a heartbeat or a refutation is late. */
const LATE_TIMEOUTS = 0.2
/** Failure timeouts for which lateness is remembered. */
const MEMORY_TIMEOUTS = 6
/** From this share of slow contacts on, the cause is probably common to them, such as this node's own load. */
const CONGESTED_SHARE = 0.25

/** Records how long a message has been awaited. `contact` is its sender, unless it was relayed. */
export function recordDelay(view: MembershipView, awaitedSince: number, contact?: Contact): void {
  const unit = view.options.failureTimeout
  if (view.now - awaitedSince < LATE_TIMEOUTS * unit) return
  view.slowUntil = view.now + MEMORY_TIMEOUTS * unit
  if (contact !== undefined) contact.slowUntil = view.slowUntil
}

/** Whether the contact had recently been late when it was last heard. A full mesh keeps its fixed timeout. */
export function isSlow(view: MembershipView, contact: Contact): boolean {
  return view.sparse && contact.lastFrameAt < contact.slowUntil
}

export function isCongested(view: MembershipView): boolean {
  let slow = 0
  for (const contact of view.contacts.values()) if (isSlow(view, contact)) slow++
  return slow > 0 && slow >= CONGESTED_SHARE * view.contacts.size
}

/**
 * True while the contact's silence does not count. Until it has answered our digest, the streams that carry pings may
 * still be opening, which takes several round trips.
 */
export function isInGrace(view: MembershipView, contact: Contact): boolean {
  if (view.now - contact.lastFrameAt >= GRACE_TIMEOUTS * view.options.failureTimeout) return false
  return !contact.received || (isSlow(view, contact) && view.known.get(contact.peer)?.isLive !== false)
}
