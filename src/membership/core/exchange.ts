/** Scuttlebutt reconciliation: builds view digests and hashes, and computes the deltas that a peer lacks. */

import { MAX_DIGEST_ITEMS } from '../../../protocols/overlay/constants.ts'
import type { Delta, Digest, DigestItem } from '../../../protocols/overlay/messages.ts'
import { fingerprint, withMember } from '../../base/core/fingerprint.ts'
import { type Part, toDeltas } from './chunks.ts'
import { isLive, outranks, rankOf } from './view/claim.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** A digest of the whole view. Live members come first, so only dead ones are cut off at the frame limit. */
export function digestOf(view: MembershipView, reply: boolean): Digest {
  const members = [...view.known.values()].sort((a, b) => Number(b.isLive) - Number(a.isLive))
  const items = [view.own, ...members].slice(0, MAX_DIGEST_ITEMS).map(toItem)
  return { kind: 'digest', reply, complete: true, closed: view.closed, items }
}

/** A digest that asks about one member, after a gap in its versions. */
export function digestAbout(view: MembershipView, member: MemberEntry): Digest {
  return { kind: 'digest', reply: false, complete: false, closed: view.closed, items: [toItem(member)] }
}

function toItem(member: MemberEntry): DigestItem {
  const { peer, incarnation, refutation, state, version, listedExpiry } = member
  return { peer, incarnation, refutation, state, expires: listedExpiry, version }
}

/**
 * Returns what the digest's sender lacks, except for the members in `inFlight`, and adds those that it returns whole.
 * There is always at least one delta, because the sender awaits an answer.
 */
export function answer(view: MembershipView, digest: Digest, inFlight: Set<string> = new Set()): Delta[] {
  const theirs = new Map(digest.items.map((item) => [item.peer, item]))
  const parts = [...lacking(view, digest, theirs)].filter(({ member }) => !inFlight.has(member.peer))
  for (const { member, after } of parts) if (after !== undefined) inFlight.add(member.peer)
  return toDeltas(parts, true)
}

/** Whether the answer gives the digest's sender every live member. One that it holds dead has to refute that first. */
export function isAnsweredInFull(view: MembershipView, digest: Digest, from: string): boolean {
  if (!digest.complete || view.leaving || view.unconfirmed.values().some(({ peer }) => peer !== from)) return false
  return digest.items.every((item) => {
    if (isLive(item.state)) return true
    const member = item.peer === view.own.peer ? view.own : view.known.get(item.peer)
    return member?.isLive !== true || !outranks(item, member)
  })
}

function* lacking(view: MembershipView, digest: Digest, theirs: ReadonlyMap<string, DigestItem>): Generator<Part> {
  const own = compare(view.own, theirs.get(view.own.peer), digest, true)
  if (own !== undefined) yield own
  // Pinned members can enlarge the view, but the peer's rate limit allows for one view of the ordinary size.
  let introductions = view.options.maxMembers
  for (const member of view.known.values()) {
    if (!member.isConfirmed) continue
    const item = theirs.get(member.peer)
    const part = compare(member, item, digest, false)
    if (part !== undefined && (item !== undefined || introductions-- > 0)) yield part
  }
}

function compare(member: MemberEntry, item: DigestItem | undefined, digest: Digest, own: boolean): Part | undefined {
  const whole: Part = { member, record: true, after: member.isLive ? 0 : undefined, accuser: undefined }
  if (item === undefined) {
    // Do not send a dead member to a peer that does not list it, or it could never be forgotten.
    if (!digest.complete || !member.isLive) return undefined
    // A peer with a full view gets only our record. If it evicts a member in our favour, it asks for the rest.
    if (digest.closed) return own ? { ...whole, after: undefined } : undefined
    return whole
  }
  if (item.incarnation > member.incarnation) return undefined
  if (item.incarnation < member.incarnation) return whole
  const theirsIsGone = !isLive(item.state) && !outranks(member, item)
  const part: Part = {
    member,
    record: member.record.expires > item.expires,
    after: member.isLive && !theirsIsGone && item.version < member.version ? item.version : undefined,
    accuser: undefined
  }
  return part.record || part.after !== undefined || outranks(member, item) ? part : undefined
}

/**
 * Hashes the status and version of all live members. Dead members are excluded because nodes forget them at different
 * times, which does not justify a digest exchange.
 */
export function hashOf(view: MembershipView): number {
  if (view.hash !== undefined) return view.hash
  let sum = hashMember(view.own)
  for (const member of view.known.values()) if (member.isLive) sum = withMember(sum, hashMember(member))
  view.hash = sum
  return sum
}

function hashMember(member: MemberEntry): number {
  const { peer, incarnation, listedExpiry, refutation, state, version, hashed } = member
  if (hashed?.version === version && hashed.refutation === refutation && hashed.state === state) {
    if (hashed.incarnation === incarnation && hashed.listedExpiry === listedExpiry) return hashed.hash
  }
  const hash = fingerprint(`${peer} ${incarnation} ${listedExpiry} ${refutation} ${rankOf(state)} ${version}`)
  member.hashed = { incarnation, listedExpiry, refutation, state, version, hash }
  return hash
}
