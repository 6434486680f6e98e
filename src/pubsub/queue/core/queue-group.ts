/** Publisher-side state machine that assigns publications to the members of a queue group. */

import type { RetryAdvice } from '../../../../protocols/errors.ts'
import { MAX_BATCH_BYTES } from '../../../../protocols/publish-subscribe/constants.ts'
import type { AssignedMessage, QueueAssignment, QueueReport } from '../../../../protocols/publish-subscribe/messages.ts'
import { LAN_MS, spillDelay } from '../../../base/core/locality.ts'
import { backoff, NO_JITTER, RETRY_BASE, RETRY_MAX } from '../../../base/core/retry.ts'
import { Charges, type Outcome, STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'
import { PROBE_INTERVAL_MS, PROBE_POLL_MS, type ProbeCandidate } from '../../../routing/core/failure-streak.ts'
import {
  lastRetryPatience,
  publicationPolicy,
  type QueueDropReason,
  type QueueGroupLimits,
  type QueueGroupStatus,
  type QueueWaitReason
} from '../../core/queue-types.ts'
import { MemberPools, type MemberState, Pool, type QueueMember, type Vacancy } from './member-pools.ts'
import { QueueBacklog, type WorkItem } from './queue-backlog.ts'

export interface QueueGroupPorts {
  /** Returns a number above all that it returned before, for any group. */
  serial(): number
  send(peer: string, assignment: Omit<QueueAssignment, 'session'>): void
  /** Whether the link to the peer has room for an assignment. */
  writable(peer: string): boolean
  /** See `Distances`. Without it, all members are equally near. */
  distance?(peer: string): number | undefined
  /** Whether the link to the peer is still delivering an assignment. */
  isTransferring?(peer: string): boolean
  /** The size limit of an assignment with several messages. Default `MAX_BATCH_BYTES`. */
  batchBytes?(peer: string): number
  /** Whether this node has contact with no other node, so that its own network may be down. */
  isolated(): boolean
  /** False while this node cannot know the members yet. */
  isJoined?(): boolean
  /** Whether an absent member's work may move to the peer. */
  isSteady?(peer: string): boolean
  /** Whether the peer's members take the orphans of that publisher. */
  takesOrphans?(peer: string, publisher: string, topic: string): boolean
  /** A member has processed the work item, or all have declined it. */
  finished?(item: WorkItem): void
  dropped(item: WorkItem, reason: QueueDropReason): void
  /** The work item is not assigned again, and must become a dead letter. */
  gaveUp(item: WorkItem, code: QueueFailure): void
  /** The work item's `charges` may have changed. */
  charged?(item: WorkItem): void
  /** `dispatch` must be called again within `delay` ms. Each purpose has its own timer, so that neither delays the other. */
  dispatchAfter(delay: number, purpose?: 'spill'): void
  stalled(reason: QueueWaitReason, messages: number): void
  ejected(peer: string, duration: number): void
  vacanciesChanged?(): void
  /** The pattern's members or its vacancy have changed. `collects` tells whether its publications belong in the backlog. */
  poolChanged?(pattern: string, collects: boolean): void
  /** The group no longer expects reports from the member. */
  removed?(member: QueueMember): void
  /** For how many ms a durable group outlasts its last member. */
  readonly durableRetention?: number
}

export type QueueFailure = 'ERR_MAX_RETRIES' | 'ERR_POISON' | 'ERR_NO_RESPONDERS'

type MemberTest = (member: MemberState) => boolean

/** How often a member is asked what it holds. This frame is unrelated to the probes of a failing pool. */
const QUERY_INTERVAL_MS = 5_000
/** Near members get at least one part in this many of the backlog at a time, however many members are distant. */
const MAX_NEAR_SPLIT = 4
/** A paused cursor resumes once the backlog is below this fraction of its limits. */
const REFILL_LEVEL = 15 / 16
const NEVER = Number.POSITIVE_INFINITY
const NO_MEMBERS: ReadonlySet<never> = new Set()
/** A member's last report can arrive after the news that it has left. */
const LAST_REPORT_MS = 1_000
/** When an outage ends, how long after the first peer the others may take to return to the view. */
const REJOIN_MS = 10_000
/** Lanes that no member reads: work items that were failed or declined, and those of them that await a new member. */
const REVIEW_LANE = ' review'
const VACANT_LANE = ' vacant'

/** Contains a space, so it never equals a pattern. */
export function memberKey(peer: string, member: number): string {
  return `${peer} ${member}`
}

/**
 * Work dispatcher for one queue group at one publisher. Work items stay in the backlog until a member has credit, and a
 * member grants credit only while one of its loops is idle. The failure policy judges every attempt that does not
 * succeed.
 *
 * The nearest members are served first. A farther one gets work items that have waited for as long as its detour takes.
 *
 * The members with one pattern are a pool, which an `OutlierDetector` judges. An ejected member gets no new work items,
 * and the members of a failing pool get only probes.
 *
 * A work item that was lost with a member is no longer batched. Before the deciding crash it is a suspect, and its member
 * gets no further work, so that one poison work item does not take others with it.
 *
 * Dispatches and ticks visit only the pools that have work or a request, so idle patterns cost nothing.
 *
 * Invariant: a work item is in the backlog, held, or in flight to exactly one member.
 */
export class QueueGroup {
  readonly #limits: QueueGroupLimits
  readonly #ports: QueueGroupPorts
  /** Has a lane for each pattern, and one for each member for the work items that other members failed or declined. */
  readonly #backlog = new QueueBacklog()
  /** The work items that all members have declined, while a member that has left may return. They block nothing. */
  readonly #held = new QueueBacklog()
  #heldDueAt = NEVER
  /** Set once a stopping publisher assigns no more log entries: the work items that it leaves to its next process. */
  #retained: WorkItem[] | undefined
  readonly #pools = new MemberPools()
  /** The pools that the next dispatch visits, those with waiting or assigned work items, and those with recent failures. */
  readonly #due = new Set<Pool>()
  readonly #busy = new Set<Pool>()
  readonly #failing = new Set<Pool>()
  /** The next dispatch visits all busy pools. */
  #isSweepDue = false
  /** A new pool may match work items that are not in its lane yet. */
  #hasStaleLanes = false
  readonly #members = new Map<string, MemberState>()
  /** The members that have left the view, and that have assignments or a deadline. */
  readonly #leaving = new Set<MemberState>()
  #turns = 0
  #crashes = 0
  /** The assignments of members that were declared dead. If a member returns, its runs are adopted. */
  readonly #lost = new Map<string, { member: MemberState; runs: [tag: number, item: WorkItem][]; until: number }>()
  /** When the work items in `REVIEW_LANE` must be given new lanes. */
  #reviewAt = NEVER
  /** When a work item last ended, or arrived in an empty backlog. */
  #progressAt = 0
  readonly #reportedAt = new Map<QueueWaitReason, number>()
  /** Whether the group has had an at-least-once member. */
  acknowledges = false
  latestTopic = ''
  /** Until when a member that has left may return. */
  awaitedUntil: number = Number.NEGATIVE_INFINITY

  constructor(limits: QueueGroupLimits, ports: QueueGroupPorts) {
    this.#limits = limits
    this.#ports = ports
  }

  get waiting(): number {
    return this.#backlog.length
  }

  get retained(): number {
    return this.#retained?.length ?? 0
  }

  /** Whether the group holds no state worth keeping. */
  get obsolete(): boolean {
    return this.#members.size + this.#pools.byPattern.size + this.waiting + this.#held.length === 0
  }

  /** Whether `tick` has anything to watch before `nextExpiry`. */
  get active(): boolean {
    const watched =
      this.waiting + this.retained + this.#held.length + this.#busy.size + this.#leaving.size + this.#lost.size
    return watched > 0 || (this.#members.size === 0 && this.#pools.lingering.size > 0)
  }

  /** When the first vacancy ends, or Infinity. */
  get nextExpiry(): number {
    return this.#pools.expiries.next
  }

  status(now: number): QueueGroupStatus {
    const members = [...this.#members.values().filter(({ removeAt }) => removeAt === undefined)]
    const ejected = members.filter((member) => this.#isEjected(member, now)).length
    const stalledFor = this.stalledFor(now)
    return { active: members.length - ejected, ejected, stalledFor, isFailing: this.#isFailing(now) }
  }

  /** For how long the backlog has not moved. */
  stalledFor(now: number): number {
    return this.waiting > 0 ? now - this.#progressAt : 0
  }

  #isFailing(now: number): boolean {
    const isFailing = ({ members, outliers }: Pool) => members.size > 0 && outliers.failingFor(now) >= PROBE_INTERVAL_MS
    return this.#failing.values().some(isFailing)
  }

  /** Whether some members get only probes. */
  isProbing(now: number): boolean {
    return this.#failing.size > 0 && this.#failing.values().some(({ outliers }) => outliers.isFailing(now))
  }

  /** The current members whose pattern matches the topic. */
  membersFor(topic: string): QueueMember[] {
    return this.#pools.members(topic)
  }

  /** Whether a current member matches the topic. */
  serves(topic: string): boolean {
    return this.#pools.matching(topic).some(({ members }) => members.size > 0)
  }

  /** Whether publications of the topic belong in the backlog. */
  wants(topic: string): boolean {
    return this.#pools.matching(topic).some(({ collects }) => collects)
  }

  /** The patterns for which publications of the topic belong in the backlog. */
  patternsFor(topic: string): string[] {
    return this.#pools.matching(topic).flatMap(({ collects, pattern }) => (collects ? pattern : []))
  }

  /** Whether a member that matches the topic is reconnecting. */
  hasAbsent(topic: string): boolean {
    return this.#pools.matching(topic).some(({ absent }) => absent.size > 0)
  }

  /** Whether the group counts as a subscription. A publisher that has never seen a member does not rely on one. */
  counts(topic: string): boolean {
    return this.#pools.matching(topic).some(({ vacancy }) => !vacancy || (vacancy.collects && vacancy.isFirstHand))
  }

  /** The pools that collect publications without a member. */
  get vacant(): ReadonlySet<Pool> {
    return this.#pools.collecting
  }

  /** Whether further publications must wait in the log. An at-most-once group drops its oldest instead. */
  get isFull(): boolean {
    return this.acknowledges && (this.#retained !== undefined || this.#isFilledTo(1))
  }

  /** Whether enough of the backlog is free to be worth a read of the log. */
  get hasRoom(): boolean {
    return this.#retained === undefined && !this.#isFilledTo(REFILL_LEVEL)
  }

  #isFilledTo(level: number): boolean {
    return this.waiting >= level * this.#limits.messages || this.#backlog.bytes >= level * this.#limits.bytes
  }

  /** `charges` are those that an earlier dispatcher has counted. */
  push(topic: string, bytes: Uint8Array, now: number, settled?: WorkItem['settled'], charges?: Charges): void {
    this.#add(this.#item(topic, bytes, now, settled, charges), now)
  }

  /** Adds an entry of this node's log. */
  pushEntry(topic: string, bytes: Uint8Array, sequence: number, now: number): void {
    this.#add(this.#item(topic, bytes, now, undefined, undefined, sequence), now)
  }

  #add(item: WorkItem, now: number): void {
    if (this.waiting === 0) this.#progressAt = now
    this.latestTopic = item.topic
    // A replay must not displace other work items. The number of dead letters bounds the excess.
    while (!this.acknowledges && item.settled === undefined && this.#isFilledTo(1))
      this.#ports.dropped(this.#backlog.take()!, 'backlog-full')
    this.#enqueue(item, 'back', now)
  }

  /** Takes over an orphan. It was in this node's memory already, so it displaces nothing. */
  inherit({ publisher, topic, bytes, redeliveries }: Required<AssignedMessage>, now: number): void {
    this.#add({ ...this.#item(topic, bytes, now), publisher, redeliveries }, now)
  }

  #item(
    topic: string,
    bytes: Uint8Array,
    since: number,
    settled?: WorkItem['settled'],
    charges?: Charges,
    sequence?: number
  ): WorkItem {
    return {
      serial: this.#ports.serial(),
      topic,
      bytes,
      sequence,
      settled,
      redeliveries: charges === undefined ? 0 : Math.max(1, charges.retries + charges.crashes),
      declined: undefined,
      charges,
      since,
      assignedAt: 0,
      failedAt: 0,
      dueAt: 0,
      unbatched: charges !== undefined && charges.crashes > 0,
      alone: false,
      ticket: undefined
    }
  }

  join(member: QueueMember, now: number): void {
    const key = memberKey(member.peer, member.member)
    this.acknowledges ||= member.delivery === 'at-least-once'
    if (this.#lost.has(key)) this.reconnected(member.peer, now)
    const known = this.#members.get(key)
    if (known !== undefined && known.removeAt === undefined) return
    const inFlight = known?.inFlight ?? new Map<number, WorkItem>()
    const pool = this.#poolOf(member.pattern)
    const joined: MemberState = {
      ...member,
      key,
      pool,
      worker: pool.nameWorker(member.peer),
      inFlight,
      credit: inFlight.size > 0 ? 0 : 1,
      pulled: false,
      round: 0,
      confirmedRound: 0,
      isHandoverSent: false,
      turn: ++this.#turns,
      crashesSeen: this.#crashes,
      state: 'active',
      probeAt: inFlight.size > 0 ? now : now + QUERY_INTERVAL_MS
    }
    pool.members.add(joined)
    if (known !== undefined) this.#forget(known)
    this.#members.set(key, joined)
    if (pool.vacancy !== undefined) {
      this.awaitedUntil = now + this.#limits.retention
      this.#setVacancy(pool, undefined)
    }
    this.#changed(pool, now)
  }

  #poolOf(pattern: string): Pool {
    const { byPattern } = this.#pools
    if (byPattern.get(pattern) === undefined) {
      this.#hasStaleLanes ||= this.waiting > 0 && (/[*>]/u.test(pattern) || this.#pools.matching(pattern).length > 0)
      byPattern.set(pattern, new Pool(pattern))
    }
    return byPattern.get(pattern)!
  }

  #setVacancy(pool: Pool, vacancy: Vacancy | undefined): void {
    this.#pools.setVacancy(pool, vacancy)
    this.#ports.vacanciesChanged?.()
  }

  /** The pool's members or vacancy have changed, so retries and held work items may have other takers. */
  #changed(pool: Pool, now: number): void {
    this.#reviewAt = now
    if (this.#held.length > 0) this.#heldDueAt = now
    this.#wake(pool)
    this.#ports.poolChanged?.(pool.pattern, pool.collects)
  }

  #wake(pool: Pool): void {
    this.#due.add(pool)
    this.#busy.add(pool)
  }

  /** `failed`: the member was declared dead and did not leave by itself. */
  leave(key: string, failed: boolean, now: number, isAbsent = false): void {
    const member = this.#members.get(key)
    if (member === undefined || member.removeAt !== undefined) return
    const { pool, delivery } = member
    const collects = delivery === 'at-least-once'
    this.awaitedUntil = now + this.#limits.retention
    member.isAbsent = isAbsent
    member.hasLeft = !failed
    member.removeAt = isAbsent ? NEVER : failed ? now : now + LAST_REPORT_MS
    member.lostAt = failed && collects ? now : undefined
    pool.remove(member, now)
    this.#backlog.deleteLane(key)
    if (isAbsent) pool.absent.add(member)
    if (member.inFlight.size > 0) this.#leaving.add(member)
    if (pool.members.size === 0) {
      const retention = Math.max(this.#limits.retention, member.isDurable ? (this.#ports.durableRetention ?? 0) : 0)
      this.#setVacancy(pool, { until: now + retention, collects, isFirstHand: true })
    }
    this.#changed(pool, now)
    if (isAbsent) this.#failOver(member, now)
    else if (failed || member.inFlight.size === 0) this.#remove(member, now)
  }

  /** Reclaims an absent member's assignments if they may be repeated and another member can take them. */
  #failOver(member: MemberState, now: number): void {
    if (member.lostAt === undefined) return
    const canTake = ({ peer, state }: MemberState): boolean => state === 'active' && this.#ports.isSteady!(peer)
    if (member.inFlight.values().some(({ topic }) => this.#pools.members(topic).some(canTake)))
      this.#remove(member, now)
  }

  /** The member's node is no longer absent. If it `hasReturned`, its announcements may still be on their way. */
  endAbsence(key: string, hasReturned: boolean, now: number): void {
    const member = this.#members.get(key)
    if (!member?.isAbsent) return
    member.removeAt = hasReturned ? now + REJOIN_MS : now
    this.#leaving.add(member)
    if (!hasReturned) this.#remove(member, now)
  }

  /** Takes back, without a charge, the assignments that a departed member is known not to have received. */
  recall(key: string, now: number): void {
    const inFlight = this.#members.get(key)?.inFlight
    this.#requeue([...(inFlight?.values() ?? [])], now)
    inFlight?.clear()
  }

  /**
   * Another node reports that the pattern has lost its last member, and collects publications until then. Without
   * `until`, a second call may supply it. Returns whether the report was news.
   */
  vacate(pattern: string, until: number | undefined, now: number): boolean {
    const known = this.#pools.byPattern.get(pattern)
    const isProvisional = until === undefined
    if (known && (isProvisional || !known.vacancy?.isProvisional)) return false
    const bounded = Math.min(until ?? NEVER, now + this.#limits.retention)
    this.collect(pattern, { until: bounded, isFirstHand: false, isProvisional }, now)
    return true
  }

  /** Collects the publications of a pattern that has no member. */
  collect(pattern: string, vacancy: Omit<Vacancy, 'collects'>, now: number): void {
    const pool = this.#poolOf(pattern)
    this.acknowledges = true
    this.#setVacancy(pool, { ...vacancy, collects: true })
    this.#changed(pool, now)
  }

  /** Stops waiting for a member with the pattern. Returns whether there was a vacancy. */
  endVacancy(pattern: string, now: number): boolean {
    const pool = this.#pools.byPattern.get(pattern)
    if (pool?.vacancy === undefined) return false
    this.#setVacancy(pool, undefined)
    this.#pools.byPattern.delete(pattern)
    this.#failing.delete(pool)
    pool.absent.clear()
    this.#changed(pool, now)
    const unmatched = this.#backlog.itemsOf(pattern).filter(({ topic }) => this.#pools.matching(topic).length === 0)
    this.#backlog.deleteLane(pattern)
    for (const item of unmatched) if (this.#backlog.remove(item)) this.#enqueue(item, 'back', now)
    return true
  }

  /**
   * A peer that was declared dead has turned out to be alive, so its members did not crash. The other lost members may
   * have been cut off by the same outage. They all get back their work items that still wait, for as long as a return
   * takes.
   */
  reconnected(peer: string, now: number): void {
    const lost = [...this.#lost.values()]
    const own = lost.filter(({ member }) => member.peer === peer)
    for (const { member, runs } of own) {
      for (const [, item] of runs) {
        item.charges?.acquit((worker) => worker === member.key)
        this.#ports.charged?.(item)
      }
      this.#lost.delete(member.key)
    }
    for (const { member, runs } of new Set([...own, ...lost])) {
      for (const [tag, item] of runs) if (this.#backlog.remove(item)) member.inFlight.set(tag, item)
      if (member.inFlight.size === 0) continue
      this.#members.set(member.key, member)
      this.#leaving.add(member)
    }
    for (const member of this.#leaving) {
      if (member.lostAt === undefined) continue
      if (!member.isAbsent) member.removeAt = now + REJOIN_MS
      if (member.peer === peer) member.lostAt = undefined
    }
  }

  /** The link to the member's node has closed, so assignments and reports may have been lost. */
  unlinked(key: string, now: number): void {
    const member = this.#members.get(key)
    if (member === undefined) return
    member.credit = 0
    // An unanswered probe is repeated by the timer, so that a peer that refuses connections is not dialled in a loop.
    if (member.confirmedRound === member.round) member.probeAt = 0
    this.#wake(member.pool)
    // Reports travel on that link, so the last one of a member that has left cannot arrive any more.
    if (member.hasLeft && member.inFlight.size > 0) this.#remove(member, now)
  }

  /** Members may die together. After a crash, each must answer a probe before it can be charged to the lost work items. */
  #noteCrashes(member: MemberState): void {
    if (member.crashesSeen < this.#crashes) member.credit = member.probeAt = 0
    member.crashesSeen = this.#crashes
  }

  report(peer: string, report: QueueReport, now: number): void {
    const member = this.#members.get(memberKey(peer, report.member))
    if (member === undefined) return
    this.#noteCrashes(member)
    this.#wake(member.pool)
    if (member.state !== report.state) this.#reviewAt = now
    member.state = report.state
    const held = this.#applyOutcomes(member, report, now)
    if (report.complete) this.#reclaim(member, 'disconnected', now, (tag) => tag < report.round && !held.has(tag))
    member.confirmedRound = Math.max(member.confirmedRound, report.round)
    if (report.state === 'closed') this.leave(member.key, false, now)
    // A request from an earlier round crossed an assignment, which the member takes as its answer.
    if (report.want > 0 && report.round === member.round) {
      member.credit = report.want
      member.pulled = true
    }
  }

  /** Returns the tags that the member still holds. */
  #applyOutcomes(member: MemberState, { outcomes }: QueueReport, now: number): Set<number> {
    const held = new Set<number>()
    const returned: WorkItem[] = []
    for (const [tag, outcome, advice] of outcomes) {
      const item = member.inFlight.get(tag)
      if (outcome === 'held') held.add(tag)
      if (item === undefined || outcome === 'held') continue
      member.inFlight.delete(tag)
      if (outcome === 'declined') item.declined = [...(item.declined ?? []), member.key]
      if (outcome === 'failed' && !this.#failed(member, item, advice, now)) continue
      if (outcome !== 'failed' && outcome !== 'done') member.pool.outliers.itemReturned(item.assignedAt)
      if (outcome === 'interrupted' && !this.#judge(item, outcome, member, now)) continue
      if (outcome !== 'done') returned.push(item)
      else this.#done(member, item, now)
    }
    this.#requeue(returned, now)
    return held
  }

  #done({ pool: { outliers }, worker }: MemberState, item: WorkItem, now: number): void {
    this.#progressAt = now
    if (!outliers.isProven(worker)) this.#reviewAt = now
    outliers.itemSucceeded(worker, item.assignedAt)
    outliers.succeeded(worker, now)
    item.settled?.()
    this.#ports.finished?.(item)
  }

  /** Charges a failure to the member, its pool and the work item. Returns whether the work item runs again. */
  #failed(member: MemberState, item: WorkItem, advice: RetryAdvice | undefined, now: number): boolean {
    const { worker, peer } = member
    const { outliers } = member.pool
    const pool = (): Set<string> => workersOf(member)
    this.#failing.add(member.pool)
    const wasFailing = outliers.isFailing(now)
    item.failedAt = now
    // A work item that has failed before says little about the member.
    const duration = item.charges?.retries || item.charges?.outage ? undefined : outliers.failed(worker, now, pool)
    outliers.itemFailed(worker, item.serial, item.assignedAt, now, pool)
    if (duration !== undefined || outliers.isFailing(now) !== wasFailing) this.#reviewAt = now
    if (duration !== undefined && !outliers.isFailing(now)) this.#ports.ejected(peer, duration)
    const failure = { advice, worker, ranMs: now - item.assignedAt, isPoolFailing: outliers.isFailing(now) }
    // By default another member gets the work item at once.
    const policy = publicationPolicy(this.#limits.maxRetries, 0)
    const delay = (item.charges ??= new Charges()).fail(failure, policy, now, NO_JITTER)
    item.dueAt = now + (delay ?? 0)
    return this.#charged(item, delay === undefined ? 'ERR_MAX_RETRIES' : undefined, now)
  }

  /** Charges an attempt that may have started. Returns whether the work item runs again. */
  #judge(item: WorkItem, outcome: Outcome, { key }: MemberState, now: number): boolean {
    const { maxRetries, maxCrashes } = this.#limits
    // The free losses bound an assignment that never arrives. Crashes have their own limit, and may be taken back.
    const limits = { maxRetries, maxCrashes, durable: outcome === 'crashed', repeatable: true }
    const verdict = (item.charges ??= new Charges()).judge(outcome, key, now, limits)
    // A work item in a batch may only have been prefetched, so that crash cannot be the deciding one.
    const isPoison = verdict === 'poison' && item.alone
    return this.#charged(item, isPoison ? 'ERR_POISON' : verdict === 'exhausted' ? 'ERR_MAX_RETRIES' : undefined, now)
  }

  /** Gives the work item up if there is a `code`. Returns whether it runs again. */
  #charged(item: WorkItem, code: QueueFailure | undefined, now: number): boolean {
    item.redeliveries++
    this.#ports.charged?.(item)
    if (code === undefined) return true
    this.#progressAt = now
    this.#ports.gaveUp(item, code)
    return false
  }

  /** Assigns waiting work items to the members that have credit. Members on the peer `avoid` are a last resort. */
  dispatch(now: number, avoid?: string): void {
    this.#reassignLanes(now)
    const pools = this.#takeDue()
    const members = pools.flatMap((pool) => eligible(pool, avoid)).sort((a, b) => a.turn - b.turn)
    for (const pool of pools) for (const member of pool.members) this.#noteCrashes(member)
    if (this.waiting > 0 && this.isProbing(now)) this.#probePools(members, now)
    const distant = this.#distant(members, now)
    // Idle loops do not show that a member has CPU time, so near members must ask again for the shares of distant ones.
    const share = Math.ceil(this.waiting / Math.min(members.length, MAX_NEAR_SPLIT * (members.length - distant.size)))
    for (const member of members) {
      // Its own lane has the work items that other members have failed or declined.
      const allowed = distant.has(member) ? Math.min(share, this.#backlog.lengthOf(member.key)) : share
      const limit = member.pool.outliers.isFailing(now) ? 0 : Math.min(member.credit, allowed)
      const messages = limit > 0 && this.#mayTake(member) ? this.#take(member, limit, true, now) : []
      if (messages.length > 0) this.#send(member, 'work', messages, now)
      else if (member.pulled) this.#send(member, 'empty', [], now)
    }
    for (const pool of pools) {
      let isBusy = this.#backlog.lengthOf(pool.pattern) > 0
      for (const member of pool.members) {
        const waiting = this.#waitingFor(member)
        if (member.inFlight.size + waiting === 0) continue
        isBusy = true
        if (now >= member.probeAt) this.#query(member, now)
        // It was passed over, for example because of its link, its distance or an ejection.
        if (member.credit > 0 && waiting > 0) this.#due.add(pool)
      }
      if (!isBusy) this.#busy.delete(pool)
    }
  }

  /** The due pools, and the pools that compete with them for their oldest work items. */
  #takeDue(): Pool[] {
    const pools = new Set(this.#isSweepDue ? this.#busy : this.#due)
    this.#isSweepDue = false
    this.#due.clear()
    for (const { pattern } of this.#pools.byPattern.size > 1 ? [...pools] : []) {
      const oldest = this.#backlog.first(pattern)
      if (oldest !== undefined) for (const pool of this.#pools.matching(oldest.topic)) pools.add(pool)
    }
    return [...pools]
  }

  #query(member: MemberState, now: number): void {
    // Probes would only pile up behind an assignment that is still in transit.
    if (member.confirmedRound >= member.round || !this.#ports.isTransferring?.(member.peer))
      this.#send(member, 'probe', [], now)
  }

  /**
   * Returns the members that must leave new work items to nearer ones for now, and sorts `members` so that the nearest
   * come first. Equally near members keep their turns.
   */
  #distant(members: MemberState[], now: number): ReadonlySet<MemberState> {
    if (this.waiting === 0 || members.length < 2) return NO_MEMBERS
    const distances = members.map(({ peer }) => this.#ports.distance?.(peer) ?? LAN_MS)
    // A member on this node shares with its neighbours, because it competes with the dispatcher for the CPU.
    const floor = Math.min(LAN_MS, ...distances.filter((distance) => distance > 0))
    if (distances.every((distance) => spillDelay(floor, distance) === 0)) return NO_MEMBERS
    const ranked = members
      .map((member, index) => ({ member, distance: Math.max(floor, distances[index]!) }))
      .sort((a, b) => a.distance - b.distance)
    const nearest = new Map<Pool, number>()
    for (const { member, distance } of ranked)
      if (!nearest.has(member.pool) && this.#isAble(member, now)) nearest.set(member.pool, distance)
    // A backlog that is half full would soon block its publishers, or drop work items.
    const isFilling = this.#isFilledTo(1 / 2)
    const delays = new Map<MemberState, number>()
    const distant = new Set<MemberState>()
    let wait = NEVER
    for (const { member, distance } of ranked) {
      const oldest = this.#backlog.first(member.pattern)
      const near = oldest ? this.#pools.matching(oldest.topic).flatMap((pool) => nearest.get(pool) ?? []) : []
      const delay = near.length === 0 ? 0 : spillDelay(Math.min(...near), distance)
      delays.set(member, delay)
      const left = delay === 0 || isFilling ? 0 : oldest!.since + delay - now
      if (left <= 0) continue
      distant.add(member)
      if (member.credit > 0) wait = Math.min(wait, left)
    }
    if (wait < NEVER) this.#ports.dispatchAfter(Math.ceil(wait), 'spill')
    members.sort((a, b) => delays.get(a)! - delays.get(b)!)
    return distant
  }

  /** Whether it is worth waiting for the member. */
  #isAble(member: MemberState, now: number): boolean {
    return member.state === 'active' && !member.pool.outliers.isFailing(now) && !this.#isEjected(member, now)
  }

  /** A probe comes from its member's own lanes, so it follows the rules for retries. */
  #probePools(members: MemberState[], now: number): void {
    const patience = lastRetryPatience(this.#backlog.length)
    const describe = ({ charges, redeliveries: runs }: WorkItem): ProbeCandidate => ({
      runs,
      isLast: charges?.isLast(this.#limits.maxRetries) ?? this.#limits.maxRetries === 0,
      patience
    })
    const idle = members.filter((one) => one.pool.outliers.isFailing(now) && one.credit > 0 && this.#mayTake(one))
    const wasProbed = ({ pool, worker }: MemberState): number => Number(pool.outliers.isEjected(worker, now))
    for (const member of idle.sort((a, b) => wasProbed(a) - wasProbed(b))) {
      const items = (): WorkItem[] => this.#backlog.itemsOf(member.key, member.pattern)
      const item = member.pool.outliers.nextProbe(now, items, describe, () => workersOf(member))
      if (item === undefined) continue
      this.#backlog.remove(item)
      this.#send(member, 'work', [this.#assign(member, item, now)], now)
      item.alone = true
    }
    this.#ports.dispatchAfter(PROBE_POLL_MS)
  }

  /** Stops assigning log entries, because the next process of this node will find them on disk. */
  retainEntries(): void {
    this.#hasStaleLanes ||= this.#retained === undefined
    this.#retained ??= []
  }

  /**
   * Splits the backlog among the members regardless of credit, because the publisher `self` is stopping. Returns the
   * number of work items whose handover is unconfirmed; call it again until that is 0. If the log `isStored`, its
   * entries in flight are not handed over, and count until they end.
   */
  handOver(now: number, self: string, isStored: boolean): number {
    // These work items cannot move again, so they avoid the members that are likely to fail them.
    const isFit = (one: MemberState): boolean =>
      one.state === 'active' && !one.pool.outliers.isSuspect(one.worker) && !this.#isEjected(one, now)
    const takersOf = (pool: Pool): MemberState[] => preferring(eligible(pool, self), isFit)
    this.#reassignLanes(now)
    this.#review(now, (member) => takersOf(member.pool).includes(member))
    const members = [...this.#busy].flatMap((pool) => eligible(pool, self)).sort((a, b) => a.turn - b.turn)
    const takers = new Set(this.#busy.values().flatMap(takersOf))
    const share = Math.ceil(this.waiting / takers.size)
    let unconfirmed = 0
    for (const member of members) {
      const stored = isStored ? [...member.inFlight.values()].filter(({ sequence }) => sequence).length : 0
      if (member.confirmedRound === member.round || !member.isHandoverSent) {
        const messages = takers.has(member) ? this.#take(member, share, false, now) : []
        const mustKeep = member.inFlight.size > stored && !member.isHandoverSent
        if (messages.length > 0 || mustKeep) this.#send(member, 'handover', messages, now)
      }
      if (member.confirmedRound < member.round) unconfirmed += member.inFlight.size + this.#waitingFor(member)
      else unconfirmed += stored
    }
    return unconfirmed
  }

  /** Expires departed members and their patterns, and reports a backlog that does not move. */
  tick(now: number): void {
    const { expiries, lingering } = this.#pools
    this.#isSweepDue = true
    for (const member of this.#leaving) {
      if (now >= member.removeAt!) this.#remove(member, now)
      else if (member.isAbsent) this.#failOver(member, now)
    }
    for (const [key, { until }] of this.#lost) if (now >= until) this.#lost.delete(key)
    while (now >= expiries.next) this.endVacancy(expiries.first!.pattern, now)
    if (this.waiting + this.#members.size === 0) for (const { pattern } of lingering) this.endVacancy(pattern, now)
    for (const pool of this.#failing) if (!pool.outliers.hasFailures) this.#failing.delete(pool)
    const isFailing = this.waiting > 0 && this.#isFailing(now)
    if (isFailing) this.#reportWait('failing', now)
    const reason = this.#waitReason(now)
    if (reason !== undefined && !(isFailing && reason === 'no-progress')) this.#reportWait(reason, now)
  }

  #reportWait(reason: QueueWaitReason, now: number): void {
    const reportedAt = this.#reportedAt.get(reason) ?? Number.NEGATIVE_INFINITY
    if (reportedAt >= this.#progressAt || now - reportedAt < STALL_LIMIT_MS) return
    this.#reportedAt.set(reason, now)
    this.#ports.stalled(reason, this.waiting)
  }

  /** Ends the group because its publisher stops. The log entries in flight stay unfinished. */
  close(): void {
    for (const item of [...this.#backlog.clear(), ...(this.#retained ?? [])]) this.#ports.dropped(item, 'closed')
    for (const item of this.#release()) this.#ports.dropped(item, item.redeliveries > 0 ? 'closed' : 'filtered')
    for (const { inFlight, isHandoverSent, removeAt, confirmedRound } of this.#members.values()) {
      for (const [tag, item] of inFlight) {
        // Tags and rounds share their numbers, so a tag above the confirmed round may never have arrived.
        if ((removeAt !== undefined && !isHandoverSent) || tag > confirmedRound) this.#ports.dropped(item, 'closed')
        else item.settled?.('closed')
      }
    }
  }

  #waitReason(now: number): QueueWaitReason | undefined {
    const isUnserved = ({ pattern, vacancy }: Pool): boolean => {
      const oldest = vacancy && this.#backlog.first(pattern)
      return oldest !== undefined && !this.serves(oldest.topic)
    }
    if (this.#backlog.lengthOf(VACANT_LANE) > 0 || this.#busy.values().some(isUnserved))
      return this.#ports.isJoined?.() === false ? undefined : 'no-members'
    if (this.acknowledges && this.#isFilledTo(1)) return 'backlog-full'
    return this.waiting > 0 && now - this.#progressAt >= STALL_LIMIT_MS ? 'no-progress' : undefined
  }

  /** An ejection applies only while another member can do the work. */
  #isEjected({ pool: { outliers, members }, worker }: MemberState, now: number): boolean {
    if (!outliers.isEjected(worker, now) || outliers.isFailing(now)) return false
    return members.values().some((other) => other.state === 'active' && !outliers.isEjected(other.worker, now))
  }

  #waitingFor({ key, pattern }: MemberState): number {
    return this.#backlog.lengthOf(key) + this.#backlog.lengthOf(pattern)
  }

  #mayTake(member: MemberState): boolean {
    if (member.inFlight.values().some(({ charges }) => charges?.isSuspect(this.#limits.maxCrashes))) return false
    return this.#waitingFor(member) > 0 && this.#ports.writable(member.peer)
  }

  #take(member: MemberState, limit: number, isolate: boolean, now: number): AssignedMessage[] {
    const isEjected = this.#isEjected(member, now)
    // Only different work items show whether the pool is failing, so retries wait until new work items have decided that.
    const newFirst = member.pool.outliers.hasStreak && !isEjected
    const messages: AssignedMessage[] = []
    const maxBytes = this.#ports.batchBytes?.(member.peer) ?? MAX_BATCH_BYTES
    const delayed: WorkItem[] = []
    let size = 0
    while (messages.length < limit) {
      const item =
        (newFirst ? this.#backlog.take(member.pattern) : undefined) ??
        this.#backlog.take(member.key) ??
        (isEjected ? undefined : this.#backlog.take(member.pattern))
      if (item === undefined) break
      const isLast = item.charges?.isLast(this.#limits.maxRetries) === true
      if (isLast && now < item.failedAt + member.pool.outliers.lastRetryDelay(now)) {
        delayed.push(item)
        continue
      }
      size += item.bytes.length
      const isolated = isolate && item.unbatched
      if ((isolated || size > maxBytes) && messages.length > 0) {
        this.#enqueue(item, 'front', now)
        break
      }
      messages.push(this.#assign(member, item, now))
      if (isolated) break
    }
    if (delayed.length > 0) {
      const failedAt = delayed.reduce((first, item) => Math.min(first, item.failedAt), now)
      this.#requeue(delayed, now)
      this.#ports.dispatchAfter(failedAt + member.pool.outliers.lastRetryDelay(now) - now)
    }
    if (messages.length === 1) member.inFlight.get(messages[0]!.tag)!.alone = true
    return messages
  }

  #assign(member: MemberState, item: WorkItem, now: number): AssignedMessage {
    const tag = this.#ports.serial()
    member.inFlight.set(tag, item)
    item.assignedAt = now
    item.alone = false
    const { redeliveries, topic, bytes, publisher } = item
    const message = { tag, redeliveries, topic, bytes }
    return publisher === undefined ? message : { ...message, publisher }
  }

  #send(member: MemberState, mode: QueueAssignment['mode'], messages: AssignedMessage[], now: number): void {
    member.pulled = false
    if (mode !== 'empty') {
      member.round = this.#ports.serial()
      member.credit = 0
    }
    if (mode === 'probe') member.probeAt = now + QUERY_INTERVAL_MS
    member.isHandoverSent ||= mode === 'handover'
    if (messages.length > 0) member.turn = ++this.#turns
    this.#ports.send(member.peer, { member: member.member, round: member.round, mode, messages })
  }

  #remove(member: MemberState, now: number): void {
    const { key, inFlight, lostAt } = member
    if (lostAt !== undefined && inFlight.size > 0) {
      const isLastCrash = ({ alone, charges }: WorkItem): boolean =>
        alone && (charges?.crashes ?? 0) + 1 >= this.#limits.maxCrashes
      // A dead letter cannot be taken back, so it waits for evidence that this node's own network works.
      if (now < lostAt + STALL_LIMIT_MS && inFlight.values().some(isLastCrash) && this.#ports.isolated()) return
      this.#lost.set(key, { member, runs: [...inFlight], until: lostAt + this.#limits.retention })
      this.#crashes++
      this.#isSweepDue = true
    }
    this.#forget(member)
    this.#ports.removed?.(member)
    this.#reclaim(member, lostAt === undefined ? 'interrupted' : 'crashed', now, () => true)
  }

  #forget(member: MemberState): void {
    const { key, pool } = member
    this.#members.delete(key)
    this.#leaving.delete(member)
    member.isAbsent = false
    if (pool.absent.delete(member)) this.#ports.poolChanged?.(pool.pattern, pool.collects)
  }

  /** Takes back assignments whose outcome the member has not reported. */
  #reclaim(member: MemberState, outcome: Outcome, now: number, isLost: (tag: number) => boolean): void {
    const items: WorkItem[] = []
    for (const [tag, item] of member.inFlight) {
      if (!isLost(tag)) continue
      member.inFlight.delete(tag)
      if (member.delivery !== 'at-least-once') this.#ports.dropped(item, 'member-lost')
      else if (this.#judge(item, outcome, member, now)) {
        // A work item that keeps getting lost on its way, for example for its size, must not hold up the others.
        if (outcome === 'disconnected' && item.unbatched) this.#enqueue(item, 'back', now)
        else items.push(item)
        item.unbatched ||= outcome !== 'interrupted'
      }
    }
    this.#requeue(items, now)
  }

  #requeue(items: WorkItem[], now: number): void {
    for (const item of items.sort((a, b) => b.serial - a.serial)) this.#enqueue(item, 'front', now)
  }

  /** `isTaker` selects the members that share a handover. */
  #enqueue(item: WorkItem, end: 'front' | 'back', now: number, isTaker?: MemberTest): void {
    const { topic, declined, charges, redeliveries, settled } = item
    const pools = this.#pools.matching(topic)
    const hasFailed = charges !== undefined && (charges.failedOn.length > 0 || charges.lastOn !== undefined)
    const suitsAll = declined === undefined && !hasFailed && item.publisher === undefined
    const lanes = suitsAll ? pools.map(({ pattern }) => pattern) : this.#retryLanes(item, now, isTaker)
    for (const pool of pools) this.#wake(pool)
    if (this.#retained !== undefined && item.sequence !== undefined) this.#retained.push(item)
    else if (lanes.length > 0) this.#backlog.add(item, lanes, end)
    else if (pools.some(({ vacancy }) => vacancy)) this.#backlog.add(item, [REVIEW_LANE, VACANT_LANE], end)
    else if (this.#hold(item, now)) return
    else if (hasFailed) this.#ports.gaveUp(item, 'ERR_NO_RESPONDERS')
    else if (declined === undefined || redeliveries > 0 || settled !== undefined)
      this.#ports.dropped(item, 'no-members')
    // A new work item that every member declined is not a loss, unless a member that has left may have wanted it.
    else if (item.heldUntil !== undefined) this.#ports.dropped(item, 'filtered')
    else this.#ports.finished?.(item)
  }

  /** A work item keeps its first deadline. One with `settled` is stored elsewhere, so its owner decides. */
  #hold(item: WorkItem, now: number): boolean {
    if (item.declined === undefined || item.settled !== undefined) return false
    if (now < this.awaitedUntil) item.heldUntil ??= this.awaitedUntil
    const { heldUntil = 0 } = item
    if (now >= heldUntil || this.#held.length >= this.#limits.messages || this.#held.bytes >= this.#limits.bytes)
      return false
    this.#held.add(item, [], 'back')
    this.#heldDueAt = Math.min(this.#heldDueAt, heldUntil)
    return true
  }

  #release(): WorkItem[] {
    this.#heldDueAt = NEVER
    return this.#held.clear()
  }

  /** The lanes of an orphan, or of a work item that was failed or declined. Empty if no member could ever take it. */
  #retryLanes(
    { topic, declined, charges, failedAt, dueAt, publisher }: WorkItem,
    now: number,
    isTaker: MemberTest | undefined
  ): string[] {
    const matching = this.#pools
      .members(topic)
      .filter(({ key }) => !declined?.includes(key))
      .filter(({ peer }) => publisher === undefined || this.#ports.takesOrphans?.(peer, publisher, topic))
    if (matching.length === 0) return []
    const able = preferring(matching, isTaker ?? ((one) => one.state === 'active'))
    const { failedOn = [], lastOn } = charges ?? {}
    const { members, until } =
      now < dueAt
        ? { members: [], until: dueAt }
        : failedOn.length > 0
          ? this.#chooseForRetry(able, failedOn, failedAt, now)
          : { members: preferring(able, (one) => !this.#isEjected(one, now)), until: NEVER }
    const others = preferring(members, ({ worker }) => worker !== lastOn)
    this.#reviewAt = Math.min(this.#reviewAt, until)
    // A handover cannot wait for the retry delay.
    return [REVIEW_LANE, ...(isTaker !== undefined && members.length === 0 ? able : others).map(({ key }) => key)]
  }

  /**
   * Returns the members that may retry a work item now, and when to choose again. The work item waits for a member that
   * has not failed it, even a busy one. Each wait is bounded, and doubles with every failure of the work item.
   */
  #chooseForRetry(
    members: MemberState[],
    failedOn: readonly string[],
    failedAt: number,
    now: number
  ): { members: MemberState[]; until: number } {
    const after = (base: number, max?: number): number => failedAt + backoff(base, failedOn.length - 1, max)
    const isProven = ({ pool, worker }: MemberState): boolean => pool.outliers.isProven(worker)
    const admitted = preferring(members, (one) => !this.#isEjected(one, now))
    // Until another member has finished a work item, an ejection may be the fault of the work items.
    const usable = admitted.some(isProven) ? admitted : members
    const untried = usable.filter(({ worker }) => !failedOn.includes(worker))
    if (untried.length > 0) {
      const until = after(this.#limits.retention)
      if (now >= until) return { members: usable, until: NEVER }
      const isOnOtherHost = ({ peer }: MemberState): boolean => !failedOn.some((one) => one.startsWith(`${peer} `))
      const preferred = preferring(untried, (one) => admitted.includes(one))
      return { members: preferring(preferred, isOnOtherHost), until }
    }
    let until = after(RETRY_BASE, RETRY_MAX)
    if (!usable.some(isProven)) {
      // The member that did the work may be restarting.
      for (const { departed, outliers } of new Set(usable.map(({ pool }) => pool)))
        for (const [worker, leftAt] of departed)
          if (outliers.isProven(worker)) until = Math.max(until, leftAt + STALL_LIMIT_MS)
    }
    return now < until ? { members: [], until } : { members: preferring(usable, isProven), until: NEVER }
  }

  #review(now: number, isTaker?: MemberTest): void {
    this.#reviewAt = NEVER
    const items = Array.from({ length: this.#backlog.lengthOf(REVIEW_LANE) }, () => this.#backlog.take(REVIEW_LANE)!)
    for (const item of items) this.#enqueue(item, 'back', now, isTaker)
  }

  /** It runs before a dispatch, so that many changes of members share one pass. */
  #reassignLanes(now: number): void {
    if (this.#hasStaleLanes) for (const item of this.#backlog.clear()) this.#enqueue(item, 'back', now)
    this.#hasStaleLanes = false
    if (now >= this.#reviewAt) this.#review(now)
    if (now >= this.#heldDueAt) for (const item of this.#release()) this.#enqueue(item, 'back', now)
  }
}

/** The pool's members that take work. Those on the peer `avoid` are a last resort. */
function eligible({ members }: Pool, avoid: string | undefined): MemberState[] {
  const taking = [...members].filter(({ state }) => state !== 'draining')
  return avoid === undefined ? taking : preferring(taking, ({ peer }) => peer !== avoid)
}

/** The names of the member and of the active members in its pool. */
function workersOf({ worker, pool }: MemberState): Set<string> {
  return new Set([worker, ...pool.members.values().flatMap((one) => (one.state === 'active' ? [one.worker] : []))])
}

/** The items that pass the test, or all items if none does. */
function preferring<T>(items: T[], test: (item: T) => boolean): T[] {
  const passed = items.filter(test)
  return passed.length > 0 ? passed : items
}
