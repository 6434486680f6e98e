/**
 * The state shared by all parts of the membership machine: the local member, other members, contacts and pending
 * updates.
 */

import { MAX_PINNED } from '../../../../protocols/overlay/constants.ts'
import type { Claim, SignedRecord } from '../../../../protocols/overlay/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { tierOf } from '../../../base/core/locality.ts'
import type { Random, Sink } from '../../../base/core/machine.ts'
import { pick } from '../../../base/core/pick.ts'
import type { MembershipEffect } from '../effects.ts'
import type { MembershipOptions } from '../options.ts'
import type { Departure, MembershipEvent, Traffic, Verdict } from '../types.ts'
import { Contact } from './contact.ts'
import { Growth } from './growth.ts'
import { IdentityConflict } from './identity-conflict.ts'
import { MemberEntry } from './member-entry.ts'
import { MemberTable } from './member-table.ts'

/** A smaller full mesh is cheap enough to complete at once. */
const MIN_SURGE_SIZE = 10
const MAX_ROUND_TRIPS = 1_024

/** An update to forward at the end of the event-loop iteration. */
export interface PendingUpdate {
  /** The source of the update, which does not need it back. */
  from: string | undefined
  /** Include the signed record, because it is new or renewed. */
  record: boolean
  /** Include the changes after this version. */
  after: number | undefined
  accuser: string | undefined
  /** Send to every contact instead of a few. Used for our own claims, and for all in a sparse overlay. */
  toAllContacts: boolean
  /** The update is exempt from pacing. */
  urgent: boolean
}

/**
 * `known` never contains this node. It holds at most `maxMembers` live members, and half as many dead or departed ones.
 * Up to `MAX_PINNED` pinned members do not count towards that limit.
 */
export class MembershipView {
  readonly own: MemberEntry
  readonly options: MembershipOptions
  readonly random: Random
  readonly known: MemberTable
  readonly contacts = new Map<string, Contact>()
  /** The last settled round trip to each peer, which outlasts the connection. `at` is in monotonic ms. */
  readonly roundTrips = new BoundedMap<string, { ms: number; at: number }>(MAX_ROUND_TRIPS)
  /** Peers that a higher layer needs in the view. They may not be members yet. */
  readonly pinned = new Set<string>()
  readonly conflict = new IdentityConflict()
  readonly updates = new Map<string, PendingUpdate>()
  /** Includes every live member that is silent, watched or suspect, so that a tick need not visit the others. */
  readonly doubted = new Set<MemberEntry>()
  /** Includes every member that is down or has tombstones, so that a sweep need not visit the others. */
  readonly expiring = new Set<MemberEntry>()
  /** The live members that are not confirmed, and when one was last added or confirmed, in steady ms. See `CatchUp`. */
  readonly unconfirmed = new Set<MemberEntry>()
  confirmedAt = 0
  readonly growth = new Growth()
  /** The steady time at which the forwarding rounds so far would have ended at the sustained rate. */
  forwardedUntil = Number.NEGATIVE_INFINITY
  /** When the last update was queued, in steady ms. */
  changedAt = Number.NEGATIVE_INFINITY
  /** A message has been late, so refutations may be late too until this monotonic time. */
  slowUntil = Number.NEGATIVE_INFINITY
  /** The view may lack members or entries. See `crowding.ts`. */
  partial = false
  /** The view had no room at its last review. */
  isFull = false
  /** When the view, or those of all its contacts, were last full, in steady ms. */
  fullAt = Number.NEGATIVE_INFINITY
  /** The live members of which an entry has not fitted. */
  readonly truncated = new Set<MemberEntry>()
  /** Includes every live member whose view is crowded. */
  readonly crowdedMembers = new Set<MemberEntry>()
  /** An overlay manages the connections, so members are dialled only for occasional probes. */
  sparse = false
  /** Live members in `known`. */
  live = 0
  leaving = false
  /** The local record is signed. Nothing is sent before that. */
  ready = false
  /** Set at the start of `handle`. Steady time is monotonic time minus local event-loop stalls. */
  now = 0
  steady = 0
  /** Ticks and heartbeats are due at multiples of their intervals after this monotonic time. */
  tickOrigin = 0
  sink: Sink<MembershipEffect> = []
  /** By default, every frame arrives at once. */
  traffic: Traffic = {
    isSending: () => false,
    isReceiving: () => false,
    receivedFrom: () => 0,
    isTransferring: () => false,
    isCrowded: false,
    movedAt: () => Number.NEGATIVE_INFINITY,
    usedAt: () => Number.NEGATIVE_INFINITY
  }
  #flushAsked = false

  constructor(self: SignedRecord, options: MembershipOptions, random: Random) {
    this.own = new MemberEntry(self, { refutation: 0, state: 'alive' }, 0)
    this.known = new MemberTable(this.own)
    this.options = options
    this.random = random
  }

  /** How many further members the view accepts without an eviction. */
  get room(): number {
    return Math.max(0, this.options.maxMembers - this.live)
  }

  /** The members that have died within the retention period. */
  get dead(): MemberEntry[] {
    return [...this.expiring].filter((member) => member.state === 'dead' && this.known.get(member.peer) === member)
  }

  /** The limit on live members, if `joining` were one of them. */
  #capacity(joining?: string): number {
    let pinned = 0
    for (const peer of this.pinned) if (peer === joining || this.known.get(peer)?.isLive) pinned++
    return this.options.maxMembers + Math.min(pinned, MAX_PINNED)
  }

  #hasRoomFor(peer: string): boolean {
    return this.pinned.has(peer) ? this.live < this.#capacity(peer) : this.room > 0
  }

  /** Makes the peer an ordinary member, and evicts a member if the view is then over its limit. */
  unpin(peer: string): void {
    if (this.pinned.delete(peer) && this.live > this.#capacity()) this.evict(this.#weakest()!)
  }

  evict(member: MemberEntry): void {
    this.remove(member, 'evicted')
    this.known.delete(member.peer)
  }

  /** True if the mesh is not fully connected by design. */
  get loose(): boolean {
    return this.sparse || this.live >= this.options.fullMeshLimit
  }

  /** True while the mesh grows so fast that it may soon be too large for a full mesh. */
  get surging(): boolean {
    const { fullMeshLimit, maxMembers } = this.options
    return fullMeshLimit < maxMembers && this.live >= MIN_SURGE_SIZE && this.growth.isSurging(this.steady)
  }

  emit(event: MembershipEvent): void {
    this.sink.push({ kind: 'emit', event })
  }

  flush(): void {
    if (this.#flushAsked) return
    this.#flushAsked = true
    this.sink.push({ kind: 'flush' })
  }

  flushed(): void {
    this.#flushAsked = false
  }

  connect(peer: string): Contact {
    const contact = new Contact(peer, this.steady, this.now)
    this.contacts.set(peer, contact)
    return contact
  }

  /**
   * Queues an update and merges it with others from this iteration. An update with several sources excludes none of them.
   */
  queueUpdate(peer: string, news: Partial<PendingUpdate>): void {
    const before = this.updates.get(peer)
    this.changedAt = this.steady
    this.updates.set(peer, {
      from: before === undefined || before.from === news.from ? news.from : undefined,
      record: (before?.record ?? false) || (news.record ?? false),
      after: least(before?.after, news.after),
      accuser: news.accuser ?? before?.accuser,
      toAllContacts: (before?.toAllContacts ?? false) || (news.toAllContacts ?? false),
      urgent: (before?.urgent ?? false) || (news.urgent ?? false)
    })
    this.flush()
  }

  /** The member that a full view would evict for this one. */
  displacedBy(signed: SignedRecord): MemberEntry | undefined {
    const weakest = this.#weakest()
    const closeness = this.#closeness(signed.record.peer, signed)
    return weakest !== undefined && closeness > this.#closeness(weakest.peer, weakest.signed) ? weakest : undefined
  }

  /** Adds a member. A full view admits it only by evicting a more distant one. */
  admit(signed: SignedRecord, claim: Claim): MemberEntry | undefined {
    const { peer } = signed.record
    if (!this.#hasRoomFor(peer)) {
      const displaced = this.displacedBy(signed)
      if (displaced === undefined) return
      this.evict(displaced)
    }
    const member = new MemberEntry(signed, claim, this.now)
    member.evidenceAt = this.steady
    this.known.set(peer, member)
    this.live++
    this.growth.arrived(this.own.incarnation - member.incarnation, this.steady)
    this.emit({ kind: 'member-up', member })
    return member
  }

  /** Marks a live member as down and drops its entries. */
  remove(member: MemberEntry, reason: Departure, verdict?: Verdict): void {
    if (!member.isLive) return
    this.live--
    this.known.touch(member)
    this.expiring.add(member)
    this.doubted.delete(member)
    this.unconfirmed.delete(member)
    this.truncated.delete(member)
    this.crowdedMembers.delete(member)
    // Its version returns to 0, so a pending range of versions would be malformed.
    const pending = this.updates.get(member.peer)
    if (pending !== undefined) pending.after = undefined
    this.growth.departed()
    if (reason === 'dead' || reason === 'left') member.state = reason
    member.downAt = this.now
    // A member that outlives its connection for longer was still running.
    const endedInContact = this.steady - member.closedInContactAt <= this.options.failureTimeout
    const last = { ...member.clear(), ...(endedInContact && { endedInContact }) }
    this.emit({ kind: 'member-down', member: last, reason, ...(verdict && { verdict }) })
  }

  /**
   * Restores a member that was wrongly declared dead. A full view makes room for a connected one, because its return is
   * what joins the overlays of a healed partition. Otherwise it forgets the member and returns false.
   */
  revive(member: MemberEntry): boolean {
    if (!this.#hasRoomFor(member.peer)) {
      const weakest = this.contacts.has(member.peer) ? this.#weakest(member) : undefined
      if (weakest === undefined || this.pinned.has(weakest.peer)) {
        this.known.delete(member.peer)
        return false
      }
      this.evict(weakest)
    }
    member.evidenceAt = this.steady
    member.isLongGone = false
    this.live++
    this.emit({ kind: 'member-up', member })
    return true
  }

  /** Expires tombstones and dead members. If too many dead members remain, drops the oldest. */
  sweep(): void {
    const moment = this.now - this.options.retention
    this.own.log.forget(moment)
    const dead: MemberEntry[] = []
    for (const member of this.expiring) {
      const hasTombstones = member.log.forget(moment)
      if (this.known.get(member.peer) !== member || (member.isLive && !hasTombstones)) this.expiring.delete(member)
      else if (member.isLive) continue
      else if (member.downAt < moment) this.known.delete(member.peer)
      else dead.push(member)
    }
    const surplus = dead.length - Math.ceil(this.options.maxMembers / 2)
    if (surplus <= 0) return
    for (const member of dead.sort((a, b) => a.downAt - b.downAt).slice(0, surplus)) this.known.delete(member.peer)
  }

  /** Picks up to `count` contacts that pass `accept`, uniformly at random. */
  pick(count: number, accept: (contact: Contact) => boolean): Contact[] {
    return pick([...this.contacts.values()].filter(accept), count, this.random)
  }

  #weakest(except?: MemberEntry): MemberEntry | undefined {
    let weakest: MemberEntry | undefined
    let least = Number.POSITIVE_INFINITY
    for (const member of this.known.values()) {
      if (!member.isLive || member === except) continue
      const closeness = this.#closeness(member.peer, member.signed)
      if (closeness < least) {
        weakest = member
        least = closeness
      }
    }
    return weakest
  }

  /**
   * Ranks the members, from the highest:
   *
   * 1. Pinned members.
   * 2. Members in doubt, whose eviction would hide their death.
   * 3. Contacts whose views have room, because they can answer for the whole mesh.
   * 4. Other contacts.
   *
   * Within a rank, members of the same zone go first, and then those of the same region.
   */
  #closeness(peer: string, { record }: SignedRecord): number {
    const contact = this.contacts.get(peer)
    const isDoubted = this.doubted.size > 0 && this.doubted.has(this.known.get(peer)!)
    const ranks = [contact !== undefined, contact?.synced && !contact.isFull, isDoubted, this.pinned.has(peer)]
    return 4 * ranks.lastIndexOf(true) - tierOf(this.own.record, record)
  }
}

function least(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined ? b : b === undefined ? a : Math.min(a, b)
}
