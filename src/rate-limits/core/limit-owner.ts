/** The role of the participant that decides on a rate limit's tokens. */

import { RETRY } from '../../../protocols/rate-limits/constants.ts'
import type { Ask, Grant, RateMessage, Report } from '../../../protocols/rate-limits/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import type { LeaseEffect } from './lease-types.ts'
import { patienceOf, sizeOf, termOf } from './quotas.ts'
import { Replica } from './replica.ts'
import type { LimitState, Role } from './role.ts'
import { type Answer, TokenRequests } from './token-requests.ts'

/** A grant whose debit some participant has yet to apply. */
interface Held {
  readonly to: string
  readonly grant: Grant
  debit: number
  /** The share at which its tokens were paid for, and the number of nodes that make it up. */
  share: number
  holders: number
}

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
 */
export class LimitOwner implements Role {
  readonly #state: LimitState
  readonly #requests: TokenRequests
  readonly #replicas = new Map<string, Replica>()
  readonly #absent = new Map<string, Absent>()
  /** In the order of their debits. */
  #held: Held[] = []
  #debits = 0
  #share = 1
  #holders = 1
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
    for (const peer of this.#replicas.keys()) if (!participants.has(peer)) this.#drop(peer, participants.isLost(peer))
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
      // Dropping can add debits, which the new session must not wait for.
      this.#drop(from, true)
      const opened = new Replica(message.session, this.#debits, now)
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
    if (replica.isSettled && !report.settled && replica.isMerged) this.#reprice()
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
    }
    for (const ask of report.asks) {
      if (this.#requests.size < 2 * options.waiting || ask.needs.length === 0) this.#requests.add(from, ask)
      else this.#answer(from, ask, 0, undefined)
    }
  }

  #copyTo(replicas: Iterable<Replica>): void {
    for (const { session, isMerged } of replicas) if (isMerged) session.copy(this.#state.table.buckets())
  }

  #endSession(peer: string, silentAt: number, now: number): void {
    this.#drop(peer, true)
    this.#absent.set(peer, { silentAt, resetAt: now })
  }

  /** `keepsShare` is false if the participant has left, so that its share passes to the others. */
  #drop(peer: string, keepsShare: boolean): void {
    const replica = this.#replicas.get(peer)
    if (replica === undefined) return
    this.#replicas.delete(peer)
    if (this.#hasNews && this.#state.table.isInformed) {
      this.#copyTo(this.#replicas.values())
      this.#hasNews = false
    }
    this.#requests.review(peer)
    this.#held = this.#held.filter(({ to }) => to !== peer)
    if (!replica.isMerged || !replica.isSettled) return
    if (keepsShare) this.#reprice()
    else for (const held of this.#held) held.holders = Math.max(1, held.holders - 1)
  }

  /** One share no longer backs the held grants. They take the difference from their buckets, or shrink. */
  #reprice(): void {
    const { table } = this.#state
    for (const held of this.#held) {
      const { grant, holders } = held
      if (holders > 1) {
        held.holders--
        held.share *= held.holders / holders
        const unpaid = grant.tokens / holders
        if (table.used(grant.key) + unpaid / held.share <= sizeOf(table.quota))
          table.take(grant.key, unpaid, held.share)
        else grant.tokens = Math.floor(grant.tokens - unpaid)
        grant.remaining = table.available(grant.key, held.share)
      }
      held.debit = this.#debit(grant.key)
    }
  }

  #debit(key: string): number {
    for (const replica of this.#replicas.values()) replica.debit(key)
    return ++this.#debits
  }

  readonly #answer: Answer = (to, { key, number }, tokens, remaining) => {
    const grant = { key, number, tokens, until: this.#now + termOf(this.#state.table.quota), remaining }
    if (tokens === 0 || this.#replicas.size === 0) this.#deliver(to, grant)
    else this.#held.push({ to, grant, debit: this.#debit(key), share: this.#share, holders: this.#holders })
  }

  #deliver(to: string, grant: Grant): void {
    const replica = this.#replicas.get(to)
    if (replica === undefined) this.#state.grants.push(grant)
    else replica.grants.push({ ...grant, until: grant.until + replica.offset })
  }

  step(now: number): void {
    const { table } = this.#state
    this.#now = now
    if (now - this.wakeAt > RETRY) this.#resumedAt = now
    for (const [peer, replica] of this.#replicas) if (this.#silentAt(replica) <= now) this.#endSession(peer, now, now)
    const isComplete = this.#state.isSettled && this.#measureShare()
    // A participant that is silent may hold the history.
    if (isComplete && !table.isInformed && this.#absent.size === 0) {
      table.found()
      this.#copyTo(this.#replicas.values())
    }
    this.#isServing = isComplete && table.isInformed && !this.#state.isLeaving
    if (this.#isServing) this.#requests.serve(this.#share, now, this.#answer)
    if (this.#held.length > 0) this.#release()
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
    this.#share = share
    this.#holders = holders
    this.reach = this.#state.table.reach(share)
    return true
  }

  #release(): void {
    const merged = [...this.#replicas.values()].filter(({ isMerged }) => isMerged)
    const count = this.#held.findIndex(({ debit }) => merged.some((replica) => !replica.hasApplied(debit)))
    for (const { to, grant } of this.#held.splice(0, count < 0 ? this.#held.length : count)) this.#deliver(to, grant)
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
