/** Drives the publisher side of queue groups. */

import type { LogEntry, QueueAssignment, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { BoundedMap } from '../../base/core/bounded-map.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { Clock, RandomSource, Timer } from '../../base/ports.ts'
import type { PubSubLimits } from '../common/limits.ts'
import { randomId } from '../common/random-id.ts'
import { TopicCache } from '../core/cache.ts'
import type { Reader } from '../core/explain.ts'
import type { QueueInterest } from '../core/interest.ts'
import type { QueueDropReason, QueueGroupStatus, QueueWaitReason, Settled } from '../core/queue-types.ts'
import { type AnnouncedVacancy, fittingVacancies } from '../core/queue-vacancies.ts'
import type { Job } from './core/queue-backlog.ts'
import { memberKey, type QueueFailure, QueueGroup, type QueueMember } from './core/queue-group.ts'
import { QueueLosses } from './queue-losses.ts'

/** The part of this node's publication log that serves a member of which the node heard late. */
export interface RecentPublications {
  readonly newest: number
  readonly began: number
  recentSince(pattern: string, after: number, since: number): { entries: LogEntry[]; evictedTopic?: string | undefined }
}

export interface QueueDispatcherComponents {
  readonly self: string
  readonly clock: Clock
  readonly rng: RandomSource
  readonly limits: PubSubLimits
  send(peer: string, assignment: QueueAssignment): void
  dropped(queue: string, messages: number, reason: QueueDropReason): void
  gaveUp(queue: string, job: Job, code: QueueFailure): void
  stalled(queue: string, reason: QueueWaitReason, messages: number): void
  ejected(queue: string, peer: string, duration: number): void
  writable(peer: string): boolean
  isolated(): boolean
  /** Replaces the vacancies that this node announces. */
  announce(vacancies: AnnouncedVacancy[]): void
  /** Publishers that wait for room in a backlog may try again. */
  relieved(): void
  readonly log: RecentPublications
  /** Whether a subscription that the peer created at that wall-clock time may have been ready before it got here. */
  learnsLate(peer: string, created: number): boolean
  /** Whether a logged publication is a copy of one that groups read from the replicated log. */
  isReplicated(bytes: Uint8Array): boolean
  /** Sends a notice to a peer or to this node's members. Returns false if it was not taken. */
  sendMissed(peer: string, notice: Missed): boolean
  /** Called at each tick with one topic of each at-least-once group's backlog, by queue. */
  backlogged(topics: Map<string, string>): void
  /** The peers with an open link. */
  linked(): readonly string[]
  /** The groups that want a topic may have changed. */
  rerouted(): void
}

const TICK_MS = 500
/** ms for which a stopping publisher lets members pull before it splits the rest among them. */
const HANDOVER_DELAY_MS = 1_000
/** Bounds the groups that other nodes' reports of vacancies can create. */
const MAX_GROUPS = 4_096
const MAX_LOST_PEERS = 1_024
const NO_GROUPS: readonly QueueGroup[] = []

/** Publisher side of queue groups: tracks the announced members and drives one `QueueGroup` for each name. */
export class QueueDispatcher {
  readonly #c: QueueDispatcherComponents
  readonly #groups = new Map<string, QueueGroup>()
  /** Announced members by peer and entry key. */
  readonly #entries = new Map<string, Map<string, QueueInterest>>()
  /** By member key. A departed member stays until the next ticks, for its last report. */
  readonly #groupOf = new Map<string, QueueGroup>()
  readonly #routes: TopicCache<readonly QueueGroup[]>
  readonly #changed = new Set<QueueGroup>()
  /** The incarnations of the peers that were declared dead. */
  readonly #lostPeers = new BoundedMap<string, number>(MAX_LOST_PEERS)
  /** The drops since the last dispatch, by reason and queue. */
  readonly #drops = new Map<string, { queue: string; reason: QueueDropReason; messages: number }>()
  readonly #losses: QueueLosses
  /** For each queue, the end of this node's log when a member last left. Earlier publications were in its backlog. */
  readonly #servedThrough = new BoundedMap<string, number>(MAX_GROUPS)
  #vacanciesChanged = false
  #generation = 0
  /** The generation in which members were last sought for the losses. It changes at least once per tick. */
  #checkedLosses = 0
  #serial = 0
  #session: number | undefined
  #timer: Timer | undefined
  /** The groups that have asked for a dispatch before the next tick. */
  readonly #wakeUps = new Map<string, Timer>()
  #handoverAt: number | undefined
  #stopped = false

  constructor(components: QueueDispatcherComponents) {
    this.#c = components
    this.#routes = new TopicCache(components.limits.topics)
    this.#losses = new QueueLosses({ ...components, members: (queue, topic) => this.members(queue, topic) })
  }

  /** Records the member that a peer announces under `key`; undefined withdraws it. */
  set(peer: string, key: string, interest: QueueInterest | undefined, failed = false): void {
    const entries = this.#entries.get(peer) ?? new Map<string, QueueInterest>()
    const before = entries.get(key)
    if (before?.member === interest?.member) return
    const now = this.#c.clock.monotonic()
    this.#reroute()
    if (before !== undefined) {
      entries.delete(key)
      this.#servedThrough.touch(before.queue, this.#c.log.newest)
      this.#touch(this.#group(before.queue)).leave(memberKey(peer, before.member), failed, now)
    }
    if (interest !== undefined && entries.size < this.#c.limits.patternsPerPeer) {
      const group = this.#touch(this.#group(interest.queue))
      entries.set(key, interest)
      const missed = this.#missedBy(group, peer, interest)
      group.join({ ...interest, peer }, now)
      for (const { topic, bytes } of missed) group.push(topic, bytes, now)
      this.#groupOf.set(memberKey(peer, interest.member), group)
    }
    if (entries.size > 0) this.#entries.set(peer, entries)
    else this.#entries.delete(peer)
  }

  /** The publications that a new member was owed before this node heard of it, and that no other member was given. */
  #missedBy(group: QueueGroup, peer: string, { queue, pattern, delivery, since }: QueueInterest): LogEntry[] {
    const { self, learnsLate, isReplicated } = this.#c
    if (since === undefined || group.covers(pattern) || !learnsLate(peer, since)) return []
    const log = this.#c.log
    const { entries, evictedTopic } = log.recentSince(pattern, this.#servedThrough.get(queue) ?? log.began, since)
    if (evictedTopic !== undefined && delivery === 'at-least-once' && !group.wants(evictedTopic)) {
      this.lost({ queue, publisher: self, reason: 'retention', messages: 0, topics: [[evictedTopic, 0]] })
    }
    return entries.filter(({ topic, bytes }) => matches(pattern, topic) && !group.wants(topic) && !isReplicated(bytes))
  }

  /** Records publications that an at-least-once group will not get. One member is told, now or when it joins. */
  lost(notice: Omit<Missed, 'reader'>): void {
    this.#losses.add(notice, this.#c.clock.monotonic())
    this.#checkedLosses = -1
    const group = this.#groups.get(notice.queue)
    if (group !== undefined) this.#touch(group)
  }

  /** Call before `set` for the peer's entries. */
  up(peer: string, incarnation: number): void {
    const hasSurvived = this.#lostPeers.get(peer) === incarnation
    this.#lostPeers.delete(peer)
    if (!hasSurvived) return
    for (const group of this.#groups.values()) this.#touch(group).reconnected(peer, this.#c.clock.monotonic())
  }

  /** Records a vacancy that another node announces. */
  vacate([queue, pattern, until]: AnnouncedVacancy): void {
    const { clock } = this.#c
    const remaining = until - clock.now()
    if (remaining < TICK_MS || (!this.#groups.has(queue) && this.#groups.size >= MAX_GROUPS)) return
    const now = clock.monotonic()
    this.#reroute()
    this.#touch(this.#group(queue)).vacate(pattern, now + remaining, now)
  }

  down(peer: string, incarnation: number, failed: boolean): void {
    if (failed) this.#lostPeers.touch(peer, incarnation)
    for (const key of this.#entries.get(peer)?.keys() ?? []) this.set(peer, key, undefined, failed)
  }

  unlinked(peer: string): void {
    for (const { queue } of this.#entries.get(peer)?.values() ?? []) this.#touch(this.#group(queue)).unlinked(peer)
  }

  /** A link has room again. */
  pump(): void {
    for (const group of this.#groups.values()) if (group.waiting > 0) this.#touch(group)
  }

  report(peer: string, report: QueueReport): void {
    const group = this.#groupOf.get(memberKey(peer, report.member))
    if (group === undefined || report.session !== this.#session) return
    this.#touch(group).report(peer, report, this.#c.clock.monotonic())
    if (report.state === 'closed') this.#reroute()
  }

  members(queue: string, topic: string): QueueMember[] {
    return this.#groups.get(queue)?.membersFor(topic) ?? []
  }

  /** Whether any group collects publications of the topic. */
  wants(topic: string): boolean {
    return this.#route(topic).length > 0
  }

  /** The number of groups that count as a subscription to the topic, except the `skipped` ones. */
  count(topic: string, skipped?: readonly string[]): number {
    let count = 0
    for (const group of this.#routeWithout(topic, skipped)) if (group.counts(topic)) count++
    return count
  }

  blocked(topic: string, skipped?: readonly string[]): boolean {
    return this.#routeWithout(topic, skipped).some((group) => group.blocks(topic))
  }

  /** Adds a publication to the backlog of each group that wants it and is not `skipped`. Returns their `count`. */
  push(topic: string, bytes: Uint8Array, skipped?: readonly string[]): number {
    const now = this.#c.clock.monotonic()
    for (const group of this.#routeWithout(topic, skipped)) this.#touch(group).push(topic, bytes, now)
    return this.count(topic, skipped)
  }

  /**
   * A totally ordered publication bypasses the backlogs, so a group without a member would miss it. Returns a function
   * that adds it to the backlogs of those groups once it is committed.
   */
  collectOrdered(topic: string, bytes: Uint8Array): () => void {
    const vacant = this.#route(topic).filter((group) => !group.serves(topic))
    return () => {
      for (const group of vacant) this.#touch(group).push(topic, bytes, this.#c.clock.monotonic())
    }
  }

  /** Adds a dead letter to the backlog of one group. Returns false if that group does not want the topic. */
  replay(queue: string, topic: string, bytes: Uint8Array, settled: Settled): boolean {
    const group = this.#groups.get(queue)
    if (group?.wants(topic) !== true) return false
    this.#touch(group).push(topic, bytes, this.#c.clock.monotonic(), settled)
    return true
  }

  /** Whether a member on another node may get publications of the topic. */
  hasRemote(topic: string): boolean {
    return this.#route(topic).some((group) => group.membersFor(topic).some(({ peer }) => peer !== this.#c.self))
  }

  /** Whether the group has a known member on another node. */
  hasRemoteMember(queue: string): boolean {
    const isMember = (interest: QueueInterest): boolean => interest.queue === queue
    return this.#entries.entries().some(([peer, entries]) => peer !== this.#c.self && entries.values().some(isMember))
  }

  explain(topic: string): Reader[] {
    return this.#route(topic)
      .flatMap((group) => group.membersFor(topic))
      .map(({ peer, delivery, queue }) => ({
        peer,
        subscribers: 1,
        delivery,
        path: peer === this.#c.self ? 'local' : 'direct',
        reason: `one idle member of queue group ${JSON.stringify(queue)} receives it`
      }))
  }

  backlogs(): [queue: string, messages: number][] {
    return Array.from(this.#groups, ([queue, group]) => [queue, group.waiting])
  }

  statuses(): [queue: string, status: QueueGroupStatus][] {
    return Array.from(this.#groups, ([queue, group]) => [queue, group.status(this.#c.clock.monotonic())])
  }

  /** Advances the handover of a stopping node. Returns the number of publications that members have yet to confirm. */
  drain(): number {
    const now = this.#c.clock.monotonic()
    this.#handoverAt ??= now + HANDOVER_DELAY_MS
    let remaining = 0
    for (const group of this.#groups.values()) {
      remaining += group.waiting > 0 && now < this.#handoverAt ? group.waiting : group.handOver(now, this.#c.self)
    }
    return remaining
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    for (const timer of this.#wakeUps.values()) timer.cancel()
    for (const group of this.#groups.values()) group.close()
    this.#reportDrops()
    this.#losses.flush(this.#c.clock.monotonic(), this.#c.linked())
    this.#groups.clear()
    this.#groupOf.clear()
  }

  #reroute(): void {
    this.#generation++
    this.#c.rerouted()
  }

  #routeWithout(topic: string, skipped: readonly string[] | undefined): readonly QueueGroup[] {
    const groups = this.#route(topic)
    return skipped ? groups.filter((group) => !skipped.some((queue) => this.#groups.get(queue) === group)) : groups
  }

  #route(topic: string): readonly QueueGroup[] {
    if (this.#groups.size === 0) return NO_GROUPS
    const known = this.#routes.get(topic, this.#generation)
    return (
      known ??
      this.#routes.set(
        topic,
        this.#generation,
        [...this.#groups.values()].filter((group) => group.wants(topic))
      )
    )
  }

  #group(queue: string): QueueGroup {
    let group = this.#groups.get(queue)
    if (group === undefined) {
      const session = (this.#session ??= randomId(this.#c.rng))
      group = new QueueGroup(this.#c.limits.queue, {
        serial: () => ++this.#serial,
        send: (peer, assignment) => this.#c.send(peer, { ...assignment, session }),
        writable: this.#c.writable,
        isolated: this.#c.isolated,
        dropped: (job, reason) => this.#dropped(queue, job, reason),
        gaveUp: (job, code) => this.#c.gaveUp(queue, job, code),
        dispatchAfter: (delay) => this.#dispatchAfter(queue, delay),
        stalled: (reason, messages) => this.#c.stalled(queue, reason, messages),
        ejected: (peer, duration) => this.#c.ejected(queue, peer, duration),
        vacanciesChanged: () => {
          this.#vacanciesChanged = true
        }
      })
      this.#groups.set(queue, group)
    }
    return group
  }

  #dropped(queue: string, { settled, topic }: Job, reason: QueueDropReason): void {
    // A replay that fails leaves its dead letter in place, so nothing is lost.
    if (settled !== undefined) {
      settled(reason === 'closed' ? 'closed' : 'dropped')
      return
    }
    if (
      reason !== 'member-lost' &&
      reason !== 'evicted' &&
      reason !== 'filtered' &&
      reason !== 'lost' &&
      this.#groups.get(queue)?.acknowledges
    ) {
      this.lost({ queue, publisher: this.#c.self, reason, messages: 1, topics: [[topic, 0]] })
    }
    const key = `${reason} ${queue}`
    this.#drops.set(key, { queue, reason, messages: (this.#drops.get(key)?.messages ?? 0) + 1 })
  }

  #reportDrops(): void {
    for (const { queue, reason, messages } of this.#drops.values()) this.#c.dropped(queue, messages, reason)
    this.#drops.clear()
  }

  #announce(): void {
    const { clock, announce } = this.#c
    this.#vacanciesChanged = false
    const offset = clock.now() - clock.monotonic()
    const vacancies = [...this.#groups].flatMap(([queue, group]) =>
      group.vacancies().map(([pattern, until]): AnnouncedVacancy => [queue, pattern, Math.floor(until + offset)])
    )
    announce(fittingVacancies(vacancies))
  }

  /** Schedules a dispatch for the end of the turn. */
  #touch(group: QueueGroup): QueueGroup {
    if (this.#changed.size === 0) this.#c.clock.endOfTurn(() => this.#dispatch())
    this.#changed.add(group)
    return group
  }

  #dispatchAfter(queue: string, delay: number): void {
    if (this.#wakeUps.has(queue)) return
    const wake = (): void => {
      this.#wakeUps.delete(queue)
      if (this.#groups.has(queue)) this.#touch(this.#group(queue))
    }
    this.#wakeUps.set(queue, this.#c.clock.after(delay, wake))
  }

  #dispatch(): void {
    if (this.#stopped) return
    const { clock, self, relieved } = this.#c
    const groups = [...this.#changed]
    this.#changed.clear()
    for (const group of groups) group.dispatch(clock.monotonic(), this.#handoverAt === undefined ? undefined : self)
    this.#reportDrops()
    if (this.#checkedLosses !== this.#generation) this.#losses.flush(clock.monotonic())
    this.#checkedLosses = this.#generation
    if (this.#vacanciesChanged) this.#announce()
    this.#timer ??= clock.after(TICK_MS, () => this.#tick())
    relieved()
  }

  #tick(): void {
    this.#timer = undefined
    this.#reroute()
    for (const [queue, group] of this.#groups) {
      if (group.active) this.#touch(group).tick(this.#c.clock.monotonic())
      if (group.obsolete) this.#groups.delete(queue)
    }
    for (const [key, group] of this.#groupOf) if (!group.has(key)) this.#groupOf.delete(key)
    const backlogged = this.#groups.entries().filter(([, group]) => group.acknowledges && group.waiting > 0)
    this.#c.backlogged(new Map(backlogged.map(([queue, group]) => [queue, group.latestTopic])))
  }
}
