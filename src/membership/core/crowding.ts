/** Decides whether the view may lack a part of the mesh, because it or the views that supply it are too small. */

import { NEED_KEY } from '../../../protocols/directory/constants.ts'
import type { Contact } from './view/contact.ts'
import type { MembershipView } from './view/view.ts'

/**
 * Call it after every delta and at every tick. A node that is connected to all its members hears of any
 * further node from that node's own contacts, so the size of their views does not matter to it.
 */
export function reviewCrowding(view: MembershipView): void {
  const { room, live, contacts, steady } = view
  if (room === 0) view.fullAt = Math.max(view.fullAt, steady)
  const sources = [...contacts.values()].filter(({ received }) => received)
  const isSecondHand = live > sources.length && sources.length > 0 && sources.every(({ isFull }) => isFull)
  if (view.fullAt >= steady || isSecondHand) setCrowded(view, true)
  else if (live === sources.length && hasHadRoom(view)) setCrowded(view, false)
}

/** The contact's view has the same hash. If it is crowded too, both may still be receiving the members that they lacked. */
export function onAgreement(view: MembershipView, { peer, isFull }: Contact): void {
  if (!view.partial || isFull || view.room === 0 || view.fullAt === Number.POSITIVE_INFINITY) return
  if (hasHadRoom(view) || view.known.get(peer)?.entries.has(NEED_KEY) === false) setCrowded(view, false)
}

function hasHadRoom({ steady, fullAt, options }: MembershipView): boolean {
  return steady - fullAt >= options.retention
}

function setCrowded(view: MembershipView, isCrowded: boolean): void {
  if (view.partial === isCrowded) return
  view.partial = isCrowded
  view.sink.push({ kind: 'crowded' })
}
