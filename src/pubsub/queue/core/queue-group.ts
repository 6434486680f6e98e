/** Publisher-side state machine that assigns publications to the members of a queue group. */

import type { RetryAdvice } from '../../../../protocols/errors.ts'
import { MAX_BATCH_BYTES } from '../../../../protocols/publish-subscribe/constants.ts'
import type { AssignedMessage, QueueAssignment, QueueReport } from '../../../../protocols/publish-subscribe/messages.ts'
import { LAN_MS, spillDelay } from '../../../base/core/locality.ts'
import { backoff, NO_JITTER, RETRY_BASE, RETRY_MAX } from '../../../base/core/retry.ts'
import { matches } from '../../../base/core/topic-pattern.ts'
import { Charges, type Outcome, STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'
import { PROBE_INTERVAL_MS, PROBE_POLL_MS, type ProbeCandidate } from '../../../routing/core/failure-streak.ts'
import { OutlierDetector } from '../../../routing/core/outlier-detector.ts'
import type { QueueInterest } from '../../core/interest.ts'
import {
  lastRetryPatience,
  publicationPolicy,
  type QueueDropReason,
  type QueueGroupLimits,
  type QueueGroupStatus,
  type QueueWaitReason
} from '../../core/queue-types.ts'
import type { AbsentBacklog } from '../../core/route.ts'
import { type Consumer, MAX_GROWTH, type RemoteObstacle, weightOf } from '../../core/waits.ts'
import { QueueBacklog, type WorkItem } from './queue-backlog.ts'
import { type UnreadPublication, UnreadPublications } from './unread-publications.ts'
import { WorkerIdentities } from './worker-identities.ts'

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
  /** Whether an absent member's work may move to the peer. */
  isSteady?(peer: string): boolean
  /** Whether the peer's members take the orphans of that publisher. */
  takesOrphans?(peer: string, publisher: string, topic: string): boolean
  dropped(item: WorkItem, reason: QueueDropReason): void
  /** The work item is not assigned again, and must become a dead letter. */
  gaveUp(item: WorkItem, code: QueueFailure): void
  /** The work item's `charges` may have changed. */
  charged?(item: WorkItem): void
  /** `dispatch` must be called again within `delay` ms. Each purpose has its own timer, so that neither delays the other. */
  dispatchAfter(delay: number, purpose?: 'spill'): void
  stalled(reason: QueueWaitReason, messages: number): void
  ejected(peer: string, duration: number): void
  vacanciesChanged(): void
}

export type QueueFailure = 'ERR_MAX_RETRIES' | 'ERR_POISON' | 'ERR_NO_RESPONDERS'

export interface QueueMember extends QueueInterest {
  readonly peer: string
}

interface MemberState extends QueueMember {
  readonly key: string
  /** The judge of the members with its pattern, and its identity there. */
  readonly judge: OutlierDetector<string>
  readonly worker: string
  /** Unfinished assignments by tag. */
  readonly inFlight: Map<number, WorkItem>
  /** Messages that the next assignment may carry. */
  credit: number
  /** The member is waiting for an answer to its request. */
  pulled: boolean
  round: number
  confirmedRound: number
  isHandoverSent: boolean
  state: QueueReport['state']
  /** When to ask the member what it holds, if it holds or could take anything. */
  probeAt: number
  /** Set when the member leaves the view: when its assignments are reclaimed. */
  removeAt: number | undefined
  /** When its node was declared dead. Undefined if it left by itself, or if its node has returned. */
  lostAt: number | undefined
  /** Its node is reconnecting. The group collects for it, and it keeps the assignments that cannot move. */
  isAbsent?: boolean
  /** It has left by itself. */
  hasLeft?: boolean
}

/** A pattern that has lost its last member. */
interface Vacancy {
  readonly until: number
  /** The reporting node's clock is still being read. Announcing a guess would prolong the vacancy at other nodes. */
  readonly isProvisional?: boolean
  /** The member was at least once, so new publications wait for its successor. */
  readonly collects: boolean
  /** This node knew the member. Otherwise another node has reported the vacancy. */
  readonly isFirstHand: boolean
}

/** How often a member is asked what it holds. This frame is unrelated to the probes of a failing pool. */
const QUERY_INTERVAL_MS = 5_000
/** Near members get at least one part in this many of the backlog at a time, however many members are distant. */
const MAX_NEAR_SPLIT = 4
const NEVER = Number.POSITIVE_INFINITY
const NO_MEMBERS: ReadonlySet<never> = new Set()
/** A member's last report can arrive after the news that it has left. */
const LAST_REPORT_MS = 1_000
/** When an outage ends, how long after the first peer the others may take to return to the view. */
const REJOIN_MS = 10_000
/** Lanes that no member reads: work items that were failed or declined, and work items that no member matches. */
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
 * Invariant: a work item is in the backlog, held, or in flight to exactly one member.
 */
export class QueueGroup implements Consumer {
  readonly #limits: QueueGroupLimits
  readonly #ports: QueueGroupPorts
  /** Has a lane for each pattern, and one for each member for the work items that other members failed or declined. */
  readonly #backlog = new QueueBacklog()
  /** The work items that all members have declined, while a member that has left may return. They block nothing. */
  readonly #held = new QueueBacklog()
  #heldDueAt = NEVER
  readonly #unread: UnreadPublications
  readonly #identities = new WorkerIdentities()
  /** By pattern. A judge outlasts its members while the pattern is vacant. */
  readonly #judges = new Map<string, OutlierDetector<string>>()
  /** The member that was served longest ago comes first. */
  readonly #members = new Map<string, MemberState>()
  /** The assignments of members that were declared dead. If a member returns, its runs are adopted. */
  readonly #lost = new Map<string, { member: MemberState; runs: [tag: number, item: WorkItem][]; until: number }>()
  readonly #vacant = new Map<string, Vacancy>()
  #patterns: string[] = []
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
    this.#unread = new UnreadPublications(limits)
  }

  get waiting(): number {
    return this.#backlog.length
  }

  /** Whether the group holds no state worth keeping. */
  get obsolete(): boolean {
    return this.#members.size === 0 && this.#vacant.size === 0
  }

  /** Whether `tick` has anything to watch. */
  get active(): boolean {
    if (this.waiting + this.#held.length + this.#unread.size + this.#vacant.size + this.#lost.size > 0) return true
    return this.#members.values().some(({ inFlight, removeAt }) => inFlight.size > 0 || removeAt !== undefined)
  }

  status(now: number): QueueGroupStatus {
    const members = this.#present()
    const ejected = members.filter((member) => this.#isEjected(member, now)).length
    const stalledFor = this.waiting > 0 ? now - this.#progressAt : 0
    const isFailing = members.some(({ judge }) => judge.failingFor(now) >= PROBE_INTERVAL_MS)
    return { active: members.length - ejected, ejected, stalledFor, isFailing }
  }

  /** Whether some members get only probes. */
  isProbing(now: number): boolean {
    return this.#judges.values().some((judge) => judge.isFailing(now))
  }

  /** The current members whose pattern matches the topic. */
  membersFor(topic: string): QueueMember[] {
    return this.#present().filter(({ pattern }) => matches(pattern, topic))
  }

  /** The peers that have yet to confirm their latest assignment. */
  get unconfirmedPeers(): string[] {
    return this.#present()
      .filter(({ round, confirmedRound }) => confirmedRound < round)
      .map(({ peer }) => peer)
  }

  has(key: string): boolean {
    return this.#members.has(key)
  }

  /** Whether a current member matches the topic. */
  serves(topic: string): boolean {
    return this.#patterns.some((pattern) => matches(pattern, topic))
  }

  /** Whether publications of the topic belong in the backlog. */
  wants(topic: string): boolean {
    return this.wanted.some((pattern) => matches(pattern, topic))
  }

  absentBacklog(topic: string): AbsentBacklog {
    if (!this.#absent().some(({ pattern }) => matches(pattern, topic))) return undefined
    return this.#full ? 'full' : 'open'
  }

  #absent(): IteratorObject<MemberState> {
    return this.#members.values().filter(({ isAbsent }) => isAbsent)
  }

  /** The patterns whose publications belong in the backlog. */
  get wanted(): string[] {
    return [
      ...this.#patterns,
      ...this.#collecting().map(([vacant]) => vacant),
      ...this.#absent().map(({ pattern }) => pattern)
    ]
  }

  /** Whether the group counts as a subscription. A publisher that has never seen a member does not rely on one. */
  counts(topic: string): boolean {
    if (this.serves(topic)) return true
    return this.#collecting().some(([pattern, { isFirstHand }]) => isFirstHand && matches(pattern, topic))
  }

  /** The patterns that collect publications without a member, once their end is known. */
  vacancies(): [pattern: string, until: number][] {
    return Array.from(
      this.#collecting().filter(([, { isProvisional }]) => !isProvisional),
      ([pattern, { until }]) => [pattern, until]
    )
  }

  #collecting(): IteratorObject<[string, Vacancy]> {
    return this.#vacant.entries().filter(([, { collects }]) => collects)
  }

  /** Whether publishers of the topic must wait. A pattern without a member never makes them wait. */
  blocks(topic: string): boolean {
    return this.#congested && this.serves(topic)
  }

  get headroom(): number {
    const { messages, bytes } = this.#limits
    return Math.max(
      0,
      Math.min(weightOf(0, MAX_GROWTH * messages - this.waiting), MAX_GROWTH * bytes - this.#backlog.bytes)
    )
  }

  get consumed(): number {
    return this.#backlog.consumed
  }

  members(): RemoteObstacle[] {
    const names = new Map(this.#present().map(({ peer, queue }) => [peer, queue]))
    return Array.from(names, ([peer, name]) => ({ peer, via: 'queue', name }))
  }

  /** Whether making room would drop a work item that a current member is owed at least once. */
  get #congested(): boolean {
    if (!this.#full || this.#backlog.lengthOf(VACANT_LANE) === this.waiting) return false
    return this.#present().some(({ delivery }) => delivery === 'at-least-once')
  }

  get #full(): boolean {
    return this.waiting >= this.#limits.messages || this.#backlog.bytes >= this.#limits.bytes
  }

  /** `charges` are those that an earlier dispatcher has counted. */
  push(topic: string, bytes: Uint8Array, now: number, settled?: WorkItem['settled'], charges?: Charges): void {
    const item = this.#item(topic, bytes, now, settled, charges)
    if (this.waiting === 0) this.#progressAt = now
    this.latestTopic = topic
    // A replay must not displace other work items. The number of dead letters bounds the excess.
    while (this.#full && settled === undefined) {
      const oldest = this.#backlog.take(VACANT_LANE) ?? (this.#congested ? undefined : this.#backlog.take())
      if (oldest === undefined) break
      this.#ports.dropped(oldest, 'backlog-full')
    }
    this.#enqueue(item, 'back', now)
  }

  /** The members that a totally ordered publication may name. An absent member reads it from the log if it returns. */
  candidatesFor(topic: string): (QueueMember & Pick<MemberState, 'isAbsent'>)[] {
    const present = this.membersFor(topic)
    return present.length > 0 ? present : [...this.#absent()].filter(({ pattern }) => matches(pattern, topic))
  }

  /** Keeps the copy until it `wasRead`, in case its member leaves first. */
  keepUnread(member: QueueMember, copy: UnreadPublication, now: number): void {
    this.#unread.add(copy)
    if (this.has(copy.member)) this.#evictUnread(now)
    else this.#reclaimUnread(member, [copy], now)
  }

  /** A member reads in log order, so it has missed the earlier copies, for example because it began to read after them. */
  wasRead(member: QueueMember, copy: UnreadPublication, now: number): void {
    this.#reclaimUnread(member, this.#unread.before(copy), now)
    this.#unread.delete(copy)
  }

  /** A present member reports its own gap if it falls behind the log. */
  #evictUnread(now: number): void {
    for (const { member, topic, bytes } of this.#unread.evict(now))
      if (this.#members.get(member)?.isAbsent) this.#ports.dropped(this.#item(topic, bytes, now), 'backlog-full')
  }

  /** The member may have read them, because its acknowledgements can be lost. */
  #reclaimUnread({ delivery }: QueueMember, copies: readonly UnreadPublication[], now: number): void {
    for (const copy of copies) {
      this.#unread.delete(copy)
      if (delivery === 'at-least-once') this.push(copy.topic, copy.bytes, now)
      else this.#ports.dropped(this.#item(copy.topic, copy.bytes, now), 'member-lost')
    }
  }

  /** A new member replaces the absent ones where they have left a topic without any member. */
  #succeedAbsent({ pattern }: QueueMember, now: number): void {
    const isUnserved = ({ topic }: UnreadPublication): boolean => matches(pattern, topic) && !this.serves(topic)
    for (const member of this.#absent())
      if (member.lostAt !== undefined) this.#reclaimUnread(member, this.#unread.of(member.key).filter(isUnserved), now)
  }

  /** Takes over an orphan. It was in this node's memory already, so it displaces nothing. */
  inherit({ publisher, topic, bytes, redeliveries }: Required<AssignedMessage>, now: number): void {
    if (this.waiting === 0) this.#progressAt = now
    this.latestTopic = topic
    this.#enqueue({ ...this.#item(topic, bytes, now), publisher, redeliveries }, 'back', now)
  }

  #item(topic: string, bytes: Uint8Array, since: number, settled?: WorkItem['settled'], charges?: Charges): WorkItem {
    return {
      serial: this.#ports.serial(),
      topic,
      bytes,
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

  /** Adds publications that are older than the waiting ones. */
  prepend(publications: readonly { topic: string; bytes: Uint8Array }[], now: number): void {
    const later = this.#backlog.clear()
    for (const { topic, bytes } of publications) this.push(topic, bytes, now)
    for (const item of later) this.#enqueue(item, 'back', now)
  }

  join(member: QueueMember, now: number): void {
    const key = memberKey(member.peer, member.member)
    this.acknowledges ||= member.delivery === 'at-least-once'
    if (this.#lost.has(key)) this.reconnected(member.peer, now)
    const known = this.#members.get(key)
    if (known !== undefined && known.removeAt === undefined) return
    if (known === undefined) this.#succeedAbsent(member, now)
    const inFlight = known?.inFlight ?? new Map<number, WorkItem>()
    const judge = this.#judges.get(member.pattern) ?? new OutlierDetector<string>()
    this.#judges.set(member.pattern, judge)
    this.#members.set(key, {
      ...member,
      key,
      judge,
      worker: this.#identities.join(member.peer),
      inFlight,
      credit: inFlight.size > 0 ? 0 : 1,
      pulled: false,
      round: 0,
      confirmedRound: 0,
      isHandoverSent: false,
      state: 'active',
      probeAt: inFlight.size > 0 ? now : now + QUERY_INTERVAL_MS,
      removeAt: undefined,
      lostAt: undefined
    })
    if (this.#vacant.delete(member.pattern)) {
      this.awaitedUntil = now + this.#limits.retention
      this.#ports.vacanciesChanged()
    }
    this.#reindex(now)
  }

  /** `failed`: the member was declared dead and did not leave by itself. */
  leave(key: string, failed: boolean, now: number, isAbsent = false): void {
    const member = this.#members.get(key)
    if (member === undefined || member.removeAt !== undefined) return
    const { pattern, delivery, worker } = member
    const collects = delivery === 'at-least-once'
    this.awaitedUntil = now + this.#limits.retention
    member.isAbsent = isAbsent
    member.hasLeft = !failed
    member.removeAt = isAbsent ? NEVER : failed ? now : now + LAST_REPORT_MS
    member.lostAt = failed && collects ? now : undefined
    this.#identities.leave(worker, now, (gone) => {
      for (const judge of this.#judges.values()) judge.forget(gone)
    })
    if (!this.#present().some((other) => other.pattern === pattern)) {
      this.#vacant.set(pattern, { until: now + this.#limits.retention, collects, isFirstHand: true })
      this.#ports.vacanciesChanged()
    }
    this.#reindex(now)
    if (isAbsent) this.#failOver(member, now)
    else if (failed || member.inFlight.size + this.#unread.of(key).length === 0) this.#remove(member, now)
  }

  /** Reclaims an absent member's assignments if they may be repeated and another member can take them. */
  #failOver(member: MemberState, now: number): void {
    if (member.lostAt === undefined) return
    const canTake = ({ peer, pattern, state }: MemberState): boolean =>
      state === 'active' &&
      this.#ports.isSteady!(peer) &&
      member.inFlight.values().some(({ topic }) => matches(pattern, topic))
    if (this.#present().some(canTake)) this.#remove(member, now)
  }

  /** The peer is no longer absent. If it `hasReturned`, its announcements may still be on their way. */
  endAbsence(peer: string, hasReturned: boolean, now: number): void {
    for (const member of this.#absent()) {
      if (member.peer !== peer) continue
      member.removeAt = hasReturned ? now + REJOIN_MS : now
      if (!hasReturned) this.#remove(member, now)
    }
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
    const known = this.#vacant.get(pattern)
    const isProvisional = until === undefined
    if ((known && (isProvisional || !known.isProvisional)) || this.#patterns.includes(pattern)) return false
    this.acknowledges = true
    const bounded = Math.min(until ?? NEVER, now + this.#limits.retention)
    this.#vacant.set(pattern, { until: bounded, collects: true, isFirstHand: false, isProvisional })
    this.#ports.vacanciesChanged()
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
      if (member.inFlight.size > 0) this.#members.set(member.key, member)
    }
    for (const member of this.#members.values()) {
      if (member.lostAt === undefined) continue
      if (!member.isAbsent) member.removeAt = now + REJOIN_MS
      if (member.peer === peer) member.lostAt = undefined
    }
  }

  /** A link to the peer closed, so assignments and reports may have been lost. Returns whether it has members. */
  unlinked(peer: string, now: number): boolean {
    const members = [...this.#members.values().filter((member) => member.peer === peer)]
    for (const member of members) {
      member.credit = 0
      // An unanswered probe is repeated by the timer, so that a peer that refuses connections is not dialled in a loop.
      if (member.confirmedRound === member.round) member.probeAt = 0
      // Reports travel on that link, so the last one of a member that has left cannot arrive any more.
      if (member.hasLeft && member.inFlight.size > 0 && this.#unread.of(member.key).length === 0)
        this.#remove(member, now)
    }
    return members.length > 0
  }

  report(peer: string, report: QueueReport, now: number): void {
    const member = this.#members.get(memberKey(peer, report.member))
    if (member === undefined) return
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
      if (outcome !== 'failed' && outcome !== 'done') member.judge.itemReturned(item.assignedAt)
      if (outcome === 'interrupted' && !this.#judge(item, outcome, member, now)) continue
      if (outcome !== 'done') returned.push(item)
      else this.#done(member, item, now)
    }
    this.#requeue(returned, now)
    return held
  }

  #done({ judge, worker }: MemberState, item: WorkItem, now: number): void {
    this.#progressAt = now
    if (!judge.isProven(worker)) this.#reviewAt = now
    judge.itemSucceeded(worker, item.assignedAt)
    judge.succeeded(worker, now)
    item.settled?.()
  }

  /** Charges a failure to the member, its pool and the work item. Returns whether the work item runs again. */
  #failed(member: MemberState, item: WorkItem, advice: RetryAdvice | undefined, now: number): boolean {
    const { judge, worker, peer } = member
    const pool = (): Set<string> => this.#poolOf(member)
    const wasFailing = judge.isFailing(now)
    item.failedAt = now
    // A work item that has failed before says little about the member.
    const duration = item.charges?.retries || item.charges?.outage ? undefined : judge.failed(worker, now, pool)
    judge.itemFailed(worker, item.serial, item.assignedAt, now, pool)
    if (duration !== undefined || judge.isFailing(now) !== wasFailing) this.#reviewAt = now
    if (duration !== undefined && !judge.isFailing(now)) this.#ports.ejected(peer, duration)
    const failure = { advice, worker, ranMs: now - item.assignedAt, isPoolFailing: judge.isFailing(now) }
    // By default another member gets the work item at once.
    const policy = publicationPolicy(this.#limits.maxRetries, 0)
    const delay = (item.charges ??= new Charges()).fail(failure, policy, now, NO_JITTER)
    item.dueAt = now + (delay ?? 0)
    return this.#charged(item, delay === undefined ? 'ERR_MAX_RETRIES' : undefined, now)
  }

  /** The identities of the member and of the active members with its pattern. */
  #poolOf({ worker, pattern }: MemberState): Set<string> {
    const active = this.#present().filter((one) => one.pattern === pattern && one.state === 'active')
    return new Set([worker, ...active.map((one) => one.worker)])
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
    if (now >= this.#reviewAt) this.#review(now)
    const members = this.#eligible(avoid)
    if (this.waiting > 0 && this.isProbing(now)) this.#probePools(members, now)
    const distant = this.#distant(members, now)
    // Idle loops do not show that a member has CPU time, so near members must ask again for the shares of distant ones.
    const share = Math.ceil(this.waiting / Math.min(members.length, MAX_NEAR_SPLIT * (members.length - distant.size)))
    for (const member of members) {
      // Its own lane has the work items that other members have failed or declined.
      const allowed = distant.has(member) ? Math.min(share, this.#backlog.lengthOf(member.key)) : share
      const limit = member.judge.isFailing(now) ? 0 : Math.min(member.credit, allowed)
      const messages = limit > 0 && this.#mayTake(member) ? this.#take(member, limit, true, now) : []
      if (messages.length > 0) this.#send(member, 'work', messages, now)
      else if (member.pulled) this.#send(member, 'empty', [], now)
    }
    for (const member of this.#present()) {
      if (now < member.probeAt) continue
      // Probes would only pile up behind an assignment that is still travelling.
      const isTravelling = member.confirmedRound < member.round && this.#ports.isTransferring?.(member.peer) === true
      if (!isTravelling && (member.inFlight.size > 0 || this.#waitingFor(member) > 0))
        this.#send(member, 'probe', [], now)
    }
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
    const able = ranked.filter(({ member }) => this.#isAble(member, now))
    // A backlog that is half full would soon block its publishers, or drop work items.
    const isFilling = 2 * this.waiting >= this.#limits.messages || 2 * this.#backlog.bytes >= this.#limits.bytes
    const delays = new Map<MemberState, number>()
    const distant = new Set<MemberState>()
    let wait = NEVER
    for (const { member, distance } of ranked) {
      const oldest = this.#backlog.first(member.pattern)
      const near = oldest && able.find((other) => matches(other.member.pattern, oldest.topic))
      const delay = near === undefined ? 0 : spillDelay(near.distance, distance)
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
    return member.state === 'active' && !member.judge.isFailing(now) && !this.#isEjected(member, now)
  }

  /** A probe comes from its member's own lanes, so it follows the rules for retries. */
  #probePools(members: MemberState[], now: number): void {
    const patience = lastRetryPatience(this.#backlog.length)
    const describe = ({ charges, redeliveries: runs }: WorkItem): ProbeCandidate => ({
      runs,
      isLast: charges?.isLast(this.#limits.maxRetries) ?? this.#limits.maxRetries === 0,
      patience
    })
    const idle = members.filter((one) => one.judge.isFailing(now) && one.credit > 0 && this.#mayTake(one))
    const wasProbed = ({ judge, worker }: MemberState): number => Number(judge.isEjected(worker, now))
    for (const member of idle.sort((a, b) => wasProbed(a) - wasProbed(b))) {
      const items = (): WorkItem[] => this.#backlog.itemsOf(member.key, member.pattern)
      const item = member.judge.nextProbe(now, items, describe, () => this.#poolOf(member))
      if (item === undefined) continue
      this.#backlog.remove(item)
      this.#send(member, 'work', [this.#assign(member, item, now)], now)
      item.alone = true
    }
    this.#ports.dispatchAfter(PROBE_POLL_MS)
  }

  /**
   * Splits the backlog among the members regardless of credit, because the publisher `self` is stopping. Returns the
   * number of work items whose handover is unconfirmed; call it again until that is 0.
   */
  handOver(now: number, self: string): number {
    const members = this.#eligible(self)
    // These work items cannot move again, so they avoid the members that are likely to fail them.
    const isFit = (one: MemberState): boolean =>
      one.state === 'active' && !one.judge.isSuspect(one.worker) && !this.#isEjected(one, now)
    const takers = members.filter(
      (one) => isFit(one) || !members.some((other) => other.pattern === one.pattern && isFit(other))
    )
    this.#review(now, takers)
    const share = Math.ceil(this.waiting / takers.length)
    let unconfirmed = 0
    for (const member of members) {
      if (member.confirmedRound === member.round || !member.isHandoverSent) {
        const messages = takers.includes(member) ? this.#take(member, share, false, now) : []
        const mustKeep = member.inFlight.size > 0 && !member.isHandoverSent
        if (messages.length > 0 || mustKeep) this.#send(member, 'handover', messages, now)
      }
      if (member.confirmedRound < member.round) unconfirmed += member.inFlight.size + this.#waitingFor(member)
    }
    return unconfirmed
  }

  /** Expires departed members and their patterns, and reports a backlog that does not move. */
  tick(now: number): void {
    this.#evictUnread(now)
    for (const member of this.#members.values()) {
      if (member.removeAt !== undefined && now >= member.removeAt) this.#remove(member, now)
      else if (member.isAbsent) this.#failOver(member, now)
    }
    for (const [key, { until }] of this.#lost) if (now >= until) this.#lost.delete(key)
    for (const [pattern, { until, collects }] of this.#vacant) {
      const isNeeded = collects || this.waiting > 0 || this.#members.size > 0
      if (isNeeded && now < until) continue
      this.#vacant.delete(pattern)
      this.#ports.vacanciesChanged()
      this.#reindex(now)
    }
    if (now >= this.#heldDueAt) for (const item of this.#release()) this.#enqueue(item, 'back', now)
    const isFailing = this.waiting > 0 && this.status(now).isFailing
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

  /** Ends the group because its publisher stops. */
  close(): void {
    for (const item of this.#backlog.clear()) this.#ports.dropped(item, 'closed')
    for (const item of this.#release()) this.#ports.dropped(item, item.redeliveries > 0 ? 'closed' : 'filtered')
    for (const { key, inFlight, isHandoverSent, removeAt } of this.#members.values()) {
      for (const { topic, bytes } of removeAt === undefined ? [] : this.#unread.of(key))
        this.#ports.dropped(this.#item(topic, bytes, 0), 'closed')
      for (const item of inFlight.values()) {
        if (removeAt !== undefined && !isHandoverSent) this.#ports.dropped(item, 'closed')
        else item.settled?.('closed')
      }
    }
  }

  #waitReason(now: number): QueueWaitReason | undefined {
    if (this.#backlog.lengthOf(VACANT_LANE) > 0) return 'no-members'
    if (this.#congested) return 'backlog-full'
    return this.waiting > 0 && now - this.#progressAt >= STALL_LIMIT_MS ? 'no-progress' : undefined
  }

  #present(): MemberState[] {
    return [...this.#members.values()].filter(({ removeAt }) => removeAt === undefined)
  }

  #eligible(avoid: string | undefined): MemberState[] {
    const members = this.#present().filter(({ state }) => state !== 'draining')
    const hasStandIn = (pattern: string): boolean =>
      members.some((one) => one.peer !== avoid && one.pattern === pattern)
    return members.filter(({ peer, pattern }) => peer !== avoid || !hasStandIn(pattern))
  }

  /** An ejection applies only while another member can do the work. */
  #isEjected({ judge, worker, pattern }: MemberState, now: number): boolean {
    if (!judge.isEjected(worker, now) || judge.isFailing(now)) return false
    return this.#present().some(
      (other) => other.pattern === pattern && other.state === 'active' && !judge.isEjected(other.worker, now)
    )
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
    const newFirst = member.judge.hasStreak && !isEjected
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
      if (isLast && now < item.failedAt + member.judge.lastRetryDelay(now)) {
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
      this.#ports.dispatchAfter(failedAt + member.judge.lastRetryDelay(now) - now)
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
    member.isHandoverSent ||= mode === 'handover'
    if (mode !== 'empty') {
      member.round = this.#ports.serial()
      member.credit = 0
    }
    if (mode === 'probe') member.probeAt = now + QUERY_INTERVAL_MS
    if (messages.length > 0) {
      this.#members.delete(member.key)
      this.#members.set(member.key, member)
    }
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
      // Other members may have died at the same time. They must answer a probe before they can be charged to these
      // work items.
      for (const other of this.#members.values()) other.credit = other.probeAt = 0
    }
    this.#members.delete(key)
    member.isAbsent = false
    this.#reclaim(member, lostAt === undefined ? 'interrupted' : 'crashed', now, () => true)
    this.#reclaimUnread(member, this.#unread.of(key), now)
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

  /** `takers` are the members that share a handover. */
  #enqueue(item: WorkItem, end: 'front' | 'back', now: number, takers?: MemberState[]): void {
    const { topic, declined, charges, redeliveries, settled } = item
    const isMatch = (pattern: string): boolean => matches(pattern, topic)
    const hasFailed = charges !== undefined && (charges.failedOn.length > 0 || charges.lastOn !== undefined)
    const suitsAll = declined === undefined && !hasFailed && item.publisher === undefined
    const lanes = suitsAll ? this.#patterns.filter(isMatch) : this.#retryLanes(item, now, takers)
    if (lanes.length > 0) this.#backlog.add(item, lanes, end)
    else if (this.#vacant.keys().some(isMatch)) this.#backlog.add(item, [VACANT_LANE], end)
    else if (this.#hold(item, now)) return
    else if (hasFailed) this.#ports.gaveUp(item, 'ERR_NO_RESPONDERS')
    else if (declined === undefined || redeliveries > 0 || settled !== undefined)
      this.#ports.dropped(item, 'no-members')
    // A new work item that every member declined is not a loss, unless a member that has left may have wanted it.
    else if (item.heldUntil !== undefined) this.#ports.dropped(item, 'filtered')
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
    takers: MemberState[] | undefined
  ): string[] {
    const matching = this.#present()
      .filter(({ key, pattern }) => matches(pattern, topic) && !declined?.includes(key))
      .filter(({ peer }) => publisher === undefined || this.#ports.takesOrphans?.(peer, publisher, topic))
    if (matching.length === 0) return []
    const able = preferring(matching, (one) => takers?.includes(one) ?? one.state === 'active')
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
    return [REVIEW_LANE, ...(takers !== undefined && members.length === 0 ? able : others).map(({ key }) => key)]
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
    const isProven = ({ judge, worker }: MemberState): boolean => judge.isProven(worker)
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
      for (const [worker, leftAt] of this.#identities.departed)
        if (usable.some(({ judge }) => judge.isProven(worker))) until = Math.max(until, leftAt + STALL_LIMIT_MS)
    }
    return now < until ? { members: [], until } : { members: preferring(usable, isProven), until: NEVER }
  }

  #review(now: number, takers?: MemberState[]): void {
    this.#reviewAt = NEVER
    const items = Array.from({ length: this.#backlog.lengthOf(REVIEW_LANE) }, () => this.#backlog.take(REVIEW_LANE)!)
    for (const item of items) this.#enqueue(item, 'back', now, takers)
  }

  #reindex(now: number): void {
    this.#patterns = [...new Set(this.#present().map(({ pattern }) => pattern))]
    const isKnown = (pattern: string): boolean => this.#patterns.includes(pattern) || this.#vacant.has(pattern)
    for (const pattern of this.#judges.keys()) if (!isKnown(pattern)) this.#judges.delete(pattern)
    for (const item of [...this.#backlog.clear(), ...this.#release()]) this.#enqueue(item, 'back', now)
  }
}

/** The items that pass the test, or all items if none does. */
function preferring<T>(items: T[], test: (item: T) => boolean): T[] {
  const passed = items.filter(test)
  return passed.length > 0 ? passed : items
}
