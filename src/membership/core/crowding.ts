/** Decides whether the view may lack a part of the mesh, because it or the views that supply it are too small. */

import { NEED_KEY } from '../../../protocols/directory/constants.ts'
import { announce } from './announce.ts'
import { askFor } from './dissemination.ts'
import type { Contact } from './view/contact.ts'
import type { MembershipView } from './view/view.ts'

/**
 * Call it after every delta and at every tick. A node that is connected to all its members hears of any
 * further node from that node's own contacts, so the size of their views does not matter to it.
 */
export function reviewCrowding(view: MembershipView, isJoined: boolean): void {
  const { room, live, contacts, steady } = view
  const sources = [...contacts.values()].filter(({ received, isJoining }) => received && !isJoining)
  // Once the node has joined, crowded peers that have room must not keep each other crowded.
  const isLimited = ({ peer, isFull }: Contact): boolean => isFull || (!isJoined && isCrowded(view, peer) === true)
  const isSecondHand = live > contacts.size && sources.length > 0 && sources.every(isLimited)
  if (room === 0 || isSecondHand) view.fullAt = Math.max(view.fullAt, steady)
  if (view.fullAt >= steady) setCrowded(view, true)
  else if (live === sources.length && hasHadRoom(view)) setCrowded(view, false)
  if (view.isFull === (room === 0)) return
  view.isFull = room === 0
  // Views that agree exchange no digest, so the contacts would go on taking this one for full.
  if (room > 0) for (const contact of sources) askFor(view, contact, false)
}

/** The contact's view has the same hash. If it is crowded too, both may still be receiving the members that they lacked. */
export function onAgreement(view: MembershipView, { peer, isFull }: Contact): void {
  if (!view.partial || isFull || view.room === 0 || view.fullAt === Number.POSITIVE_INFINITY) return
  if (hasHadRoom(view) || isCrowded(view, peer) === false) setCrowded(view, false)
}

function isCrowded(view: MembershipView, peer: string): boolean | undefined {
  return view.known.get(peer)?.entries.has(NEED_KEY)
}

function hasHadRoom({ steady, fullAt, options }: MembershipView): boolean {
  return steady - fullAt >= options.retention
}

function setCrowded(view: MembershipView, partial: boolean): void {
  if (view.partial === partial) return
  view.partial = partial
  announce(view, NEED_KEY, partial ? {} : undefined)
  view.sink.push({ kind: 'crowded' })
}
