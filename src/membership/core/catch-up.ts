/** Keeps a node that has been away from bringing back the members that have gone meanwhile. */

import type { Digest } from '../../../protocols/overlay/messages.ts'
import { GRACE_TIMEOUTS } from './slowness.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** Failure timeouts for which other peers may still confirm a member that a peer with a current view has not. */
const SECOND_OPINION_TIMEOUTS = 0.5

/**
 * The other nodes forget a departure after `retention`, so they cannot tell a stale member from a new one. The node that
 * was away can. It marks all members *unconfirmed*, and keeps using them, but withholds their records. Only a record
 * admits a member, so an unconfirmed one never enters another view.
 *
 * Its digests ask for those records again. A peer that sends one confirms the member, and the rest are dropped.
 */
export class CatchUp {
  readonly #view: MembershipView
  /** When the first digest of a current view arrived, in steady ms. */
  #advisedAt: number | undefined
  #isActive = false
  /** The absence has outlasted the other nodes' memory of departures. */
  #wasLong = false

  constructor(view: MembershipView) {
    this.#view = view
  }

  /** The node has not run for `ms`, or has just lost its last contact. */
  begin(ms: number): void {
    const view = this.#view
    this.#wasLong = (this.#isActive && this.#wasLong) || ms > view.options.retention
    this.#isActive = true
    this.#advisedAt = undefined
    // After a short stall, every departure is waiting in the connections that are still open. An overloaded node that
    // fetched a large view again would stall again, and so would the nodes that share its machine.
    const isBrief = view.sparse && ms > 0 && ms < view.options.retention / 2
    if (!isBrief) for (const member of view.known.values()) if (member.isLive) unconfirm(view, member, ms > 0)
    for (const contact of view.contacts.values()) {
      contact.freshness = 'stale'
      contact.firstPing = undefined
    }
  }

  onDigest(from: string, { room, others }: Digest): void {
    const view = this.#view
    if (!this.#isActive || room === 0 || others === undefined || view.contacts.get(from)?.freshness === 'stale') return
    // A peer that knows no other member may be joining. A full mesh dials every member, and so finds out by itself.
    if (others > 0 || !view.sparse) this.#advisedAt ??= view.steady
  }

  tick(): void {
    const view = this.#view
    if (!this.#isActive && view.unconfirmed.size === 0) return
    // A restarted peer whose clock was set back has to see its former record before it can replace it.
    for (const { peer, received, freshness } of view.contacts.values()) {
      const member = view.known.get(peer)
      if (member !== undefined && received && freshness !== 'stale') confirmMember(view, member)
    }
    const { failureTimeout } = view.options
    const idle = (view.steady - Math.max(view.confirmedAt, this.#advisedAt ?? view.confirmedAt)) / failureTimeout
    const isAnswered = view.contacts.values().every(({ received, freshness }) => received && freshness === 'current')
    const isDecided = this.#advisedAt !== undefined && isAnswered && idle >= SECOND_OPINION_TIMEOUTS
    if (!isDecided && idle < GRACE_TIMEOUTS + 1) return
    for (const member of view.unconfirmed) {
      if (view.contacts.has(member.peer)) continue
      if (view.partial) view.evict(member)
      else view.remove(member, 'dead', { cause: 'unconfirmed', accusers: [] })
    }
    if (!isDecided) return
    if (this.#wasLong) for (const member of view.known.values()) member.isLongGone = !member.isLive
    this.#isActive = false
    this.#advisedAt = undefined
  }
}

export function unconfirm(view: MembershipView, member: MemberEntry, isStale = true): void {
  member.isConfirmed = false
  member.isStale ||= isStale
  view.unconfirmed.add(member)
  view.confirmedAt = view.steady
  view.known.touch(member)
}

/** The member, or a peer that has a confirmed record of it, has spoken since this node's return. */
export function confirmMember(view: MembershipView, member: MemberEntry): void {
  if (!view.unconfirmed.delete(member)) return
  member.isConfirmed = true
  member.isStale = false
  view.confirmedAt = view.steady
  view.known.touch(member)
  if (view.unconfirmed.size === 0) view.sink.push({ kind: 'progress' })
}
