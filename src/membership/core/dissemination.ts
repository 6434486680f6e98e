/** Disseminates membership updates, and handles digests, deltas and acks. */

import type { Ack, Delta, Digest, OverlayMessage } from '../../../protocols/overlay/messages.ts'
import { applyItem } from './apply.ts'
import { type Part, toDeltas } from './chunks.ts'
import { answer, digestAbout, digestOf, digestsOfBuckets, isAnsweredInFull } from './exchange.ts'
import { recordDelay } from './slowness.ts'
import { wouldDuplicate } from './transfers.ts'
import type { Contact } from './view/contact.ts'
import type { MembershipView, PendingUpdate } from './view/view.ts'

/** Forwarding rounds that may follow each other at once. The sustained rate is one per exchange interval. */
const FORWARD_BURST = 6
/** Digests may overlap, and a peer must not get a listing for every frame of hashes that it sends. */
const MAX_AWAITED_BUCKETS = 2

/** Runs at the end of an iteration. Sends local changes to every contact and forwards received updates to a few. */
export function disseminate(view: MembershipView): void {
  view.flushed()
  pushOwn(view)
  if (view.updates.size > 0) forward(view)
}

/**
 * Forwarding an update costs every node several messages, so the rounds are rate-limited. Occasional updates go out at
 * once. Frequent ones, as in a deployment, wait for a later tick and share a round. Urgent ones never wait.
 */
function forward(view: MembershipView): void {
  const { updates, steady, options } = view
  const hasBudget = view.forwardedUntil - steady <= (FORWARD_BURST - 1) * options.exchangeInterval
  const due = [...updates].filter(([, { urgent }]) => hasBudget || urgent)
  let isCharged = false
  for (const toAll of [true, false]) {
    const batch = due.filter(([, { toAllContacts }]) => toAllContacts === toAll)
    const parts = batch.flatMap(([peer, update]) => take(view, peer, update))
    if (parts.length === 0) continue
    const source = batch.every(([, { from }]) => from === batch[0]![1].from) ? batch[0]![1].from : undefined
    const isTarget = ({ synced, peer }: Contact): boolean => synced && peer !== source
    const targets = toAll ? [...view.contacts.values()].filter(isTarget) : view.pick(options.fanout, isTarget)
    sendAll(view, targets, toDeltas(parts, false))
    isCharged ||= targets.length > 0 && batch.some(([, { urgent }]) => !urgent)
  }
  if (isCharged) view.forwardedUntil = Math.max(view.forwardedUntil, steady) + options.exchangeInterval
}

function take(view: MembershipView, peer: string, { record, after, accuser, toAllContacts }: PendingUpdate): Part[] {
  view.updates.delete(peer)
  const member = peer === view.own.peer ? view.own : view.known.get(peer)
  if (member === undefined) return []
  const part: Part = { member, record, after, accuser }
  if (member.state === 'suspect' && !toAllContacts) notifySuspect(view, part)
  return [part]
}

/** Call it at every tick. A claim that has found no budget waits no longer than that. */
export function hastenClaims(view: MembershipView): void {
  for (const update of view.updates.values()) update.urgent ||= update.toAllContacts || update.accuser !== undefined
  if (view.updates.size > 0) view.flush()
}

/** Notifies a suspected member, so that it can refute the suspicion. */
function notifySuspect(view: MembershipView, part: Part): void {
  const contact = view.contacts.get(part.member.peer)
  if (contact !== undefined) sendAll(view, [contact], toDeltas([{ ...part, after: undefined }], false))
}

/** Sends local changes. Contacts at the same version share one encoded message. */
function pushOwn(view: MembershipView): void {
  const { own } = view
  const groups = new Map<string, Contact[]>()
  for (const contact of view.contacts.values()) {
    if (!contact.synced || contact.declined) continue
    if (contact.sent >= own.version && contact.sentRecord >= own.record.expires) continue
    const key = `${contact.sent} ${needsRecord(view, contact)}`
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [contact])
    else group.push(contact)
  }
  for (const group of groups.values()) {
    const first = group[0]!
    const part: Part = { member: own, record: needsRecord(view, first), after: first.sent, accuser: undefined }
    sendAll(view, group, toDeltas([part], false))
    for (const contact of group) sentOwn(view, contact)
  }
}

function needsRecord(view: MembershipView, contact: Contact): boolean {
  return contact.acked === 0 || contact.sentRecord < view.own.record.expires
}

function sentOwn(view: MembershipView, contact: Contact): void {
  contact.sent = view.own.version
  contact.sentRecord = view.own.record.expires
  contact.sentAt = view.steady
}

function sendAll(view: MembershipView, contacts: readonly Contact[], messages: readonly OverlayMessage[]): void {
  if (contacts.length === 0) return
  const to = contacts.map((contact) => contact.peer)
  for (const message of messages) view.sink.push({ kind: 'send', to, message })
}

/**
 * Asks for what this node lacks. In a sparse overlay most connections are opened for a call or a probe, so a new contact
 * that is a member is asked only about itself. Its heartbeats show whether it has more.
 */
export function askFor(view: MembershipView, contact: Contact, reply: boolean): void {
  const { peer, received } = contact
  const isBrief = view.sparse && !received && view.unconfirmed.size === 0 && view.known.get(peer)?.isLive === true
  const digest = isBrief ? { ...digestAbout(view, peer), reply } : digestOf(view, peer, reply)
  contact.askedAt = view.steady
  if (digest.hash !== undefined) contact.awaitedBuckets = Math.min(contact.awaitedBuckets + 1, MAX_AWAITED_BUCKETS)
  sendAll(view, [contact], [digest])
}

export function onBuckets(view: MembershipView, contact: Contact, hashes: readonly number[]): void {
  if (contact.awaitedBuckets === 0) return
  contact.awaitedBuckets--
  const digests = digestsOfBuckets(view, contact.peer, hashes)
  contact.askedAt = view.steady
  contact.listed = digests.reduce((sum, { items }) => sum + items.length, 0)
  sendAll(view, [contact], digests)
}

export function onDigest(view: MembershipView, contact: Contact, digest: Digest, isJoined: boolean): void {
  const aboutUs = digest.items.find((item) => item.peer === view.own.peer)
  // An expiry of 0 names no record, so it is no sign of another process.
  const incarnation = !aboutUs?.expires || view.leaving ? undefined : view.conflict.mentioned(aboutUs, view.now)
  if (incarnation !== undefined) view.sink.push({ kind: 'sign', incarnation })
  const isSending = view.traffic.isSending(contact.peer)
  if (!isSending || contact.inFlight === undefined) contact.inFlight = new Set()
  // Our own changes are pushed, so they are part of the backlog too.
  if (isSending && contact.synced && !contact.declined) contact.inFlight.add(view.own.peer)
  contact.isFull = digest.room === 0
  contact.declined = aboutUs === undefined && contact.isFull
  contact.acked = aboutUs === undefined ? 0 : ackedVersion(view, aboutUs)
  contact.synced = true
  if (!contact.inFlight.has(view.own.peer)) sentOwn(view, contact)
  view.sink.push({ kind: 'progress' })
  // A node that knows no third member has nothing to send beyond the listed ones.
  const hasOthers = view.known.size > Number(view.known.has(contact.peer))
  const differs = digest.hash !== undefined && digest.hash !== view.known.hash && hasOthers
  const deltas = answer(view, digest, contact.inFlight, !differs && !digest.more)
  if (digest.complete) settleStanding(view, contact, digest, isJoined)
  const last = deltas.at(-1)
  if (digest.complete && last?.last && contact.standing !== undefined) {
    last.standing = contact.standing
    contact.wasToldJoining = !isJoined
  }
  sendAll(view, [contact], differs ? [...deltas, { kind: 'buckets', hashes: view.known.bucketHashes() }] : deltas)
  if (digest.reply && !wouldDuplicate(view, contact)) askFor(view, contact, false)
}

/** A digest of buckets continues an earlier one, so its answer has a standing only if every step had the same. */
function settleStanding(view: MembershipView, contact: Contact, digest: Digest, isJoined: boolean): void {
  const standing = isJoined ? 'joined' : 'joining'
  const isFirst = digest.buckets === undefined || digest.hash !== undefined
  const holds = (isFirst || contact.standing === standing) && isAnsweredInFull(view, digest, contact.peer)
  contact.standing = holds ? standing : undefined
}

export function onDelta(view: MembershipView, contact: Contact, delta: Delta): void {
  for (const item of delta.items) applyItem(view, item, contact.peer)
  if (delta.last && contact.freshness === 'asked') contact.freshness = 'current'
  if (delta.last && !contact.received) {
    contact.received = true
    recordDelay(view, contact.since, contact)
    view.sink.push({ kind: 'progress' })
  }
  if (!delta.last && !delta.items.some((item) => item.peer === contact.peer)) return
  const member = view.known.get(contact.peer)
  const message: Ack = {
    kind: 'ack',
    incarnation: member?.incarnation ?? 0,
    version: member?.version ?? 0,
    held: member !== undefined || view.room > 0,
    last: delta.last
  }
  view.sink.push({ kind: 'send', to: [contact.peer], message })
}

export function onAck(view: MembershipView, contact: Contact, ack: Ack): void {
  contact.acked = ackedVersion(view, ack)
  contact.declined = !ack.held
  if (ack.last) contact.confirmed = true
  // The peer admitted us from our record alone and now needs our entries.
  if (ack.last && ack.held && contact.acked < contact.sent && !view.traffic.isSending(contact.peer)) {
    contact.sent = contact.acked
    view.flush()
  }
  view.sink.push({ kind: 'progress' })
}

/** The version that a peer acknowledges, capped at our own. It is 0 for another incarnation. */
function ackedVersion({ own }: MembershipView, reported: { incarnation: number; version: number }): number {
  return reported.incarnation === own.incarnation ? Math.min(reported.version, own.version) : 0
}
