/** Publisher-side state machine that assigns publications to the members of a queue group. */

import { MAX_BATCH_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import type { AssignedMessage, QueueAssignment, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { QueueInterest } from './interest.ts'
import { type Job, QueueBacklog } from './queue-backlog.ts'

export interface QueueGroupLimits {
  /** Bounds of one group's backlog at one publisher. */
  readonly messages: number
  readonly bytes: number
  /** ms for which a backlog is kept after its last matching member has gone. */
  readonly retention: number
  /** How many members a job may take down before it is given up. */
  readonly maxCrashes: number
}

export interface QueueGroupPorts {
  /** Returns a number above all that it returned before, for any group. */
  serial(): number
  send(peer: string, assignment: Omit<QueueAssignment, 'session'>): void
  dropped(messages: number, reason: QueueDropReason): void
  /** The job reached `maxCrashes` and is not assigned again. */
  poisoned(job: Job): void
}

export type QueueDropReason = 'backlog-full' | 'no-members' | 'member-lost' | 'closed'

export interface QueueMember extends QueueInterest {
  readonly peer: string
}

interface MemberState extends QueueMember {
  readonly key: string
  /** Unfinished assignments by tag. */
  readonly inFlight: Map<number, Job>
  /** Messages that the next assignment may carry. */
  credit: number
  /** The member is waiting for an answer to its request. */
  pulled: boolean
  round: number
  confirmedRound: number
  handedOver: boolean
  draining: boolean
  /** When to ask the member what it holds, if it holds or could take anything. */
  probeAt: number
  /** Set when the member leaves the view: when its assignments are reclaimed. */
  removeAt: number | undefined
}

const PROBE_INTERVAL_MS = 5_000
/** A member's last report can arrive after the news that it has left. */
const LAST_REPORT_MS = 1_000

/** Contains a space, so it never equals a pattern. */
export function memberKey(peer: string, member: number): string {
  return `${peer} ${member}`
}

/**
 * Work dispatcher for one queue group at one publisher. Jobs stay in the backlog until a member has credit, and a
 * member grants credit only while one of its loops is idle.
 *
 * A job that was involved in a crash is no longer batched. Before the deciding crash it is a suspect, and its member
 * gets no further work, so that one poison job does not take others with it.
 *
 * Invariant: a job is either in the backlog or in flight to exactly one member.
 */
export class QueueGroup {
  readonly #limits: QueueGroupLimits
  readonly #ports: QueueGroupPorts
  /** Has a lane for each pattern, and one for each member for the jobs that other members declined. */
  readonly #backlog = new QueueBacklog()
  /** The member that was served longest ago comes first. */
  readonly #members = new Map<string, MemberState>()
  /** Patterns of departed members. `collects` is set if the member may only be cut off and wants every message. */
  readonly #vacant = new Map<string, { until: number; collects: boolean }>()
  #patterns: string[] = []

  constructor(limits: QueueGroupLimits, ports: QueueGroupPorts) {
    this.#limits = limits
    this.#ports = ports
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
    if (this.waiting > 0 || this.#vacant.size > 0) return true
    return this.#members.values().some(({ inFlight, removeAt }) => inFlight.size > 0 || removeAt !== undefined)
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
    if (this.serves(topic)) return true
    return this.#vacant.entries().some(([pattern, { collects }]) => collects && matches(pattern, topic))
  }

  /** Whether publishers must wait, because a push would drop a job that is owed at least once. */
  get blocked(): boolean {
    return this.#full && this.#present().some(({ delivery }) => delivery === 'at-least-once')
  }

  get #full(): boolean {
    return this.waiting >= this.#limits.messages || this.#backlog.bytes >= this.#limits.bytes
  }

  push(topic: string, bytes: Uint8Array): void {
    while (this.#full && this.#backlog.take() !== undefined) this.#ports.dropped(1, 'backlog-full')
    const serial = this.#ports.serial()
    this.#enqueue(
      { serial, topic, bytes, redelivered: false, declined: undefined, crashed: undefined, alone: false },
      'back'
    )
  }

  join(member: QueueMember, now: number): void {
    const key = memberKey(member.peer, member.member)
    const known = this.#members.get(key)
    if (known !== undefined && known.removeAt === undefined) return
    this.#members.set(key, {
      ...member,
      key,
      inFlight: known?.inFlight ?? new Map(),
      credit: 1,
      pulled: false,
      round: 0,
      confirmedRound: 0,
      handedOver: false,
      draining: false,
      probeAt: now + PROBE_INTERVAL_MS,
      removeAt: undefined
    })
    this.#vacant.delete(member.pattern)
    this.#reindex()
  }

  /** `failed`: the member was declared dead and did not leave by itself. */
  leave(key: string, failed: boolean, now: number): void {
    const member = this.#members.get(key)
    if (member === undefined || member.removeAt !== undefined) return
    member.removeAt = now + LAST_REPORT_MS
    const { pattern, delivery } = member
    if (!this.#present().some((other) => other.pattern === pattern)) {
      this.#vacant.set(pattern, {
        until: now + this.#limits.retention,
        collects: failed && delivery === 'at-least-once'
      })
    }
    this.#reindex()
    if (failed || member.inFlight.size === 0) this.#remove(member)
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
    const held = this.#applyOutcomes(member, report)
    if (report.complete) this.#reclaim(member, (tag) => tag < report.round && !held.has(tag))
    member.confirmedRound = Math.max(member.confirmedRound, report.round)
    member.draining = report.state !== 'active'
    if (report.state === 'closed') this.leave(member.key, false, now)
    // A request from an earlier round crossed an assignment, which the member takes as its answer.
    if (report.want > 0 && report.round === member.round) {
      member.credit = report.want
      member.pulled = true
    }
  }

  /** Returns the tags that the member still holds. */
  #applyOutcomes(member: MemberState, { outcomes }: QueueReport): Set<number> {
    const held = new Set<number>()
    const returned: Job[] = []
    for (const [tag, outcome] of outcomes) {
      const job = member.inFlight.get(tag)
      if (outcome === 'held') held.add(tag)
      if (job === undefined || outcome === 'held') continue
      member.inFlight.delete(tag)
      if (outcome === 'declined') job.declined = [...(job.declined ?? []), member.key]
      if (outcome === 'failed' && this.#chargeCrash(job, member)) continue
      if (outcome === 'failed' || outcome === 'interrupted') job.redelivered = true
      if (outcome !== 'done') returned.push(job)
    }
    this.#requeue(returned)
    return held
  }

  /** Assigns waiting jobs to the members that have credit. Members on the peer `avoid` are a last resort. */
  dispatch(now: number, avoid?: string): void {
    const members = this.#eligible(avoid)
    const share = Math.ceil(this.waiting / members.length)
    for (const member of members) {
      const messages = this.#take(member, Math.min(member.credit, share), true)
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
    const share = Math.ceil(this.waiting / members.length)
    let unconfirmed = 0
    for (const member of members) {
      if (member.confirmedRound === member.round || !member.handedOver) {
        const messages = this.#take(member, share, false)
        const mustKeep = member.inFlight.size > 0 && !member.handedOver
        if (messages.length > 0 || mustKeep) this.#send(member, 'handover', messages, now)
      }
      if (member.confirmedRound < member.round) unconfirmed += member.inFlight.size + this.#waitingFor(member)
    }
    return unconfirmed
  }

  /** Expires departed members and their patterns. */
  tick(now: number): void {
    for (const member of this.#members.values()) {
      if (member.removeAt !== undefined && now >= member.removeAt) this.#remove(member)
    }
    for (const [pattern, { until, collects }] of this.#vacant) {
      const isNeeded = collects || this.waiting > 0 || this.#members.size > 0
      if (isNeeded && now < until) continue
      this.#vacant.delete(pattern)
      this.#reindex()
    }
  }

  #present(): MemberState[] {
    return [...this.#members.values()].filter(({ removeAt }) => removeAt === undefined)
  }

  #eligible(avoid: string | undefined): MemberState[] {
    const members = this.#present().filter(({ draining }) => !draining)
    const hasStandIn = (pattern: string): boolean =>
      members.some((one) => one.peer !== avoid && one.pattern === pattern)
    return members.filter(({ peer, pattern }) => peer !== avoid || !hasStandIn(pattern))
  }

  #waitingFor({ key, pattern }: MemberState): number {
    return this.#backlog.lengthOf(key) + this.#backlog.lengthOf(pattern)
  }

  #take(member: MemberState, limit: number, isolate: boolean): AssignedMessage[] {
    if (limit === 0 || (isolate && member.inFlight.values().some((job) => this.#isSuspect(job)))) return []
    const messages: AssignedMessage[] = []
    let size = 0
    while (messages.length < limit) {
      const job = this.#backlog.take(member.key) ?? this.#backlog.take(member.pattern)
      if (job === undefined) break
      size += job.bytes.length
      const isolated = isolate && job.crashed !== undefined
      if ((isolated || size > MAX_BATCH_BYTES) && messages.length > 0) {
        this.#enqueue(job, 'front')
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

  #remove(member: MemberState): void {
    this.#members.delete(member.key)
    if (member.delivery === 'at-least-once' && member.inFlight.size > 0) {
      for (const [tag, job] of member.inFlight) if (this.#chargeCrash(job, member)) member.inFlight.delete(tag)
      // Other members may have died at the same time. They must answer a probe before they can be charged to these
      // jobs.
      for (const other of this.#members.values()) other.credit = other.probeAt = 0
    }
    this.#reclaim(member, () => true)
  }

  /** Counts a crash, once for each member. At the limit it reports the job and returns true. */
  #chargeCrash(job: Job, { key }: MemberState): boolean {
    job.crashed ??= []
    if (!job.crashed.includes(key)) job.crashed.push(key)
    if (job.crashed.length < this.#limits.maxCrashes || !job.alone) return false
    this.#ports.poisoned(job)
    return true
  }

  #isSuspect({ crashed }: Job): boolean {
    return crashed !== undefined && crashed.length >= this.#limits.maxCrashes - 1
  }

  /** Takes back assignments whose outcome will never be known. */
  #reclaim(member: MemberState, isLost: (tag: number) => boolean): void {
    const jobs: Job[] = []
    for (const [tag, job] of member.inFlight) {
      if (!isLost(tag)) continue
      member.inFlight.delete(tag)
      job.redelivered = true
      jobs.push(job)
    }
    if (member.delivery === 'at-least-once') this.#requeue(jobs)
    else if (jobs.length > 0) this.#ports.dropped(jobs.length, 'member-lost')
  }

  #requeue(jobs: Job[]): void {
    for (const job of jobs.sort((a, b) => b.serial - a.serial)) this.#enqueue(job, 'front')
  }

  #enqueue(job: Job, end: 'front' | 'back'): void {
    const { topic, declined } = job
    const isMatch = (pattern: string): boolean => matches(pattern, topic)
    const lanes =
      declined === undefined
        ? this.#patterns.filter(isMatch)
        : this.#present().flatMap(({ key, pattern }) => (isMatch(pattern) && !declined.includes(key) ? [key] : []))
    if (lanes.length > 0 || this.#vacant.keys().some(isMatch)) this.#backlog.add(job, lanes, end)
    // A job that every member declined is not a loss.
    else if (declined === undefined) this.#ports.dropped(1, 'no-members')
  }

  #reindex(): void {
    this.#patterns = [...new Set(this.#present().map(({ pattern }) => pattern))]
    for (const job of this.#backlog.clear()) this.#enqueue(job, 'back')
  }
}
