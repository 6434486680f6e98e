/** Measures the distance to peers with the failure detector's pings, and decides how often to sample it. */

import { distanceBetween } from '../../base/core/locality.ts'
import type { Bound, Disturbance } from '../../base/core/round-trip.ts'
import { pingInterval } from './liveness.ts'
import type { Contact } from './view/contact.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** After this many ping intervals the round-trip time is measured again, even if the peer is not idle. */
const RTT_MAX_AGE_INTERVALS = 10
/** The same for a connection that is not in use, in a sparse overlay and in a full mesh. */
const IDLE_RTT_MAX_AGE_INTERVALS = 120
const IDLE_INTERVALS_PER_CONTACT = 2.5
/** The first samples are taken at every interval, because start-up load distorts them. */
const EARLY_SAMPLES = 4
/** In a sparse overlay they are further apart, because most connections carry no requests. */
const SPARSE_EARLY_INTERVALS = 5
/** For how long a peer is followed after its distance was asked for. */
const FOLLOW_MS = 60_000
/** The least age of a sample before the next: for a followed peer, and while a longer path awaits confirmation. */
const FOLLOWED_AGE_MS = 1_500
const DOUBTED_AGE_MS = 400
/** Bounds the pings to followed peers to about 50 a second. */
const AGE_PER_CONTACT_MS = 20
/** For how long the round trip to a disconnected peer is believed. */
const MEMORY_MS = 600_000
/** The self-reported load from which a node's CPU may delay every sample. */
const BUSY_LOAD = 0.5

export function distanceTo(view: MembershipView, peer: string, bound?: Bound): number | undefined {
  const other = view.known.get(peer)?.record ?? { peer, region: undefined, zone: undefined }
  const roundTrip = bound ? view.contacts.get(peer)?.roundTrip.bound(bound) : settledRoundTrip(view, peer)
  return distanceBetween(view.own.record, other, roundTrip)
}

/** Until a new connection has a settled estimate, that of the previous one holds. */
export function settledRoundTrip(view: MembershipView, peer: string): number | undefined {
  const current = view.contacts.get(peer)?.roundTrip
  if (current?.isSettled) return current.ms
  const last = view.roundTrips.get(peer)
  return last !== undefined && view.now - last.at < MEMORY_MS ? last.ms : undefined
}

export function follow(view: MembershipView, peer: string): void {
  const contact = view.contacts.get(peer)
  if (contact !== undefined) contact.followedUntil = view.steady + FOLLOW_MS
}

/** Records the answer to a ping that was sent at `sentAt`, in monotonic ms. */
export function recordSample(view: MembershipView, contact: Contact, sentAt: number): void {
  const { peer, roundTrip } = contact
  contact.rttAt = view.steady
  roundTrip.add(view.now - sentAt, view.now, disturbanceOf(view, peer, sentAt))
  if (roundTrip.isSettled) view.roundTrips.touch(peer, { ms: roundTrip.ms!, at: view.now })
  view.sink.push({ kind: 'measured', peer })
}

function disturbanceOf({ traffic, own, known }: MembershipView, peer: string, sentAt: number): Disturbance {
  if (traffic.isCrowded || traffic.movedAt(peer) >= sentAt) return 'backlog'
  return isBusy(own) || isBusy(known.get(peer)) ? 'cpu' : 'none'
}

function isBusy(member: MemberEntry | undefined): boolean {
  const load = member?.entries.get('load')?.value
  return typeof load === 'number' && load >= BUSY_LOAD
}

export function isSampleDue(view: MembershipView, contact: Contact): boolean {
  const { roundTrip, rttAt, followedUntil } = contact
  const age = view.steady - rttAt
  const maxAge = maxAgeInIntervals(view, contact)
  if (age >= maxAge * pingInterval(view)) return true
  const isFollowed = view.steady < followedUntil
  if ((view.sparse && !isFollowed) || age < AGE_PER_CONTACT_MS * view.contacts.size) return false
  if (!roundTrip.isSettled) return true
  // Jitter raises doubts all the time, which many idle connections cannot afford to settle.
  if (!isFollowed && maxAge > RTT_MAX_AGE_INTERVALS) return false
  return roundTrip.isInDoubt ? age >= DOUBTED_AGE_MS : isFollowed && age >= FOLLOWED_AGE_MS
}

function maxAgeInIntervals({ sparse, contacts }: MembershipView, { roundTrip, isInUse }: Contact): number {
  if (roundTrip.samples < EARLY_SAMPLES) return sparse ? SPARSE_EARLY_INTERVALS : 1
  if (isInUse) return RTT_MAX_AGE_INTERVALS
  return sparse
    ? IDLE_RTT_MAX_AGE_INTERVALS
    : Math.max(RTT_MAX_AGE_INTERVALS, IDLE_INTERVALS_PER_CONTACT * contacts.size)
}
