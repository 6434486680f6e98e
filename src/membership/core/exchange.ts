/** Scuttlebutt reconciliation: builds the digests of a view, and computes the deltas that a peer lacks. */

import { MAX_DIGEST_ITEMS } from '../../../protocols/overlay/constants.ts'
import type { Delta, Digest, DigestItem } from '../../../protocols/overlay/messages.ts'
import { tierOf } from '../../base/core/locality.ts'
import { type Part, toDeltas } from './chunks.ts'
import { isLive, outranks } from './view/claim.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** A view of up to this size is listed at once. That costs about as much as its bucket hashes, and saves a round trip. */
const LISTED_MEMBERS = 16

/** Asks `peer` for the whole view. A large view sends only its hash at first. */
export function digestOf(view: MembershipView, peer: string, reply: boolean): Digest {
  if (view.known.size > LISTED_MEMBERS)
    return { ...digestAbout(view, peer), reply, complete: true, hash: view.known.hash }
  return { ...digestAbout(view, peer, view.known.values()), reply, complete: true, buckets: undefined }
}

/** Asks `peer` about itself, this node and `members`. */
export function digestAbout(view: MembershipView, peer: string, members: Iterable<MemberEntry> = []): Digest {
  const { own, known, live, room, unconfirmed } = view
  const receiver = known.get(peer)
  const items = [...new Set([own, receiver ?? own, ...members])].map(toItem)
  const isCurrent = unconfirmed.size === (receiver?.isConfirmed === false ? 1 : 0)
  const others = isCurrent ? live - (receiver?.isLive ? 1 : 0) : undefined
  const sender = { room, region: own.record.region, zone: own.record.zone, others }
  return { kind: 'digest', reply: false, complete: false, more: false, ...sender, buckets: [], hash: undefined, items }
}

/**
 * Lists the buckets whose hash differs at `peer`, which has nothing to send for those that are empty there. A frame holds
 * whole buckets, so each is answered by itself.
 */
export function digestsOfBuckets(view: MembershipView, peer: string, theirs: readonly number[]): Digest[] {
  const frames = [{ buckets: [] as number[], listed: [] as MemberEntry[] }]
  for (const [bucket, hash] of view.known.bucketHashes().entries()) {
    if (theirs[bucket] === 0 || theirs[bucket] === hash) continue
    const listed = view.known.inBucket(bucket).slice(0, MAX_DIGEST_ITEMS - 2)
    if (frames.at(-1)!.listed.length + listed.length > MAX_DIGEST_ITEMS - 2) frames.push({ buckets: [], listed: [] })
    frames.at(-1)!.buckets.push(bucket)
    frames.at(-1)!.listed.push(...listed)
  }
  return frames.map(({ buckets, listed }, i) => ({
    ...digestAbout(view, peer, listed),
    complete: true,
    buckets,
    more: i < frames.length - 1
  }))
}

function toItem(member: MemberEntry): DigestItem {
  const { peer, incarnation, refutation, state, version, listedExpiry } = member
  return { peer, incarnation, refutation, state, expires: listedExpiry, version }
}

/**
 * Returns what the digest's sender lacks, except for the members in `inFlight`, and adds those that it returns whole.
 * If `isLast`, there is at least one delta, because the sender awaits an answer.
 */
export function answer(view: MembershipView, digest: Digest, inFlight: Set<string>, isLast: boolean): Delta[] {
  const parts = [...lacking(view, digest)].filter(({ member }) => !inFlight.has(member.peer))
  for (const { member, after } of parts) if (after !== undefined) inFlight.add(member.peer)
  return toDeltas(parts, isLast)
}

/** Whether the answer gives the digest's sender every live member. One that it holds dead has to refute that first. */
export function isAnsweredInFull(view: MembershipView, digest: Digest, from: string): boolean {
  if (view.leaving || view.unconfirmed.values().some(({ peer }) => peer !== from)) return false
  return digest.items.every((item) => {
    if (isLive(item.state)) return true
    const member = item.peer === view.own.peer ? view.own : view.known.get(item.peer)
    return member?.isLive !== true || !outranks(item, member)
  })
}

function* lacking(view: MembershipView, digest: Digest): Generator<Part> {
  const { complete, buckets, room, region, zone, items } = digest
  const { own, known } = view
  const listed = new Map(items.map((item) => [item.peer, item]))
  // A peer with a full view gets only our record. If it evicts a member in our favour, it asks for the rest.
  if (!listed.has(own.peer) && own.isLive) yield { ...wholeOf(own), after: room > 0 ? 0 : undefined }
  for (const [peer, item] of listed) {
    const member = peer === own.peer ? own : known.get(peer)
    const part = member?.isConfirmed ? compare(member, item) : undefined
    if (part !== undefined) yield part
  }
  if (!complete || room === 0) return
  const requested = buckets ? [...new Set(buckets)].flatMap((bucket) => known.inBucket(bucket)) : [...known.values()]
  // Do not send a dead member to a peer that does not list it, or it could never be forgotten.
  const unlisted = requested.filter(({ isLive, isConfirmed, peer }) => isLive && isConfirmed && !listed.has(peer))
  const sender = { peer: '', region, zone }
  if (unlisted.length > room) unlisted.sort((a, b) => tierOf(sender, a.record) - tierOf(sender, b.record))
  yield* unlisted.slice(0, room).map(wholeOf)
}

function wholeOf(member: MemberEntry): Part {
  return { member, record: true, after: member.isLive ? 0 : undefined, accuser: undefined }
}

function compare(member: MemberEntry, item: DigestItem): Part | undefined {
  if (item.incarnation > member.incarnation) return undefined
  if (item.incarnation < member.incarnation) return wholeOf(member)
  const theirsIsGone = !isLive(item.state) && !outranks(member, item)
  const part: Part = {
    member,
    record: member.record.expires > item.expires,
    after: member.isLive && !theirsIsGone && item.version < member.version ? item.version : undefined,
    accuser: undefined
  }
  return part.record || part.after !== undefined || outranks(member, item) ? part : undefined
}
