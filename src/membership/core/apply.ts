/** Merges received deltas into the membership view. */

import { NEED_KEY } from '../../../protocols/directory/constants.ts'
import { MAX_REFUTATION } from '../../../protocols/overlay/constants.ts'
import type { DeltaEntry, DeltaItem } from '../../../protocols/overlay/messages.ts'
import { confirmMember, unconfirm } from './catch-up.ts'
import { digestAbout } from './exchange.ts'
import { syncsDirectly } from './liveness.ts'
import { applyClaim } from './status.ts'
import { wouldDuplicate } from './transfers.ts'
import { isLive, outranks } from './view/claim.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** Applies what the peer `from` reports about one member. */
export function applyItem(view: MembershipView, item: DeltaItem, from: string): void {
  if (item.peer === view.own.peer) {
    applyToOurselves(view, item)
    return
  }
  const before = view.known.get(item.peer)
  const wasLive = before?.isLive === true && before.incarnation === item.incarnation
  const member = memberFor(view, item, from)
  if (member === undefined || item.incarnation !== member.incarnation) return
  view.known.touch(member)
  if (item.record !== undefined && item.record.record.expires > member.record.expires) {
    member.signed = item.record
    view.queueUpdate(member.peer, { from, record: true })
  }
  applyClaim(view, member, item, item.accuser, from)
  // A revived member is dropped if the view is full.
  const isHeld = view.known.get(member.peer) === member
  if (!isHeld || !member.isLive) return
  // A stale contact's frame may have waited in the socket for as long as this node was away.
  if (view.contacts.get(from)?.freshness === 'stale') {
    if (!wasLive) unconfirm(view, member)
  } else if (item.record !== undefined && isLive(item.state)) confirmMember(view, member)
  if (item.to <= member.version) return
  // Entries are unsigned, so a forged high version could override the owner's permanently. While the owner is
  // reachable, a third party's report only prompts us to ask the owner.
  if (from !== member.peer && syncsDirectly(view, member)) ask(view, member, member.peer)
  else applyEntries(view, member, item, from)
}

/** Returns the item's member. A signed record admits a new member or replaces an older incarnation. */
function memberFor(view: MembershipView, item: DeltaItem, from: string): MemberEntry | undefined {
  const known = view.known.get(item.peer)
  if (known !== undefined && item.incarnation <= known.incarnation) return known
  if (item.record === undefined) return undefined
  if (known === undefined && !isLive(item.state)) return undefined
  if (known !== undefined) {
    view.remove(known, 'replaced')
    view.known.delete(known.peer)
  }
  const { incarnation, refutation } = item
  const member = view.admit(item.record, { incarnation, refutation, state: 'alive' })
  // A member that was admitted for its pin is no news to the others.
  const isNews = known !== undefined || !view.pinned.has(item.peer)
  if (member !== undefined && isNews) view.queueUpdate(member.peer, { from, record: true })
  return member
}

/** Handles a claim about this node: outbids a record that another process signed, and refutes an accusation. */
function applyToOurselves(view: MembershipView, item: DeltaItem): void {
  const { own } = view
  const record = item.record?.record
  const isLater = item.incarnation === own.incarnation && record !== undefined && record.expires > own.record.expires
  if (item.incarnation > own.incarnation || isLater) {
    if (record === undefined || view.leaving) return
    const { incarnation, action } = view.conflict.outranked(record, view.now)
    if (incarnation !== undefined) view.sink.push({ kind: 'sign', incarnation })
    if (action !== undefined) view.sink.push({ kind: 'duplicate', action, addresses: record.addresses })
    return
  }
  if (view.leaving || item.state === 'alive' || !outranks(item, own)) return
  if (item.refutation >= MAX_REFUTATION) {
    view.sink.push({ kind: 'sign', incarnation: own.incarnation + 1 })
    return
  }
  own.refutation = item.refutation + 1
  view.queueUpdate(own.peer, { urgent: true, toAllContacts: true })
}

function applyEntries(view: MembershipView, member: MemberEntry, item: DeltaItem, from: string): void {
  const after = member.version
  const { log } = member
  if (item.full && item.from === 0) member.refill = { keys: new Set(), reached: 0 }
  const reached = item.full ? (member.refill?.reached ?? -1) : member.version
  if (item.from > reached) {
    ask(view, member, from)
    return
  }
  for (const entry of item.entries) {
    member.refill?.keys.add(entry.key)
    applyEntry(view, member, entry)
  }
  log.floor = Math.max(log.floor, item.floor)
  if (!item.full) member.version = item.to
  else if (item.done) finishRefill(view, member, item.to)
  else member.refill!.reached = item.to
  if (view.partial || view.loose || view.surging) view.queueUpdate(member.peer, { from, after })
}

function applyEntry(view: MembershipView, member: MemberEntry, entry: DeltaEntry): void {
  const { log } = member
  const { maxEntries, maxEntryBytes } = view.options
  // During a full transfer, the log holds the former entries beside the new ones.
  const logs = member.refill === undefined ? 1 : 2
  if (entry.value !== undefined && !log.fits(entry, logs * maxEntries, logs * maxEntryBytes)) {
    view.truncated.add(member)
    // The new value does not fit, but the old one is stale and must go.
    const known = log.live.get(entry.key)
    if (known !== undefined && known.version < entry.version) applyEntry(view, member, { ...entry, value: undefined })
    return
  }
  const put = log.put(entry, view.now)
  if (put === undefined) return
  if (entry.value === undefined) view.expiring.add(member)
  if (entry.key === NEED_KEY) {
    if (entry.value === undefined) view.crowdedMembers.delete(member)
    else view.crowdedMembers.add(member)
  }
  // Emit deletions of unknown keys too: a listener may have kept the entry while the member was considered dead.
  view.emit({ kind: 'entry', member, entry, before: put.before })
}

/** Completes a full log transfer. A key that no chunk contained was deleted, and its tombstone has expired. */
function finishRefill(view: MembershipView, member: MemberEntry, version: number): void {
  const keys = member.refill!.keys
  member.refill = undefined
  member.version = version
  for (const [key, before] of member.log.live) {
    if (keys.has(key)) continue
    member.log.drop(key)
    view.emit({ kind: 'entry', member, entry: { key, value: undefined, version: before.version }, before })
  }
}

/** Requests a member's missing versions. Rate-limited, so that a gap causes one request and not one per chunk. */
function ask(view: MembershipView, member: MemberEntry, from: string): void {
  if (view.steady - member.askedAt < view.options.exchangeInterval / 4) return
  const contact = view.contacts.get(from)
  if (contact !== undefined && wouldDuplicate(view, contact)) return
  member.askedAt = view.steady
  view.sink.push({ kind: 'send', to: [from], message: digestAbout(view, from, [member]) })
}
