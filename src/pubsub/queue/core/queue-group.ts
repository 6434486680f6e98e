/** Publisher-side state machine that assigns publications to the members of a queue group. */

import { MAX_BATCH_BYTES } from '../../../../protocols/publish-subscribe/constants.ts'
import type { AssignedMessage, QueueAssignment, QueueReport } from '../../../../protocols/publish-subscribe/messages.ts'
import { covers, matches } from '../../../base/core/topic-pattern.ts'
import { Charges, type Outcome, STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'
import type { QueueInterest } from '../../core/interest.ts'
import type { QueueDropReason, QueueGroupLimits, QueueGroupStatus, QueueWaitReason } from '../../core/queue-types.ts'
import { type Job, QueueBacklog } from './queue-backlog.ts'
import { preferring, QueueHealth } from './queue-health.ts'

export interface QueueGroupPorts {
  /** Returns a number above all that it returned before, for any group. */
  serial(): number
  send(peer: string, assignment: Omit<QueueAssignment, 'session'>): void
  /** Whether the link to the peer has room for an assignment. */
  writable(peer: string): boolean
  /** Whether this node has contact with no other node, so that its own network may be down. */
  isolated(): boolean
  dropped(job: Job, reason: QueueDropReason): void
  /** The job is not assigned again, and must become a dead letter. */
  gaveUp(job: Job, code: QueueFailure): void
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
  /** Its identity in `QueueHealth`. */
  readonly worker: string
  /** Unfinished assignments by tag. */
  readonly inFlight: Map<number, Job>
  /** Messages that the next assignment may carry. */
  credit: number
  /** The member is waiting for an answer to its request. */
  pulled: boolean
  round: number
  confirmedRound: number
  handedOver: boolean
  state: QueueReport['state']
  /** When to ask the member what it holds, if it holds or could take anything. */
  probeAt: number
  /** Set when the member leaves the view: when its assignments are reclaimed. */
  removeAt: number | undefined
  /** When its node was declared dead. Undefined if it left by itself, or if its node has returned. */
  lostAt: number | undefined
}

/** A pattern that has lost its last member. */
interface Vacancy {
  readonly until: number
  /** The member was at least once, so new publications wait for its successor. */
  readonly collects: boolean
  /** This node knew the member. Otherwise another node has reported the vacancy. */
  readonly isFirstHand: boolean
}

const PROBE_INTERVAL_MS = 5_000
/** A member's last report can arrive after the news that it has left. */
const LAST_REPORT_MS = 1_000
/** When an outage ends, how long after the first peer the others may take to return to the view. */
const REJOIN_MS = 10_000
/** Lanes that no member reads: jobs that were failed or declined, and jobs that no member matches. */
const REVIEW_LANE = ' review'
const VACANT_LANE = ' vacant'

/** Contains a space, so it never equals a pattern. */
export function memberKey(peer: string, member: number): string {
  return `${peer} ${member}`
}

/**
 * Work dispatcher for one queue group at one publisher. Jobs stay in the backlog until a member has credit, and a
 * member grants credit only while one of its loops is idle. The failure policy judges every attempt that does not
 * succeed.
 *
 * A job that was lost with a member is no longer batched. Before the deciding crash it is a suspect, and its member
 * gets no further work, so that one poison job does not take others with it.
 *
 * Invariant: a job is either in the backlog or in flight to exactly one member.
 */
export class QueueGroup {
  readonly #limits: QueueGroupLimits
  readonly #ports: QueueGroupPorts
  /** Has a lane for each pattern, and one for each member for the jobs that other members failed or declined. */
  readonly #backlog = new QueueBacklog()
  readonly #health: QueueHealth
  /** The member that was served longest ago comes first. */
  readonly #members = new Map<string, MemberState>()
  /** The assignments of members that were declared dead. If a member returns, its runs are adopted. */
  readonly #lost = new Map<string, { member: MemberState; runs: [tag: number, job: Job][]; until: number }>()
  readonly #vacant = new Map<string, Vacancy>()
  #patterns: string[] = []
  /** When the jobs in `REVIEW_LANE` must be given new lanes. */
  #reviewAt = Number.POSITIVE_INFINITY
  /** When a job last ended, or arrived in an empty backlog. */
  #progressAt = 0
  readonly #reportedAt = new Map<QueueWaitReason, number>()
  /** Whether the group has had an at-least-once member. */
  acknowledges = false
  latestTopic = ''

  constructor(limits: QueueGroupLimits, ports: QueueGroupPorts) {
    this.#limits = limits
    this.#ports = ports
    this.#health = new QueueHealth(limits.retention)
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
    if (this.waiting > 0 || this.#vacant.size > 0 || this.#lost.size > 0) return true
    return this.#members.values().some(({ inFlight, removeAt }) => inFlight.size > 0 || removeAt !== undefined)
  }

  status(now: number): QueueGroupStatus {
    const members = this.#present()
    const ejected = members.filter((member) => this.#isEjected(member, now)).length
    return { active: members.length - ejected, ejected, stalledFor: this.waiting > 0 ? now - this.#progressAt : 0 }
  }

  /** The current members whose pattern matches the topic. */
  membersFor(topic: string): QueueMember[] {
    return this.#present().filter(({ pattern }) => matches(pattern, topic))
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
    return this.serves(topic) || this.#collecting().some(([pattern]) => matches(pattern, topic))
  }

  /** Whether publications of every topic that the pattern matches belong in the backlog. */
  covers(pattern: string): boolean {
    return [...this.#patterns, ...this.vacancies().map(([vacant]) => vacant)].some((own) => covers(own, pattern))
  }

  /** Whether the group counts as a subscription. A publisher that has never seen a member does not rely on one. */
  counts(topic: string): boolean {
    if (this.serves(topic)) return true
    return this.#collecting().some(([pattern, { isFirstHand }]) => isFirstHand && matches(pattern, topic))
  }

  /** The patterns that collect publications without a member. */
  vacancies(): [pattern: string, until: number][] {
    return Array.from(this.#collecting(), ([pattern, { until }]) => [pattern, until])
  }

  #collecting(): IteratorObject<[string, Vacancy]> {
    return this.#vacant.entries().filter(([, { collects }]) => collects)
  }

  /** Whether publishers of the topic must wait. A pattern without a member never makes them wait. */
  blocks(topic: string): boolean {
    return this.#congested && this.serves(topic)
  }

  /** Whether making room would drop a job that a current member is owed at least once. */
  get #congested(): boolean {
    if (!this.#full || this.#backlog.lengthOf(VACANT_LANE) === this.waiting) return false
    return this.#present().some(({ delivery }) => delivery === 'at-least-once')
  }

  get #full(): boolean {
    return this.waiting >= this.#limits.messages || this.#backlog.bytes >= this.#limits.bytes
  }

  push(topic: string, bytes: Uint8Array, now: number, settled?: Job['settled']): void {
    if (this.waiting === 0) this.#progressAt = now
    this.latestTopic = topic
    // A replay must not displace other jobs. The number of dead letters bounds the excess.
    while (this.#full && settled === undefined) {
      const oldest = this.#backlog.take(VACANT_LANE) ?? (this.#congested ? undefined : this.#backlog.take())
      if (oldest === undefined) break
      this.#ports.dropped(oldest, 'backlog-full')
    }
    const job: Job = {
      serial: this.#ports.serial(),
      topic,
      bytes,
      settled,
      redelivered: false,
      declined: undefined,
      charges: undefined,
      failedAt: 0,
      unbatched: false,
      alone: false,
      ticket: undefined
    }
    this.#enqueue(job, 'back', now)
  }

  join(member: QueueMember, now: number): void {
    const key = memberKey(member.peer, member.member)
    this.acknowledges ||= member.delivery === 'at-least-once'
    if (this.#lost.has(key)) this.reconnected(member.peer, now)
    const known = this.#members.get(key)
    if (known !== undefined && known.removeAt === undefined) return
    const inFlight = known?.inFlight ?? new Map<number, Job>()
    this.#members.set(key, {
      ...member,
      key,
      worker: this.#health.join(member.peer),
      inFlight,
      credit: inFlight.size > 0 ? 0 : 1,
      pulled: false,
      round: 0,
      confirmedRound: 0,
      handedOver: false,
      state: 'active',
      probeAt: inFlight.size > 0 ? now : now + PROBE_INTERVAL_MS,
      removeAt: undefined,
      lostAt: undefined
    })
    if (this.#vacant.delete(member.pattern)) this.#ports.vacanciesChanged()
    this.#reindex(now)
  }

  /** `failed`: the member was declared dead and did not leave by itself. */
  leave(key: string, failed: boolean, now: number): void {
    const member = this.#members.get(key)
    if (member === undefined || member.removeAt !== undefined) return
    const { pattern, delivery, worker } = member
    const collects = delivery === 'at-least-once'
    member.removeAt = failed ? now : now + LAST_REPORT_MS
    member.lostAt = failed && collects ? now : undefined
    this.#health.leave(worker, now)
    if (!this.#present().some((other) => other.pattern === pattern)) {
      this.#vacant.set(pattern, { until: now + this.#limits.retention, collects, isFirstHand: true })
      this.#ports.vacanciesChanged()
    }
    this.#reindex(now)
    if (failed || member.inFlight.size === 0) this.#remove(member, now)
  }

  /** Takes back, without a charge, the assignments that a departed member is known not to have received. */
  recall(key: string, now: number): void {
    const inFlight = this.#members.get(key)?.inFlight
    this.#requeue([...(inFlight?.values() ?? [])], now)
    inFlight?.clear()
  }

  /** Another node reports that the pattern has lost its last member, and collects publications until then. */
  vacate(pattern: string, until: number, now: number): void {
    if (this.#vacant.has(pattern) || this.#patterns.includes(pattern)) return
    this.acknowledges = true
    const bounded = Math.min(until, now + this.#limits.retention)
    this.#vacant.set(pattern, { until: bounded, collects: true, isFirstHand: false })
    this.#ports.vacanciesChanged()
  }

  /**
   * A peer that was declared dead has turned out to be alive, so its members did not crash. The other lost members may
   * have been cut off by the same outage. They all get back their jobs that still wait, for as long as a return takes.
   */
  reconnected(peer: string, now: number): void {
    const lost = [...this.#lost.values()]
    const own = lost.filter(({ member }) => member.peer === peer)
    for (const { member, runs } of own) {
      for (const [, job] of runs) job.charges?.acquit((worker) => worker === member.key)
      this.#lost.delete(member.key)
    }
    for (const { member, runs } of new Set([...own, ...lost])) {
      for (const [tag, job] of runs) if (this.#backlog.remove(job)) member.inFlight.set(tag, job)
      if (member.inFlight.size > 0) this.#members.set(member.key, member)
    }
    for (const member of this.#members.values()) {
      if (member.lostAt === undefined) continue
      member.removeAt = now + REJOIN_MS
      if (member.peer === peer) member.lostAt = undefined
    }
  }

  /** A link to the peer closed, so assignments and reports may have been lost. */
  unlinked(peer: string): void {
    for (const member of this.#members.values()) {
      if (member.peer !== peer) continue
      member.credit = 0
      // An unanswered probe is repeated by the timer, so that a peer that refuses connections is not dialled in a loop.
      if (member.confirmedRound === member.round) member.probeAt = 0
    }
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
    const returned: Job[] = []
    for (const [tag, outcome] of outcomes) {
      const job = member.inFlight.get(tag)
      if (outcome === 'held') held.add(tag)
      if (job === undefined || outcome === 'held') continue
      member.inFlight.delete(tag)
      if (outcome === 'declined') job.declined = [...(job.declined ?? []), member.key]
      if (outcome === 'failed') this.#failed(member, job, now)
      if ((outcome === 'failed' || outcome === 'interrupted') && !this.#judge(job, outcome, member, now)) continue
      if (outcome !== 'done') returned.push(job)
      else this.#done(member, job, now)
    }
    this.#requeue(returned, now)
    return held
  }

  #done(member: MemberState, job: Job, now: number): void {
    this.#progressAt = now
    if (this.#health.succeeded(member, job.charges?.failedOn, now)) this.#reviewAt = now
    job.settled?.()
  }

  #failed(member: MemberState, job: Job, now: number): void {
    job.failedAt = now
    // A job that has failed before says little about the member.
    if (job.charges !== undefined && job.charges.failedOn.length > 0) return
    const peers = this.#present().filter(({ pattern, state }) => pattern === member.pattern && state === 'active')
    const duration = this.#health.failed(member, now, peers)
    if (duration === undefined) return
    this.#reviewAt = now
    this.#ports.ejected(member.peer, duration)
  }

  /** Charges an attempt that may have started. Returns whether the job runs again. */
  #judge(job: Job, outcome: Outcome, { key, worker }: MemberState, now: number): boolean {
    job.redelivered = true
    const { maxRetries, maxCrashes } = this.#limits
    // The free losses bound an assignment that never arrives. Crashes have their own limit, and may be taken back.
    const limits = { maxRetries, maxCrashes, durable: outcome === 'crashed', repeatable: true }
    const verdict = (job.charges ??= new Charges()).judge(outcome, outcome === 'failed' ? worker : key, now, limits)
    // A job in a batch may only have been prefetched, so that crash cannot be the deciding one.
    if (verdict !== 'exhausted' && (verdict !== 'poison' || !job.alone)) return true
    this.#progressAt = now
    this.#ports.gaveUp(job, verdict === 'poison' ? 'ERR_POISON' : 'ERR_MAX_RETRIES')
    return false
  }

  /** Assigns waiting jobs to the members that have credit. Members on the peer `avoid` are a last resort. */
  dispatch(now: number, avoid?: string): void {
    if (now >= this.#reviewAt) this.#review(now)
    const members = this.#eligible(avoid)
    const share = Math.ceil(this.waiting / members.length)
    for (const member of members) {
      const limit = Math.min(member.credit, share)
      const messages = limit > 0 && this.#mayTake(member) ? this.#take(member, limit, true, now) : []
      if (messages.length > 0) this.#send(member, 'work', messages, now)
      else if (member.pulled) this.#send(member, 'empty', [], now)
    }
    for (const member of this.#present()) {
      if (now < member.probeAt) continue
      if (member.inFlight.size > 0 || this.#waitingFor(member) > 0) this.#send(member, 'probe', [], now)
    }
  }

  /**
   * Splits the backlog among the members regardless of credit, because the publisher `self` is stopping. Returns the
   * number of jobs whose handover is unconfirmed; call it again until that is 0.
   */
  handOver(now: number, self: string): number {
    const members = this.#eligible(self)
    // These jobs cannot move again, so they avoid the members that are likely to fail them.
    const isFit = (one: MemberState): boolean =>
      one.state === 'active' && !this.#health.isDistrusted(one) && !this.#isEjected(one, now)
    const takers = members.filter(
      (one) => isFit(one) || !members.some((other) => other.pattern === one.pattern && isFit(other))
    )
    this.#review(now, takers)
    const share = Math.ceil(this.waiting / takers.length)
    let unconfirmed = 0
    for (const member of members) {
      if (member.confirmedRound === member.round || !member.handedOver) {
        const messages = takers.includes(member) ? this.#take(member, share, false, now) : []
        const mustKeep = member.inFlight.size > 0 && !member.handedOver
        if (messages.length > 0 || mustKeep) this.#send(member, 'handover', messages, now)
      }
      if (member.confirmedRound < member.round) unconfirmed += member.inFlight.size + this.#waitingFor(member)
    }
    return unconfirmed
  }

  /** Expires departed members and their patterns, and reports a backlog that does not move. */
  tick(now: number): void {
    for (const member of this.#members.values()) {
      if (member.removeAt !== undefined && now >= member.removeAt) this.#remove(member, now)
    }
    for (const [key, { until }] of this.#lost) if (now >= until) this.#lost.delete(key)
    for (const [pattern, { until, collects }] of this.#vacant) {
      const isNeeded = collects || this.waiting > 0 || this.#members.size > 0
      if (isNeeded && now < until) continue
      this.#vacant.delete(pattern)
      this.#ports.vacanciesChanged()
      this.#reindex(now)
    }
    const reason = this.#waitReason(now)
    if (reason === undefined) return
    const reportedAt = this.#reportedAt.get(reason) ?? Number.NEGATIVE_INFINITY
    if (reportedAt >= this.#progressAt || now - reportedAt < STALL_LIMIT_MS) return
    this.#reportedAt.set(reason, now)
    this.#ports.stalled(reason, this.waiting)
  }

  /** Ends the group because its publisher stops. */
  close(): void {
    for (const job of this.#backlog.clear()) this.#ports.dropped(job, 'closed')
    for (const { inFlight, handedOver, removeAt } of this.#members.values()) {
      for (const job of inFlight.values()) {
        if (removeAt !== undefined && !handedOver) this.#ports.dropped(job, 'closed')
        else job.settled?.('closed')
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
  #isEjected(member: MemberState, now: number): boolean {
    if (!this.#health.isEjected(member, now)) return false
    return this.#present().some(
      (other) => other.pattern === member.pattern && other.state === 'active' && !this.#health.isEjected(other, now)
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
    const messages: AssignedMessage[] = []
    let size = 0
    while (messages.length < limit) {
      const job = this.#backlog.take(member.key) ?? (isEjected ? undefined : this.#backlog.take(member.pattern))
      if (job === undefined) break
      size += job.bytes.length
      const isolated = isolate && job.unbatched
      if ((isolated || size > MAX_BATCH_BYTES) && messages.length > 0) {
        this.#enqueue(job, 'front', now)
        break
      }
      const tag = this.#ports.serial()
      member.inFlight.set(tag, job)
      messages.push({ tag, redelivered: job.redelivered, topic: job.topic, bytes: job.bytes })
      job.alone = false
      if (isolated) break
    }
    if (messages.length === 1) member.inFlight.get(messages[0]!.tag)!.alone = true
    return messages
  }

  #send(member: MemberState, mode: QueueAssignment['mode'], messages: AssignedMessage[], now: number): void {
    member.pulled = false
    member.handedOver ||= mode === 'handover'
    if (mode !== 'empty') {
      member.round = this.#ports.serial()
      member.credit = 0
    }
    if (mode === 'probe') member.probeAt = now + PROBE_INTERVAL_MS
    if (messages.length > 0) {
      this.#members.delete(member.key)
      this.#members.set(member.key, member)
    }
    this.#ports.send(member.peer, { member: member.member, round: member.round, mode, messages })
  }

  #remove(member: MemberState, now: number): void {
    const { key, inFlight, lostAt } = member
    if (lostAt !== undefined && inFlight.size > 0) {
      const isLastCrash = ({ alone, charges }: Job): boolean =>
        alone && (charges?.crashes ?? 0) + 1 >= this.#limits.maxCrashes
      // A dead letter cannot be taken back, so it waits for evidence that this node's own network works.
      if (now < lostAt + STALL_LIMIT_MS && inFlight.values().some(isLastCrash) && this.#ports.isolated()) return
      this.#lost.set(key, { member, runs: [...inFlight], until: lostAt + this.#limits.retention })
      // Other members may have died at the same time. They must answer a probe before they can be charged to these
      // jobs.
      for (const other of this.#members.values()) other.credit = other.probeAt = 0
    }
    this.#members.delete(key)
    this.#reclaim(member, lostAt === undefined ? 'interrupted' : 'crashed', now, () => true)
  }

  /** Takes back assignments whose outcome the member has not reported. */
  #reclaim(member: MemberState, outcome: Outcome, now: number, isLost: (tag: number) => boolean): void {
    const jobs: Job[] = []
    for (const [tag, job] of member.inFlight) {
      if (!isLost(tag)) continue
      member.inFlight.delete(tag)
      if (member.delivery !== 'at-least-once') this.#ports.dropped(job, 'member-lost')
      else if (this.#judge(job, outcome, member, now)) {
        // A job that keeps getting lost on its way, for example for its size, must not hold up the others.
        if (outcome === 'disconnected' && job.unbatched) this.#enqueue(job, 'back', now)
        else jobs.push(job)
        job.unbatched ||= outcome !== 'interrupted'
      }
    }
    this.#requeue(jobs, now)
  }

  #requeue(jobs: Job[], now: number): void {
    for (const job of jobs.sort((a, b) => b.serial - a.serial)) this.#enqueue(job, 'front', now)
  }

  /** `takers` are the members that share a handover. */
  #enqueue(job: Job, end: 'front' | 'back', now: number, takers?: MemberState[]): void {
    const { topic, declined, charges, redelivered, settled } = job
    const isMatch = (pattern: string): boolean => matches(pattern, topic)
    const hasFailed = charges !== undefined && charges.failedOn.length > 0
    const lanes =
      declined === undefined && !hasFailed ? this.#patterns.filter(isMatch) : this.#retryLanes(job, now, takers)
    if (lanes.length > 0) this.#backlog.add(job, lanes, end)
    else if (this.#vacant.keys().some(isMatch)) this.#backlog.add(job, [VACANT_LANE], end)
    else if (hasFailed) this.#ports.gaveUp(job, 'ERR_NO_RESPONDERS')
    // A new job that every member declined is not a loss.
    else if (declined === undefined || redelivered || settled !== undefined) this.#ports.dropped(job, 'no-members')
  }

  /** The lanes of a job that some member has failed or declined. Empty if no member could ever take it. */
  #retryLanes({ topic, declined, charges, failedAt }: Job, now: number, takers: MemberState[] | undefined): string[] {
    const matching = this.#present().filter(({ key, pattern }) => matches(pattern, topic) && !declined?.includes(key))
    if (matching.length === 0) return []
    const able = preferring(matching, (one) => takers?.includes(one) ?? one.state === 'active')
    const failedOn = charges?.failedOn ?? []
    const { members, until } =
      failedOn.length > 0
        ? this.#health.chooseForRetry(able, failedOn, failedAt, now)
        : { members: preferring(able, (one) => !this.#health.isEjected(one, now)), until: Number.POSITIVE_INFINITY }
    this.#reviewAt = Math.min(this.#reviewAt, until)
    // A handover cannot wait for the retry delay.
    return [REVIEW_LANE, ...(takers !== undefined && members.length === 0 ? able : members).map(({ key }) => key)]
  }

  #review(now: number, takers?: MemberState[]): void {
    this.#reviewAt = Number.POSITIVE_INFINITY
    const jobs = Array.from({ length: this.#backlog.lengthOf(REVIEW_LANE) }, () => this.#backlog.take(REVIEW_LANE)!)
    for (const job of jobs) this.#enqueue(job, 'back', now, takers)
  }

  #reindex(now: number): void {
    this.#patterns = [...new Set(this.#present().map(({ pattern }) => pattern))]
    for (const job of this.#backlog.clear()) this.#enqueue(job, 'back', now)
  }
}
