/** The role of the participant that decides on a rate limit's tokens. */

import { RETRY } from '../../../protocols/rate-limits/constants.ts'
import type { Ask, RateMessage, Report } from '../../../protocols/rate-limits/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import { ROUNDING } from './bucket-table.ts'
import type { LeaseEffect } from './lease-types.ts'
import { patienceOf, sizeOf, termOf } from './quotas.ts'
import { type PaidGrant, Replica } from './replica.ts'
import type { LimitState, Role } from './role.ts'
import { type Answer, TokenRequests } from './token-requests.ts'

/** A live participant without a session. */
interface Absent {
  /** From this time on, the owner no longer waits for it. */
  readonly silentAt: number
  resetAt: number
}

/**
 * Primary of a synchronously replicated table. It merges the table of each participant that opens a session, and grants
 * tokens only after all of them have applied the debit. Any participant can therefore take over at once.
 *
 * Invariant: a grant is paid for at the share of the nodes that have applied its debit. A node has one session at a
 * time, so several owners can safely coexist.
 *
 * While a live participant has yet to be merged, the owner waits for it, because a smaller share costs the keys more.
 * A lost connection therefore costs no tokens.
 */
export class LimitOwner implements Role {
  readonly #state: LimitState
  readonly #requests: TokenRequests
  readonly #replicas = new Map<string, Replica>()
  readonly #absent = new Map<string, Absent>()
  /** The grants whose debit some participant has yet to apply, oldest first. */
  #held: PaidGrant[] = []
  /** The grants that may have been lost with a session. They answer the repeated asks, so that none is paid for twice. */
  readonly #unconfirmed = new Map<string, PaidGrant>()
  #debits = 0
  #share = 1
  /** Whether a held grant may have been paid for at a larger share than the present one. */
  #isUnderpaid = false
  #now = 0
  /** When this node last ran much later than it was due. Its own stall is not the silence of a participant. */
  #resumedAt = Number.NEGATIVE_INFINITY
  #isServing = false
  /** Whether a merge has changed buckets that the other participants have yet to be sent. */
  #hasNews = false
  reach: number
  wakeAt = Number.POSITIVE_INFINITY

  constructor(state: LimitState) {
    this.#state = state
    this.#requests = new TokenRequests(state.table)
    this.reach = sizeOf(state.table.quota)
  }

  get isReady(): boolean {
    return this.#isServing
  }

  get isHandedOver(): boolean {
    if (!this.#state.table.isInformed) return true
    return this.#held.length === 0 && !this.#awaitsSession() && this.#replicas.values().every(({ isIdle }) => isIdle)
  }

  isCopiedTo(peer: string): boolean {
    return !this.#hasNews && this.#replicas.get(peer)?.isIdle === true
  }

  ask(ask: Ask): void {
    this.#requests.add(this.#state.self, ask)
  }

  /** Follows a change of the participants or the quota. */
  review(now: number): void {
    const { participants } = this.#state
    for (const peer of this.#absent.keys()) if (!participants.has(peer)) this.#absent.delete(peer)
    for (const peer of this.#replicas.keys()) if (!participants.has(peer)) this.#drop(peer)
    const silentAt = now + patienceOf(participants.quota)
    for (const peer of participants.others())
      if (!this.#replicas.has(peer) && !this.#absent.has(peer)) this.#absent.set(peer, { silentAt, resetAt: now })
    this.#requests.review()
  }

  receive(from: string, message: RateMessage, now: number): void {
    if (message.kind !== 'report' || !this.#state.participants.has(from)) return
    if (message.seq === 1 && message.session !== this.#replicas.get(from)?.session.id) {
      const former = this.#replicas.get(from)
      const isLate = former === undefined ? this.#absent.get(from)!.silentAt <= now : former.isLate && !former.isMerged
      this.#drop(from)
      const opened = new Replica(message.session, this.#state.participants.get(from)!.life, this.#debits, now)
      opened.isLate = isLate && this.#state.table.isInformed
      this.#absent.delete(from)
      this.#replicas.set(from, opened)
    }
    const replica = this.#replicas.get(from)
    if (replica?.session.id !== message.session) return
    if (replica.session.accept(message, now)) this.#onReport(from, replica, message, now)
    else this.#endSession(from, now + patienceOf(this.#state.table.quota), now)
  }

  #onReport(from: string, replica: Replica, report: Report, now: number): void {
    const { table, participants, options, merge } = this.#state
    replica.heardAt = now
    replica.offset = report.clock - now
    replica.isSettled = report.settled
    participants.learn(report.departed)
    if (merge(report.buckets)) this.#hasNews = true
    if (report.rest !== undefined) {
      table.mergeRest(report.rest)
      replica.hasTable = true
      if (report.informed && !table.isInformed) this.#hasNews = table.isInformed = true
    }
    if (replica.hasTable && replica.session.acked > 0 && !replica.isMerged) {
      replica.isMerged = true
      if (table.isInformed) this.#copyTo(this.#hasNews ? this.#replicas.values() : [replica])
      this.#hasNews = false
      // The earlier debits may have been lost with the participant's last session.
      for (const held of this.#held) held.debit = this.#debit(held.grant.key)
    }
    for (const ask of report.asks) {
      if (this.#unconfirmed.size > 0 && this.#regrant(askId(from, participants.get(from)!, ask), now)) continue
      if (this.#requests.size < 2 * options.waiting || ask.needs.length === 0) this.#requests.add(from, ask)
      else this.#answer(from, ask, 0, undefined)
    }
  }

  #copyTo(replicas: Iterable<Replica>): void {
    for (const { session, isMerged } of replicas) if (isMerged) session.copy(this.#state.table.buckets())
  }

  #endSession(peer: string, silentAt: number, now: number): void {
    this.#drop(peer)
    this.#absent.set(peer, { silentAt, resetAt: now })
  }

  #drop(peer: string): void {
    const replica = this.#replicas.get(peer)
    if (replica === undefined) return
    this.#replicas.delete(peer)
    if (this.#hasNews && this.#state.table.isInformed) {
      this.#copyTo(this.#replicas.values())
      this.#hasNews = false
    }
    this.#requests.review(peer)
    for (const [id, { grant }] of this.#unconfirmed) if (grant.until <= this.#now) this.#unconfirmed.delete(id)
    for (const paid of [...replica.unconfirmed(), ...this.#held.filter(({ to }) => to === peer)])
      if (paid.grant.tokens > 0) this.#unconfirmed.set(askId(peer, replica, paid.grant), paid)
    this.#held = this.#held.filter(({ to }) => to !== peer)
  }

  /** A participant repeats an ask only if it has not received the grant. Returns false if no valid grant answers it. */
  #regrant(id: string, now: number): boolean {
    const paid = this.#unconfirmed.get(id)
    this.#unconfirmed.delete(id)
    if (paid === undefined || paid.grant.until <= now) return false
    this.#held.push({ ...paid, debit: this.#debit(paid.grant.key) })
    this.#isUnderpaid = true
    return true
  }

  /** The grant is backed by a smaller share than it was paid for at. It takes the difference from its bucket, or shrinks. */
  #reprice(held: PaidGrant): void {
    const { table } = this.#state
    const { grant } = held
    const unpaid = grant.tokens * (1 - this.#share / held.share)
    held.share = this.#share
    if (table.used(grant.key) + unpaid / held.share <= sizeOf(table.quota)) table.take(grant.key, unpaid, held.share)
    else grant.tokens = Math.floor(grant.tokens - unpaid + ROUNDING)
    grant.remaining = table.available(grant.key, held.share)
    held.debit = this.#debit(grant.key)
  }

  #debit(key: string): number {
    for (const replica of this.#replicas.values()) replica.debit(key)
    return ++this.#debits
  }

  readonly #answer: Answer = (to, { key, number }, tokens, remaining) => {
    const grant = { key, number, tokens, until: this.#now + termOf(this.#state.table.quota), remaining }
    const isHeld = tokens > 0 && this.#replicas.size > 0
    const paid = { to, grant, debit: isHeld ? this.#debit(key) : 0, share: this.#share }
    if (isHeld) this.#held.push(paid)
    else this.#deliver(paid)
  }

  #deliver(paid: PaidGrant): void {
    const replica = this.#replicas.get(paid.to)
    if (replica === undefined) this.#state.grants.push(paid.grant)
    else replica.grants.push(paid)
  }

  step(now: number): void {
    const { table } = this.#state
    this.#now = now
    if (now - this.wakeAt > RETRY) this.#resumedAt = now
    for (const [peer, replica] of this.#replicas) if (this.#silentAt(replica) <= now) this.#endSession(peer, now, now)
    const isMeasured = (this.#state.isSettled || this.#held.length > 0) && this.#measureShare()
    const isComplete = isMeasured && this.#state.isSettled
    // A participant that is silent may hold the history.
    if (isComplete && !table.isInformed && this.#absent.size === 0) {
      table.found()
      this.#copyTo(this.#replicas.values())
    }
    this.#isServing = isComplete && table.isInformed && !this.#state.isLeaving
    if (this.#isServing) this.#requests.serve(this.#share, now, this.#answer)
    if (isMeasured && this.#held.length > 0) this.#release()
  }

  #silentAt({ waitingSince }: Replica): number {
    return Math.max(waitingSince, this.#resumedAt) + patienceOf(this.#state.table.quota)
  }

  #awaitsSession(): boolean {
    for (const { silentAt } of this.#absent.values()) if (silentAt > this.#now) return true
    return false
  }

  /** Returns false while the owner waits for a participant. */
  #measureShare(): boolean {
    if (this.#awaitsSession()) return false
    let holders = 1
    let { parts } = this.#state.participants
    for (const { isMerged, isSettled, isLate } of this.#replicas.values()) {
      if (!isMerged && isLate) continue
      if (!isMerged) return false
      // A node that has not settled uses no share, here or elsewhere.
      if (isSettled) holders++
      else parts--
    }
    const share = Math.min(1, holders / parts)
    if (share !== this.#share) this.#requests.review()
    this.#isUnderpaid ||= share < this.#share
    this.#share = share
    this.reach = this.#state.table.reach(share)
    return true
  }

  #release(): void {
    if (this.#isUnderpaid) for (const held of this.#held) if (held.share > this.#share) this.#reprice(held)
    this.#isUnderpaid = false
    const merged = [...this.#replicas.values()].filter(({ isMerged }) => isMerged)
    const count = this.#held.findIndex(({ debit }) => merged.some((replica) => !replica.hasApplied(debit)))
    for (const held of this.#held.splice(0, count < 0 ? this.#held.length : count)) this.#deliver(held)
  }

  flush(now: number, sink: Sink<LeaseEffect>): void {
    const { table, participants, options } = this.#state
    const { id } = options
    let wakeAt = this.#isServing ? this.#requests.next : Number.POSITIVE_INFINITY
    for (const [to, replica] of this.#replicas) {
      for (let next = replica.next(table, this.reach, now); next; next = replica.next(table, this.reach, now)) {
        const departed = next.seq === 1 ? participants.departed : []
        sink.push({ kind: 'send', to, message: { kind: 'update', id, departed, ...next } })
      }
      wakeAt = Math.min(wakeAt, replica.session.probeAt, this.#silentAt(replica))
    }
    for (const [to, absent] of this.#absent) {
      if (absent.resetAt <= now) {
        absent.resetAt = now + RETRY
        sink.push({ kind: 'send', to, message: { kind: 'reset', id } })
      }
      wakeAt = Math.min(wakeAt, absent.resetAt, absent.silentAt > now ? absent.silentAt : wakeAt)
    }
    this.wakeAt = wakeAt
  }
}

/** A participant numbers its asks from 1 in each life. */
function askId(peer: string, { life }: Pick<Replica, 'life'>, { number }: Pick<Ask, 'number'>): string {
  return `${peer}/${life}/${number}`
}
