/** Keeps a view that is still crossing a slow link from being requested or sent again. */

import type { Contact } from './view/contact.ts'
import type { MembershipView } from './view/view.ts'

/** Exchange intervals for which one contact's transfer may postpone the repairs with others. */
const MAX_POSTPONED_INTERVALS = 60

/** Whether membership frames are on their way in either direction. A difference between the views then proves no loss. */
export function isTransferring({ traffic }: MembershipView, { peer }: Contact): boolean {
  return traffic.isSending(peer) || traffic.isReceiving(peer)
}

/** Whether asking this contact would probably fetch a second copy of what is already arriving from any contact. */
export function wouldDuplicate(view: MembershipView, contact: Contact): boolean {
  if (view.traffic.isReceiving(contact.peer)) return true
  if (contact.received && view.traffic.isSending(contact.peer)) return true
  const contacts = [...view.contacts.values()]
  // A node that has a view lacks little of a new contact's, and that contact may be waiting to join.
  if (!contact.received && contacts.some(({ received }) => received)) return false
  const since = view.now - MAX_POSTPONED_INTERVALS * view.options.exchangeInterval
  return contacts.some(({ peer, backlogSince }) => (backlogSince ?? view.now) > since && view.traffic.isReceiving(peer))
}

/** Call at every tick. */
export function trackTransfers({ traffic, now }: MembershipView, contact: Contact): void {
  contact.backlogSince = traffic.isReceiving(contact.peer) ? (contact.backlogSince ?? now) : undefined
  if (!traffic.isSending(contact.peer)) contact.inFlight = undefined
}
