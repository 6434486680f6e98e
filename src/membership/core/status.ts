/** SWIM status transitions: raising, confirming, refuting and expiring suspicions. */

import type { Claim } from '../../../protocols/overlay/messages.ts'
import { answered, hasDirectContact, STAGE } from './liveness.ts'
import { GRACE_TIMEOUTS, isCongested, isSlow, recordDelay } from './slowness.ts'
import { suspicionTimeout } from './suspicion.ts'
import type { Verdict } from './types.ts'
import { isLive, outranks } from './view/claim.ts'
import type { MemberEntry, Suspicion } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** Additional accusers needed to reach the shortest suspicion timeout (memberlist: multiplier 4, minus 2). */
const CONFIRMATIONS = 2
/** Failure timeouts after which a suspicion expires without first-hand evidence. */
const HEARSAY_TIMEOUTS = 2
/** Failure timeouts for which a suspicion must have lasted before a sparse overlay accepts a report of the death. */
const REFUTATION_TIMEOUTS = 0.1

/** Adopts a claim that outranks the member's current status. */
function adoptClaim(view: MembershipView, member: MemberEntry, claim: Claim, accuser: string): void {
  const wasLive = member.isLive
  const accusedByUs = member.suspicion?.accusers.has(view.own.peer) === true
  view.known.touch(member)
  member.refutation = claim.refutation
  if (!isLive(claim.state)) {
    if (claim.state === 'left') view.remove(member, 'left')
    else view.remove(member, 'dead', verdictOn(member, 'reported'))
    member.state = claim.state
    return
  }
  if (member.suspicion !== undefined) recordDelay(view, member.suspicion.raisedAt)
  member.suspicion = undefined
  member.state = claim.state
  if (claim.state === 'alive') answered(view, member, accusedByUs)
  if (!wasLive && !view.revive(member)) return
  if (claim.state === 'suspect') {
    member.suspicion = { since: view.steady, raisedAt: view.now, accusers: new Set([accuser]) }
    view.doubted.add(member)
    view.emit({ kind: 'member-suspect', member })
  }
}

/** Applies a received claim about a member. */
export function applyClaim(
  view: MembershipView,
  member: MemberEntry,
  claim: Claim,
  accuser: string | undefined,
  from: string
): void {
  // A claim without an accuser comes from an exchange of views. Its sender only repeats what it has heard.
  if (claim.state === 'suspect' && accuser !== undefined) confirm(view, member, claim, accuser, from)
  if (!outranks(claim, member)) return
  // A doubtful report of a death becomes a suspicion, which the member can refute. The member's own leave notice is
  // accepted as it is.
  const doubted =
    !isLive(claim.state) && from !== member.peer && (hasDirectContact(view, member) || isSudden(view, member, claim))
  const accepted: Claim = doubted ? { ...claim, state: 'suspect' } : claim
  if (!outranks(accepted, member)) return
  adoptClaim(view, member, accepted, accuser ?? from)
  // A node that hears a suspicion but misses its refutation reports a false death. Random forwarding misses a few.
  // A death needs no answer, so many deaths may share their messages.
  const urgent = !view.sparse || accepted.state !== 'dead'
  view.queueUpdate(member.peer, { from, accuser, urgent, toAllContacts: view.sparse })
}

/**
 * True for a death in a sparse overlay whose suspicion reached this node just now or not at all. It was probably
 * declared across a partition, where the member could not refute it. The next exchange reports a real death again.
 */
function isSudden(view: MembershipView, member: MemberEntry, claim: Claim): boolean {
  if (!view.sparse || claim.state !== 'dead' || !member.isLive) return false
  const { suspicion } = member
  if (suspicion === undefined || claim.refutation > member.refutation) return true
  return view.steady - suspicion.since < REFUTATION_TIMEOUTS * view.options.failureTimeout
}

function confirm(view: MembershipView, member: MemberEntry, claim: Claim, accuser: string, from: string): void {
  const { suspicion } = member
  if (suspicion === undefined || claim.refutation !== member.refutation) return
  if (suspicion.accusers.has(accuser) || suspicion.accusers.size > CONFIRMATIONS) return
  suspicion.accusers.add(accuser)
  view.queueUpdate(member.peer, { from, accuser, urgent: !view.sparse })
}

/** Suspects a member, or confirms an existing suspicion if that still shortens its timeout. */
export function accuse(view: MembershipView, member: MemberEntry): void {
  const { suspicion } = member
  const own = view.own.peer
  if (suspicion !== undefined) {
    if (suspicion.accusers.has(own) || suspicion.accusers.size > CONFIRMATIONS) return
    suspicion.accusers.add(own)
  } else {
    adoptClaim(view, member, { incarnation: member.incarnation, refutation: member.refutation, state: 'suspect' }, own)
  }
  view.queueUpdate(member.peer, { from: own, accuser: own, urgent: true, toAllContacts: true })
}

/**
 * Whether this node's own evidence justifies the short suspicion timeout. That takes a working connection that has
 * closed or fallen silent, because dials and handshakes also fail when either side is merely busy.
 */
export function isFirstHand(view: MembershipView, member: MemberEntry): boolean {
  const contact = view.contacts.get(member.peer)
  if (contact === undefined ? member.lost === undefined : !contact.received) return false
  if (!view.sparse) return true
  // In a sparse overlay a refutation may have many hops to go. The accusers get it first, and will report a death.
  const accusers = member.suspicion?.accusers
  if (!accusers?.has(view.own.peer)) return false
  const wasSlow = contact === undefined ? member.lost === 'slow' : isSlow(view, contact)
  return accusers.size > CONFIRMATIONS || !(wasSlow || isCongested(view))
}

function hasExpired(view: MembershipView, member: MemberEntry, { since, raisedAt, accusers }: Suspicion): boolean {
  const unit = view.options.failureTimeout
  const age = view.steady - since
  if (isFirstHand(view, member)) {
    const expected = Math.min(CONFIRMATIONS, view.live - 1)
    return age >= suspicionTimeout(accusers.size - 1, expected, STAGE.shortest * unit, STAGE.longest * unit)
  }
  return age >= HEARSAY_TIMEOUTS * unit && view.now >= Math.min(view.slowUntil, raisedAt + GRACE_TIMEOUTS * unit)
}

/** Declares a member dead when its suspicion expires. If its frames still arrive, the suspicion restarts instead. */
export function expireSuspicion(view: MembershipView, member: MemberEntry): void {
  const { suspicion } = member
  if (suspicion === undefined || !hasExpired(view, member, suspicion)) return
  if (hasDirectContact(view, member)) {
    suspicion.since = view.steady
    spreadOwnClaim(view, member)
  } else declareDead(view, member, suspicion.accusers.has(view.own.peer) ? causeOf(view, member) : 'unrefuted')
}

function causeOf(view: MembershipView, member: MemberEntry): Verdict['cause'] {
  if (view.contacts.get(member.peer)?.received) return 'silent'
  return member.lost === undefined ? 'unreachable' : 'disconnected'
}

export function declareDead(view: MembershipView, member: MemberEntry, cause: Verdict['cause']): void {
  view.remove(member, 'dead', verdictOn(member, cause))
  if (view.contacts.has(member.peer)) view.sink.push({ kind: 'hang-up', peer: member.peer })
  spreadOwnClaim(view, member)
}

function verdictOn(member: MemberEntry, cause: Verdict['cause']): Verdict {
  return { cause, accusers: [...(member.suspicion?.accusers ?? [])] }
}

function spreadOwnClaim(view: MembershipView, member: MemberEntry): void {
  const own = view.own.peer
  view.queueUpdate(member.peer, { from: own, accuser: own, urgent: true, toAllContacts: view.sparse })
}
