/** Decides whether the view may lack a part of the mesh, because it or the views that supply it are too small. */

import { NEED_KEY } from '../../../protocols/directory/constants.ts'
import { propertyOf } from '../../../protocols/errors.ts'
import { OVERLAY_KEY } from '../../../protocols/hyparview/constants.ts'
import { announce } from './announce.ts'
import { askFor } from './dissemination.ts'
import type { Member } from './types.ts'
import type { Contact } from './view/contact.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** A crowded view is `easing` unless it, or the views of all its contacts, have been full within the retention period. */
type Crowding = 'none' | 'crowded' | 'easing'

/** Nodes have about five neighbours, so fewer small views than this cannot cut the others off from each other. */
const MIN_SMALL_VIEWS = 4

/**
 * Call it after every delta and at every tick. A node that is connected to all its members hears of any
 * further node from that node's own contacts, so the size of their views does not matter to it.
 */
export function reviewCrowding(view: MembershipView, isJoined: boolean): void {
  const { room, live, contacts, steady, known, options } = view
  const sources = [...contacts.values()].filter(({ received, isJoining }) => received && !isJoining)
  // Once the node has joined, crowded peers that have room must not keep each other crowded.
  const isLimited = ({ peer, isFull }: Contact): boolean =>
    isFull || (!isJoined && crowdingOf(known.get(peer)) !== 'none')
  const isSecondHand = live > contacts.size && sources.length > 0 && sources.every(isLimited)
  if (isOverLimit(view) || isSecondHand) {
    view.fullAt = steady
    setCrowding(view, 'crowded')
  } else if (view.partial ? steady - view.fullAt >= options.retention : hasManySmallViews(view))
    setCrowding(view, live === sources.length ? 'none' : 'easing')
  if (view.isFull === (room === 0)) return
  view.isFull = room === 0
  // Views that agree exchange no digest, so the contacts would go on taking this one for full.
  if (room > 0) for (const contact of sources) askFor(view, contact, false)
}

/** Whether the member's view is not crowded. A minimal client announces no overlay, and has no view at all. */
export function hasWholeView(member: Pick<Member, 'entries'> | undefined): boolean {
  return member?.entries.has(OVERLAY_KEY) === true && !member.entries.has(NEED_KEY)
}

/** The contact's view has the same hash. If it is crowded too, both may lack the same members. */
export function onAgreement(view: MembershipView, { peer, isFull }: Contact): void {
  if (!view.partial || isFull || isOverLimit(view) || hasManySmallViews(view)) return
  const member = view.known.get(peer)
  const isWhole = member !== undefined && crowdingOf(member) === 'none'
  if (isWhole || (crowdingOf(view.own) === 'easing' && hasShrunk(view))) setCrowding(view, 'none')
}

/**
 * After a mesh has shrunk, every view is crowded, so one has to end that by itself. Nodes that reach the mesh only through
 * full views have room and agree too, but they see members that are not easing.
 */
function hasShrunk({ known, live }: MembershipView): boolean {
  const members = [...known.values()]
  if (members.some(hasWholeView)) return false
  return 2 * members.filter((member) => crowdingOf(member) === 'easing').length > live
}

/**
 * A small view passes on only its own members. If a quarter of a sparse overlay has such views, changes can miss a whole
 * one, unless it has a contact that is connected to every member.
 */
function hasManySmallViews({ sparse, live, crowdedMembers, contacts, known }: MembershipView): boolean {
  const least = Math.max(MIN_SMALL_VIEWS, live / 4)
  if (!sparse || crowdedMembers.size < least || contacts.keys().some((peer) => isInFullMesh(known.get(peer))))
    return false
  return [...crowdedMembers].filter((member) => crowdingOf(member) === 'crowded').length >= least
}

function isInFullMesh(member: MemberEntry | undefined): boolean {
  return crowdingOf(member) === 'none' && propertyOf(member?.entries.get(OVERLAY_KEY)?.value, 'type') === 'full-mesh'
}

function isOverLimit({ room, truncated }: MembershipView): boolean {
  return room === 0 || truncated.size > 0
}

function crowdingOf(member: MemberEntry | undefined): Crowding {
  const value = member?.entries.get(NEED_KEY)?.value
  if (value === undefined) return 'none'
  return propertyOf(value, 'easing') === true ? 'easing' : 'crowded'
}

function setCrowding(view: MembershipView, crowding: Crowding): void {
  if (crowdingOf(view.own) === crowding) return
  announce(view, NEED_KEY, { none: undefined, crowded: {}, easing: { easing: true } }[crowding])
  if (view.partial === (crowding !== 'none')) return
  view.partial = !view.partial
  view.sink.push({ kind: 'crowded' })
}
