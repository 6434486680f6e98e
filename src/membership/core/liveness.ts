/** Measures how long a member has been silent, and decides whether this node must watch it. */

import { isInGrace } from './slowness.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/**
 * Stages of failure detection, as fractions of the failure timeout. Indirect probes start at `probe` and suspicion at
 * `suspect`. A suspicion lasts between `shortest` and `longest`. `suspect + longest` plus one tick is at most 1.
 */
export const STAGE = { probe: 0.35, suspect: 0.55, shortest: 0.3, longest: 0.4 } as const

/** Time between pings of an idle member, in ms. */
export function pingInterval(view: MembershipView): number {
  return view.options.failureTimeout / 5
}

/** Time in ms since the last evidence that the member is alive, or 0 if its silence does not count. */
export function silence(view: MembershipView, member: MemberEntry): number {
  const contact = view.contacts.get(member.peer)
  if (contact === undefined) return member.watched ? view.steady - member.evidenceAt : 0
  return isInGrace(view, contact) ? 0 : view.steady - Math.max(contact.silentSince, member.evidenceAt)
}

/** True if no contact has sent anything recently. */
export function allContactsSilent(view: MembershipView): boolean {
  const cutoff = view.steady - STAGE.probe * view.options.failureTimeout
  for (const contact of view.contacts.values()) if (contact.silentSince > cutoff) return false
  return true
}

/** True while the member's own frames arrive. They outweigh any report of its death. */
export function hasDirectContact(view: MembershipView, member: MemberEntry): boolean {
  const contact = view.contacts.get(member.peer)
  return contact !== undefined && view.steady - contact.silentSince < STAGE.probe * view.options.failureTimeout
}

/** True while the member sends us its changes directly: views were exchanged and its frames still arrive. */
export function syncsDirectly(view: MembershipView, member: MemberEntry): boolean {
  return view.contacts.get(member.peer)?.received === true && hasDirectContact(view, member)
}

/**
 * Starts counting the silence of an unconnected member, beginning at the indirect-probe stage.
 *
 * A node that loses a connection watches the member until another node is known to be connected to it. Only the
 * response to a probe sent after the loss proves that, so the last node to lose a member always keeps watching. Other
 * evidence resets the silence but does not end the watch, because it may predate the member's death.
 */
export function watch(view: MembershipView, member: MemberEntry): void {
  if (member.watched || !member.isLive) return
  member.watched = true
  view.doubted.add(member)
  member.settled = true
  member.probe = undefined
  member.probedAt = Number.NEGATIVE_INFINITY
  member.evidenceAt = view.steady - STAGE.probe * view.options.failureTimeout
}

/** Ends the watch because the member has connected. */
export function met(view: MembershipView, member: MemberEntry): void {
  member.evidenceAt = view.steady
  member.watched = false
}

/** Records a successful indirect probe. `probe` is the request's sequence number. */
export function indirectProbeSucceeded(view: MembershipView, member: MemberEntry, probe: number): void {
  member.evidenceAt = view.steady
  if (member.probe === probe) unwatch(view, member)
}

/**
 * Records that the member refuted a suspicion. In a partial mesh, refuting ours ends the watch: our helpers are rarely
 * connected to the member, so we would otherwise suspect it repeatedly.
 */
export function answered(view: MembershipView, member: MemberEntry, accusedByUs: boolean): void {
  member.evidenceAt = view.steady
  if (accusedByUs && view.loose) unwatch(view, member)
}

/** In a partial mesh, the member is now left to its own neighbours. */
function unwatch(view: MembershipView, member: MemberEntry): void {
  member.watched = false
  if (view.loose) member.lost = undefined
}
