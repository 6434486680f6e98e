/** Drives the publisher side of queue groups. */

import { FRAME, MAX_BATCH_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import type { AssignedMessage, QueueAssignment, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { encodeAssignment } from '../../../protocols/publish-subscribe/queue-codec.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { isLongPath } from '../../base/core/flow/adaptive-window.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import type { Timer } from '../../base/ports.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Link } from '../../links/types.ts'
import { waitingEvent } from '../common/incident-reporter.ts'
import type { Publication } from '../common/publication.ts'
import { randomId } from '../common/random-id.ts'
import { TopicCache } from '../core/cache.ts'
import type { ReaderLists } from '../core/explain.ts'
import type { QueueInterest } from '../core/interest.ts'
import type { QueueDropReason, QueueGroupStatus, Settled } from '../core/queue-types.ts'
import type { AnnouncedVacancy } from '../core/queue-vacancies.ts'
import type { AbsentBacklog } from '../core/route.ts'
import { VACANCIES_KEY } from '../interest/interest-view.ts'
import type { WayContext, WaySender } from '../way.ts'
import { announce, BacklogWitness } from './backlog-witness.ts'
import type { WorkItem } from './core/queue-backlog.ts'
import { memberKey, QueueGroup, type QueueMember } from './core/queue-group.ts'
import { OrderedAssignment } from './ordered-assignment.ts'
import { OrphanPolicy } from './orphan-policy.ts'
import { QueueCatchUp, type RecentPublications } from './queue-catch-up.ts'
import { addLetter } from './queue-letters.ts'
import { QueueLosses } from './queue-losses.ts'

/** The members on this node. */
export interface LocalMembers {
  assigned(peer: string, assignment: QueueAssignment): void
  /** Returns false if no member takes the notice. */
  notify(notice: Missed): boolean
}

const TICK_MS = 500
/** ms for which a stopping publisher lets members pull before it splits the rest among them. */
const HANDOVER_DELAY_MS = 1_000
/** Bounds the groups that other nodes' reports of vacancies can create. */
const MAX_GROUPS = 4_096
const NO_GROUPS: readonly QueueGroup[] = []

/** Publisher side of queue groups: tracks the announced members and drives one `QueueGroup` for each name. */
export class QueueDispatcher implements WaySender<string> {
  readonly name = 'queue'
  readonly blockTimeout: number
  readonly orphans: OrphanPolicy
  /** The number of orphans taken over so far. */
  inherited = 0
  readonly #c: WayContext
  readonly #catchUp: QueueCatchUp
  readonly #local: LocalMembers
  readonly #witness: BacklogWitness
  readonly #groups = new Map<string, QueueGroup>()
  /** Announced members by peer and entry key. */
  readonly #entries = new Map<string, Map<string, QueueInterest>>()
  /** By member key. A departed member stays until the next ticks, for its last report. */
  readonly #groupOf = new Map<string, QueueGroup>()
  readonly #routes: TopicCache<readonly QueueGroup[]>
  /** The oldest assignment that each link may still be delivering. */
  readonly #transfers = new WeakMap<Link, Transfer>()
  readonly #changed = new Set<QueueGroup>()
  /** The incarnations of the peers that were declared dead. */
  readonly #lostPeers = new BoundedMap<string, number>(MAX_TRACKED_PEERS)
  /** The drops since the last dispatch, by reason and queue. */
  readonly #drops = new Map<string, { queue: string; reason: QueueDropReason; messages: number }>()
  readonly #losses: QueueLosses
  /** The lead of the steady clock over the monotonic one when the vacancies were announced. */
  #announcedLead = 0
  #vacanciesChanged = false
  #isAnnouncing = false
  #generation = 0
  /** The generation in which members were last sought for the losses. It changes at least once per tick. */
  #checkedLosses = 0
  #serial = 0
  #session: number | undefined
  #timer: Timer | undefined
  /** The groups that have asked for a dispatch before the next tick, by purpose and name. */
  readonly #wakeUps = new Map<string, Timer>()
  #handoverAt: number | undefined
  #stopped = false
  #lostByClosing = 0

  constructor(context: WayContext, log: RecentPublications, local: LocalMembers) {
    const { self, limits, sendMissed } = (this.#c = context)
    const members = this.members.bind(this)
    this.#catchUp = new QueueCatchUp(context, log, {
      found: (queue, entries) => {
        const group = this.#touch(this.#group(queue))
        if (entries.length > 0) group.prepend(entries, context.clock.monotonic())
      },
      lost: (queue, topic, reason) => this.lost({ queue, publisher: self, reason, messages: 0, topics: [[topic, 0]] })
    })
    this.#local = local
    this.orphans = new OrphanPolicy(context)
    // The members of a group may never read its backlog.
    this.blockTimeout = limits.queue.retention
    this.#routes = new TopicCache(limits.topics)
    this.#losses = new QueueLosses(self, members, (peer, notice) =>
      peer === self ? local.notify(notice) : sendMissed(peer, notice)
    )
    this.#witness = new BacklogWitness(context, members, (notice) => this.lost(notice, 'elsewhere'))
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
      this.#catchUp.left(before.queue)
      this.#touch(this.#group(before.queue)).leave(
        memberKey(peer, before.member),
        failed,
        now,
        failed && this.#c.view.isAbsent(peer)
      )
    }
    if (interest !== undefined && entries.size < this.#c.limits.patternsPerPeer) {
      const group = this.#touch(this.#group(interest.queue))
      entries.set(key, interest)
      const { wanted } = group
      group.join({ ...interest, peer }, now)
      this.#catchUp.joined(group, wanted, peer, interest)
      this.#groupOf.set(memberKey(peer, interest.member), group)
    }
    if (entries.size > 0) this.#entries.set(peer, entries)
    else this.#entries.delete(peer)
  }

  /** Records publications that an at-least-once group will not get. One member is told, now or when it joins. */
  lost(notice: Omit<Missed, 'reader'>, where: 'here' | 'elsewhere' = 'here'): void {
    if (where === 'here' && notice.reason === 'closed') this.#lostByClosing += notice.messages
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
  vacate(peer: string, [queue, pattern, ends]: AnnouncedVacancy): void {
    const { clock, peerClocks } = this.#c
    if (!this.#groups.has(queue) && this.#groups.size >= MAX_GROUPS) return
    const collect = (end: number | undefined): boolean => {
      this.#reroute()
      const group = this.#touch(this.#group(queue))
      const { wanted } = group
      const isNews = group.vacate(pattern, end, clock.monotonic())
      if (isNews) this.#catchUp.vacated(queue, pattern, wanted)
      return isNews
    }
    if (collect(undefined)) peerClocks.locate(peer, ends, { located: collect })
  }

  down(peer: string, incarnation: number, failed: boolean): void {
    if (failed) this.#lostPeers.touch(peer, incarnation)
    for (const key of this.#entries.get(peer)?.keys() ?? []) this.set(peer, key, undefined, failed)
  }

  absence(peer: string): void {
    const { view, clock } = this.#c
    if (view.isAbsent(peer)) return
    this.#reroute()
    for (const group of this.#groups.values()) this.#touch(group).endAbsence(peer, view.knows(peer), clock.monotonic())
  }

  unlinked(peer: string): void {
    const now = this.#c.clock.monotonic()
    for (const group of this.#groups.values()) if (group.unlinked(peer, now)) this.#touch(group)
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

  /** Rendezvous hashing for a message that every member receives: nodes that know the same members choose the same one. */
  chosenFor(queue: string, topic: string, bytes: Uint8Array): number | undefined {
    const key = hashText(Buffer.from(bytes).toString('latin1'))
    let best: { member: number; score: number } | undefined
    for (const { peer, member } of this.members(queue, topic)) {
      const score = affinity(key, memberHash(peer, String(member)))
      if (best === undefined || score > best.score) best = { member, score }
    }
    return best?.member
  }

  targets(topic: string): string | undefined {
    return this.#route(topic).length > 0 ? topic : undefined
  }

  /** The number of groups that count as a subscription to the topic. */
  subscribers(topic: string): number {
    return this.#route(topic).filter((group) => group.counts(topic)).length
  }

  serves(topic: string): boolean {
    return this.#route(topic).some((group) => group.serves(topic))
  }

  absentBacklog(topic: string): AbsentBacklog {
    const backlogs = this.#route(topic).map((group) => group.absentBacklog(topic))
    return backlogs.includes('full') ? 'full' : backlogs.find(Boolean)
  }

  canTake(topic: string, { skippedQueues, forced }: Publication): boolean {
    return forced || !this.#routeWithout(topic, skippedQueues).some((group) => group.blocks(topic))
  }

  obstacles(topic: string, { skippedQueues }: Publication): QueueGroup[] {
    return this.#routeWithout(topic, skippedQueues).filter((group) => group.blocks(topic))
  }

  awaited(topic: string, publication: Publication): string[] {
    return this.obstacles(topic, publication).flatMap((group) => group.unconfirmedPeers)
  }

  /** Adds the publication to the backlog of each group that wants it. */
  add(topic: string, publication: Publication): void {
    const now = this.#c.clock.monotonic()
    let groups = 0
    for (const group of this.#routeWithout(topic, publication.skippedQueues)) {
      this.#touch(group).push(topic, publication.bytes, now)
      if (group.counts(topic)) groups++
    }
    publication.groups = groups
    if (groups > 0 && publication.path === 'local' && this.#hasRemote(topic)) publication.path = 'direct'
  }

  assignOrdered(topic: string): OrderedAssignment[] {
    return [...this.#groups]
      .filter(([, group]) => this.#route(topic).includes(group))
      .map(
        ([queue, group]) => new OrderedAssignment(this.#c, queue, group.candidatesFor(topic), () => this.#touch(group))
      )
  }

  /** Adds a dead letter to the backlog of one group. */
  replay(queue: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    const group = this.#groups.get(queue)
    if (group?.wants(topic)) this.#touch(group).push(topic, bytes, this.#c.clock.monotonic(), settled)
    else settled('dropped')
  }

  /** Whether a member on another node would take the orphan. */
  hasHeir(queue: string, { topic, publisher }: Required<AssignedMessage>): boolean {
    return this.members(queue, topic).some(
      ({ peer }) => peer !== this.#c.self && this.orphans.isTakenBy(peer, publisher, topic)
    )
  }

  /** Adds an orphan of a departing local member to the group's backlog. Returns false if it cannot move. */
  inherit(queue: string, orphan: Required<AssignedMessage>): boolean {
    if (this.#c.stopped.aborted || !this.orphans.canMove(orphan)) return false
    this.inherited++
    this.#touch(this.#group(queue)).inherit(orphan, this.#c.clock.monotonic())
    return true
  }

  /** Whether a member on another node may get publications of the topic. */
  #hasRemote(topic: string): boolean {
    return this.#route(topic).some((group) => group.membersFor(topic).some(({ peer }) => peer !== this.#c.self))
  }

  /** Whether the group has a known member on another node. */
  hasRemoteMember(queue: string): boolean {
    const isMember = (interest: QueueInterest): boolean => interest.queue === queue
    return this.#entries.entries().some(([peer, entries]) => peer !== this.#c.self && entries.values().some(isMember))
  }

  explain(topic: string, { members }: ReaderLists): void {
    for (const { peer, delivery, queue } of this.#route(topic).flatMap((group) => group.membersFor(topic))) {
      const reason = `one idle member of queue group ${JSON.stringify(queue)} receives it`
      members.push({ peer, subscribers: 1, delivery, path: peer === this.#c.self ? 'local' : 'direct', reason })
    }
  }

  /** The number of at-least-once publications that were lost because a member or this dispatcher closed. */
  get lostByClosing(): number {
    return this.#lostByClosing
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
    let remaining = this.#catchUp.pending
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
    this.#losses.flush(this.#c.clock.monotonic(), this.#c.outbound.peers)
    this.#witness.stop()
    this.#groups.clear()
    this.#groupOf.clear()
  }

  #reroute(): void {
    this.#generation++
    this.#c.routes.invalidate()
  }

  #routeWithout(topic: string, skipped: readonly string[] | undefined): readonly QueueGroup[] {
    const groups = this.#route(topic)
    return skipped ? groups.filter((group) => !skipped.some((queue) => this.#groups.get(queue) === group)) : groups
  }

  #route(topic: string): readonly QueueGroup[] {
    if (this.#groups.size === 0) return NO_GROUPS
    const known = this.#routes.get(topic, this.#generation)
    if (known !== undefined) return known
    const groups = [...this.#groups.values()].filter((group) => group.wants(topic))
    return this.#routes.set(topic, this.#generation, groups)
  }

  #group(queue: string): QueueGroup {
    const known = this.#groups.get(queue)
    if (known !== undefined) return known
    const { self, rng, limits, outbound, membership, emit } = this.#c
    const session = (this.#session ??= randomId(rng))
    const group = new QueueGroup(limits.queue, {
      serial: () => ++this.#serial,
      send: (peer, assignment) => this.#send(peer, { ...assignment, session }),
      writable: (peer) => peer === self || outbound.ready([peer]),
      distance: (peer) => membership.distance(peer),
      isTransferring: (peer) => this.#isTransferring(peer),
      batchBytes: (peer) => this.#batchBytes(peer),
      isolated: () => !Iterator.from(membership.members()).some(({ state }) => state === 'alive'),
      isSteady: (peer) => this.#c.links.reconnections!.isSteady(peer),
      takesOrphans: (...orphan) => this.orphans.isTakenBy(...orphan),
      dropped: (item, reason) => this.#dropped(queue, item, reason),
      gaveUp: (item, code) => addLetter(this.#c, queue, item, item.charges!, code),
      dispatchAfter: (delay, purpose) => this.#dispatchAfter(queue, delay, purpose),
      stalled: (reason, messages) => emit(waitingEvent(queue, reason, messages)),
      ejected: (peer, duration) => emit({ kind: 'queue-member-ejected', queue, peer, duration }),
      vacanciesChanged: () => (this.#vacanciesChanged = true)
    })
    this.#groups.set(queue, group)
    return group
  }

  #send(peer: string, assignment: QueueAssignment): void {
    if (peer === this.#c.self) this.#local.assigned(peer, assignment)
    else {
      const { outbound } = this.#c
      outbound.send([peer], FRAME.assign, encodeAssignment(assignment))
      const link = outbound.linkTo(peer)
      if (link !== undefined && !this.#isTransferring(peer)) this.#transfers.set(link, link.progress.mark())
    }
  }

  /** Each assignment costs a round trip, so a distant member gets up to a window of what it has asked for. */
  #batchBytes(peer: string): number {
    const { links, outbound, limits } = this.#c
    const maxFrame = outbound.linkTo(peer)?.remote?.maxFrame
    if (maxFrame === undefined || !isLongPath(links.roundTripTo(peer))) return MAX_BATCH_BYTES
    return Math.max(MAX_BATCH_BYTES, Math.min(limits.windowBytes, maxFrame / 4))
  }

  #isTransferring(peer: string): boolean {
    const link = this.#c.outbound.linkTo(peer)
    const transfer = link && this.#transfers.get(link)
    return transfer !== undefined && link!.progress.undelivered(transfer) > 0
  }

  #dropped(queue: string, { settled, topic, publisher = this.#c.self }: WorkItem, reason: QueueDropReason): void {
    // A replay that fails leaves its dead letter in place, so nothing is lost.
    if (settled !== undefined) {
      settled(reason === 'closed' ? 'closed' : 'dropped')
      return
    }
    const isGap = reason === 'backlog-full' || reason === 'no-members' || reason === 'closed'
    if (isGap && this.#groups.get(queue)?.acknowledges)
      this.lost({ queue, publisher, reason, messages: 1, topics: [[topic, 0]] })
    const key = `${reason} ${queue}`
    this.#drops.set(key, { queue, reason, messages: (this.#drops.get(key)?.messages ?? 0) + 1 })
  }

  #reportDrops(): void {
    for (const { queue, reason, messages } of this.#drops.values())
      this.#c.incidents.queueDropped(queue, messages, reason)
    this.#drops.clear()
  }

  #announce(): void {
    const { clock, steady, membership } = this.#c
    this.#announcedLead = steady.fromMonotonic(0)
    this.#vacanciesChanged = false
    const vacancies = [...this.#groups].flatMap(([queue, group]) =>
      group
        .vacancies()
        .filter(([, until]) => until > clock.monotonic())
        .map(([pattern, until]): AnnouncedVacancy => [queue, pattern, steady.fromMonotonic(until)])
    )
    if (vacancies.length === 0 && !this.#isAnnouncing) return
    // If this fails, the node still collects, and the other nodes announce the same vacancies.
    if (announce(membership, VACANCIES_KEY, vacancies)) this.#isAnnouncing = vacancies.length > 0
  }

  /** Schedules a dispatch for the end of the event-loop iteration. */
  #touch(group: QueueGroup): QueueGroup {
    if (this.#changed.size === 0) this.#c.clock.endOfIteration(() => this.#dispatch())
    this.#changed.add(group)
    return group
  }

  #dispatchAfter(queue: string, delay: number, purpose = ''): void {
    const key = `${purpose} ${queue}`
    if (this.#wakeUps.has(key)) return
    const wake = (): void => {
      this.#wakeUps.delete(key)
      if (this.#groups.has(queue)) this.#touch(this.#group(queue))
    }
    this.#wakeUps.set(key, this.#c.clock.after(delay, wake))
  }

  #dispatch(): void {
    if (this.#stopped) return
    const { clock, self, publisher } = this.#c
    const groups = [...this.#changed]
    this.#changed.clear()
    const now = clock.monotonic()
    for (const group of groups)
      if (!this.#catchUp.holds(group, now)) group.dispatch(now, this.#handoverAt === undefined ? undefined : self)
    this.#reportDrops()
    if (this.#checkedLosses !== this.#generation) this.#losses.flush(clock.monotonic())
    this.#checkedLosses = this.#generation
    if (this.#vacanciesChanged) this.#announce()
    this.#timer ??= clock.after(TICK_MS, () => this.#tick())
    publisher.pump()
  }

  #tick(): void {
    this.#timer = undefined
    this.#reroute()
    // A jump of the clock outdates the announced times.
    this.#vacanciesChanged ||= this.#c.steady.fromMonotonic(0) - this.#announcedLead > TICK_MS
    for (const [queue, group] of this.#groups) {
      if (group.active) this.#touch(group).tick(this.#c.clock.monotonic())
      if (!group.obsolete) continue
      this.#groups.delete(queue)
      this.#catchUp.forget(queue)
    }
    for (const [key, group] of this.#groupOf) if (!group.has(key)) this.#groupOf.delete(key)
    const backlogged = this.#groups.entries().filter(([, group]) => group.acknowledges && group.waiting > 0)
    this.#witness.check(new Map(backlogged.map(([queue, group]) => [queue, group.latestTopic])))
  }
}
