/** Drives the publisher side of queue groups. */

import { FRAME, MAX_BATCH_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import type { AssignedMessage, QueueAssignment, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { encodeAssignment } from '../../../protocols/publish-subscribe/queue-codec.ts'
import type { QueuePattern } from '../../../protocols/replicated-topics/messages.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import { isLongPath } from '../../base/core/flow/adaptive-window.ts'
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
import type { Cursor } from '../cursor/core/cursor.ts'
import type { StoredCursor } from '../cursor/cursor-records.ts'
import type { Cursors } from '../cursor/cursors.ts'
import { VACANCIES_KEY } from '../interest/interest-view.ts'
import type { WayContext, WaySender } from '../way.ts'
import { announce, type Backlog, BacklogWitness } from './backlog-witness.ts'
import type { QueueMember } from './core/member-pools.ts'
import type { WorkItem } from './core/queue-backlog.ts'
import { memberKey, QueueGroup } from './core/queue-group.ts'
import { OrphanPolicy } from './orphan-policy.ts'
import { QueueCursor, type QueueCursorPorts } from './queue-cursor.ts'
import { addLetter } from './queue-letters.ts'
import { QueueLosses } from './queue-losses.ts'

/** The members on this node. */
export interface LocalMembers {
  assigned(peer: string, assignment: QueueAssignment): void
  /** Returns false if no member takes the notice. */
  notify(notice: Missed): boolean
}

/** A member on this node that a stopping publisher has handed work to. */
interface Heir {
  readonly queue: string
  /** Undefined once none of that work is left. */
  readonly inheritedTopic: string | undefined
}

/** One queue group. While it is idle, `at` is the end of its first vacancy. */
interface Queue extends Due {
  readonly name: string
  readonly group: QueueGroup
  readonly cursor: QueueCursor
  /** Whether it has had a durable member. */
  isDurable: boolean
  /** Whether its backlog may have orphans, which are not in this node's log. */
  hasOrphans?: boolean
  /** Its announced members, and those on other nodes. */
  readonly members: Set<QueueInterest>
  readonly remoteMembers: Set<QueueInterest>
}

/** The groups that want a topic, those that count as subscriptions, and whether one has a matching remote member. */
interface QueueRoute {
  readonly queues: readonly Queue[]
  readonly counted: readonly Queue[]
  readonly hasRemote: boolean
}

const TICK_MS = 500
/** ms for which a stopping publisher lets members pull before it splits the rest among them. */
const HANDOVER_DELAY_MS = 1_000
/** A stopping publisher leaves a stored backlog to its next process once no member has finished an entry for this many ms. */
const MAX_PULL_PAUSE_MS = 3_000
/** Bounds the groups that other nodes' reports of vacancies can create. */
const MAX_GROUPS = 4_096
/** No more fit into a membership entry. */
const MAX_ANNOUNCED = 256
const NO_ROUTE: QueueRoute = { queues: [], counted: [], hasRemote: false }

/** Publisher side of queue groups: tracks the announced members and drives one `QueueGroup` for each name. */
export class QueueDispatcher implements WaySender<string> {
  readonly name = 'queue'
  readonly orphans: OrphanPolicy
  /** Counts the work taken over from other processes: orphans and stored backlogs. A stop must hand it over too. */
  inherited = 0
  readonly #c: WayContext
  readonly #log: Cursors
  /** For each forgotten group, the end of this node's log at that time. Earlier publications were in its backlog. */
  readonly #servedThrough = new BoundedMap<string, number>(MAX_GROUPS)
  /** When each recent deletion of a position was seen, by pattern and queue. Other nodes may still announce its vacancy. */
  readonly #deletedAt = new BoundedMap<string, number>(MAX_GROUPS)
  readonly #local: LocalMembers
  readonly #witness: BacklogWitness
  readonly #heirs = new Set<Heir>()
  readonly #queues = new Map<string, Queue>()
  /** The groups that the next dispatch visits, those that the next tick visits, and those that wait for a link. */
  readonly #changed = new Set<Queue>()
  readonly #active = new Set<Queue>()
  readonly #congested = new Set<Queue>()
  /** The groups that collect for a pattern without a member, and those that need no tick before a vacancy ends. */
  readonly #vacant = new Set<Queue>()
  readonly #idle = new DeadlineHeap<Queue>()
  /** Announced members by peer and entry key. */
  readonly #entries = new Map<string, Map<string, QueueInterest>>()
  /** By peer and member. A departed member stays while its group expects its last report. */
  readonly #queueOf = new Map<string, Map<number, Queue>>()
  readonly #routes: TopicCache<QueueRoute>
  /** The oldest assignment that each link may still be delivering. */
  readonly #transfers = new WeakMap<Link, Transfer>()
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
  /** The generation in which members were last sought for the losses. */
  #checkedLosses = 0
  #serial = 0
  #session: number | undefined
  #timer: Timer | undefined
  /** The groups that have asked for a dispatch before the next tick, by purpose and name. */
  readonly #wakeUps = new Map<string, Timer>()
  #handoverAt: number | undefined
  /** Set by a stop: until when members get the entries of a stored backlog, in monotonic ms. */
  #assignUntil: number | undefined
  #stopped = false
  #lostByClosing = 0
  #unstoredLetters = 0

  constructor(context: WayContext, log: Cursors, local: LocalMembers) {
    const { self, limits, sendMissed } = (this.#c = context)
    const members = this.members.bind(this)
    this.#log = log
    this.#local = local
    this.orphans = new OrphanPolicy(context)
    this.#routes = new TopicCache(limits.topics)
    this.#losses = new QueueLosses(self, members, (peer, notice) =>
      peer === self ? local.notify(notice) : sendMissed(peer, notice)
    )
    this.#witness = new BacklogWitness(context, members, (notice) => this.lostElsewhere(notice))
  }

  /** Continues the groups that an earlier process has stored. They wait for their members as after a deployment. */
  open(): void {
    const { clock, limits } = this.#c
    for (const stored of this.#log.storedQueues) {
      const [, { owner, patterns, idle }] = stored
      const queue = this.#touch(this.#queue(owner.queue!, stored))
      const now = clock.monotonic()
      queue.isDurable = owner.kind === 'replicated'
      const until = now + Math.max(limits.queue.retention, queue.isDurable ? limits.log.retention.age - idle : 0)
      for (const pattern of patterns) queue.group.collect(pattern, { until, isFirstHand: true }, now)
      queue.cursor.save()
      this.inherited += queue.cursor.unread
    }
    this.#log.storedQueues.clear()
  }

  /** Ends the group's wait for a member with the pattern, which drops the publications that no other member matches. */
  delete(peer: string, name: string, pattern: string): boolean {
    const { self, clock, admission } = this.#c
    const queue = this.#queues.get(name)
    const isAllowed = peer === self || admission.mayRead(peer, pattern) || admission.allows('admin', peer, self)
    if (isAllowed) this.#deletedAt.touch(`${pattern} ${name}`, clock.monotonic())
    return queue !== undefined && isAllowed && this.#touch(queue).group.endVacancy(pattern, clock.monotonic())
  }

  /** Records the member that a peer announces under `key`; undefined withdraws it. */
  set(peer: string, key: string, interest: QueueInterest | undefined, failed = false): void {
    const { self, clock, view } = this.#c
    const entries = this.#entries.get(peer) ?? new Map<string, QueueInterest>()
    const before = entries.get(key)
    // A group that was created after the stop would overwrite its stored cursor.
    if (before?.member === interest?.member || this.#stopped) return
    const now = clock.monotonic()
    if (before !== undefined) {
      const queue = this.#queues.get(before.queue)
      entries.delete(key)
      if (queue !== undefined) {
        queue.members.delete(before)
        queue.remoteMembers.delete(before)
        this.#touch(queue).group.leave(memberKey(peer, before.member), failed, now, failed && view.isAbsent(peer))
        if (queue.members.size === 0) queue.cursor.vacated()
      }
    }
    if (interest !== undefined) {
      const queue = this.#touch(this.#queue(interest.queue))
      entries.set(key, interest)
      this.#deletedAt.delete(`${interest.pattern} ${interest.queue}`)
      queue.members.add(interest)
      if (peer !== self) queue.remoteMembers.add(interest)
      queue.isDurable ||= interest.isDurable === true
      queue.group.join({ ...interest, peer }, now)
      queue.cursor.joined(peer, interest)
      this.#queueOf.set(peer, (this.#queueOf.get(peer) ?? new Map()).set(interest.member, queue))
    }
    if (entries.size > 0) this.#entries.set(peer, entries)
    else this.#entries.delete(peer)
  }

  /** Records publications that an at-least-once group will not get. One member is told, now or when it joins. */
  lost(notice: Missed): void {
    if (notice.reason === 'closed') this.#lostByClosing += notice.messages
    this.lostElsewhere(notice)
  }

  /** Like `lost`, for a loss that this node has not caused. `from` is the peer that has passed the notice on. */
  lostElsewhere(notice: Missed, from?: string): void {
    this.#losses.add(notice, this.#c.clock.monotonic(), from)
    this.#checkedLosses = -1
    const queue = this.#queues.get(notice.queue)
    if (queue !== undefined) this.#touch(queue)
  }

  /** Call before `set` for the peer's entries. */
  up(peer: string, incarnation: number): void {
    const hasSurvived = this.#lostPeers.get(peer) === incarnation
    this.#lostPeers.delete(peer)
    if (!hasSurvived) return
    for (const queue of this.#active) this.#touch(queue).group.reconnected(peer, this.#c.clock.monotonic())
  }

  /** Records a vacancy that another node announces. */
  vacate(peer: string, [name, pattern, ends]: AnnouncedVacancy): void {
    const { clock, limits, peerClocks } = this.#c
    if (!this.#queues.has(name) && this.#queues.size >= MAX_GROUPS) return
    const since = clock.monotonic() - limits.retention
    const collect = (end: number | undefined): boolean =>
      !this.#stopped &&
      (this.#deletedAt.get(`${pattern} ${name}`) ?? since) <= since &&
      this.#touch(this.#queue(name)).group.vacate(pattern, end, clock.monotonic())
    if (collect(undefined)) peerClocks.locate(peer, ends, { located: collect })
  }

  down(peer: string, incarnation: number, failed: boolean): void {
    if (failed) this.#lostPeers.touch(peer, incarnation)
    for (const key of this.#entries.get(peer)?.keys() ?? []) this.set(peer, key, undefined, failed)
  }

  absence(peer: string): void {
    const { view, clock } = this.#c
    if (view.isAbsent(peer)) return
    for (const [member, queue] of this.#queueOf.get(peer) ?? [])
      this.#touch(queue).group.endAbsence(memberKey(peer, member), view.knows(peer), clock.monotonic())
  }

  unlinked(peer: string): void {
    for (const [member, queue] of this.#queueOf.get(peer) ?? [])
      this.#touch(queue).group.unlinked(memberKey(peer, member), this.#c.clock.monotonic())
  }

  /** A link has room again. */
  pump(): void {
    for (const queue of this.#congested) this.#touch(queue)
    this.#congested.clear()
  }

  report(peer: string, report: QueueReport): void {
    const queue = this.#queueOf.get(peer)?.get(report.member)
    if (queue !== undefined && report.session === this.#session)
      this.#touch(queue).group.report(peer, report, this.#c.clock.monotonic())
  }

  members(name: string, topic: string): QueueMember[] {
    return this.#queues.get(name)?.group.membersFor(topic) ?? []
  }

  targets(topic: string): string | undefined {
    return this.#route(topic).queues.length > 0 ? topic : undefined
  }

  /** The number of groups that count as a subscription to the topic. */
  subscribers(topic: string): number {
    return this.#route(topic).counted.length
  }

  serves(topic: string): boolean {
    return this.#route(topic).queues.some(({ group }) => group.serves(topic))
  }

  absentBacklog(topic: string): AbsentBacklog {
    return this.#route(topic).queues.some(({ group }) => group.hasAbsent(topic)) ? 'open' : undefined
  }

  canTake(): boolean {
    return true
  }

  /** The groups' cursors read the publication from the log, so this only counts them. */
  add(topic: string, publication: Publication): void {
    const { counted, hasRemote } = this.#route(topic)
    publication.groups = counted.length
    if (publication.groups > 0 && publication.path === 'local' && hasRemote) publication.path = 'direct'
  }

  /** The groups that may lack a position at the voters. A durable one without a member has one, unless it was deleted. */
  readonly queuesOf = (topic: string): QueuePattern[] =>
    this.#route(topic).queues.flatMap(({ name, group, isDurable, members }) =>
      isDurable && members.size === 0 ? [] : group.patternsFor(topic).map((pattern) => [name, pattern] as const)
    )

  /** Adds a dead letter to the backlog of one group. */
  replay(name: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    const queue = this.#queues.get(name)
    if (queue?.group.wants(topic)) this.#touch(queue).group.push(topic, bytes, this.#c.clock.monotonic(), settled)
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
    const heir = this.#touch(this.#queue(queue))
    heir.group.inherit(orphan, this.#c.clock.monotonic())
    heir.hasOrphans = true
    return true
  }

  /** Announces that the member has the only copy of some publications, so that its group is told if this node crashes. */
  handedOver(member: Heir): void {
    if (this.#stopped) return
    this.#heirs.add(member)
    this.#announceBacklogs()
    this.#timer ??= this.#c.clock.after(TICK_MS, () => this.#tick())
  }

  /** Whether the group has a known member on another node. */
  hasRemoteMember(queue: string): boolean {
    return (this.#queues.get(queue)?.remoteMembers.size ?? 0) > 0
  }

  explain(topic: string, { members }: ReaderLists): void {
    for (const { peer, delivery, queue } of this.#route(topic).queues.flatMap(({ group }) => group.membersFor(topic))) {
      const reason = `one idle member of queue group ${JSON.stringify(queue)} receives it`
      members.push({ peer, subscribers: 1, delivery, path: peer === this.#c.self ? 'local' : 'direct', reason })
    }
  }

  /** The number of at-least-once publications that were lost because a member or this dispatcher closed. */
  get lostByClosing(): number {
    return this.#lostByClosing
  }

  backlogs(): [queue: string, messages: number][] {
    return Array.from(this.#queues, ([name, { group, cursor }]) => [name, group.waiting + cursor.unread])
  }

  statuses(): [queue: string, status: QueueGroupStatus][] {
    return Array.from(this.#queues, ([name, { group }]) => [name, group.status(this.#c.clock.monotonic())])
  }

  /** Whether other nodes are working off a stored backlog. A stop waits for that, or a short script would never catch up. */
  get isServing(): boolean {
    const now = this.#c.clock.monotonic()
    return this.#active.values().some((queue) => queue.group.waiting > 0 && this.#isServed(queue, now))
  }

  #isServed({ group, remoteMembers }: Queue, now: number): boolean {
    return this.isStored && group.acknowledges && remoteMembers.size > 0 && group.stalledFor(now) < MAX_PULL_PAUSE_MS
  }

  /** A stored backlog is assigned for half of the stop's `timeout`. The other half lets the members finish. */
  beginStop(timeout: number): void {
    this.#assignUntil ??= this.#c.clock.monotonic() + timeout / 2
  }

  /** Advances the handover of a stopping node. Returns the number of publications that members have yet to confirm. */
  drain(): number {
    const { clock, outbound, view } = this.#c
    const now = clock.monotonic()
    this.#handoverAt ??= now + HANDOVER_DELAY_MS
    let remaining = this.#unstoredLetters
    let mayLose = false
    for (const queue of this.#queues.values()) {
      const { group, cursor } = queue
      const isPulling = now < this.#handoverAt || (now < (this.#assignUntil ?? 0) && this.#isServed(queue, now))
      // Members keep a handover only in memory, so entries are safer on disk.
      if (!isPulling && this.isStored && group.acknowledges) group.retainEntries()
      const left = group.waiting > 0 && isPulling ? group.waiting : group.handOver(now, this.#c.self, this.isStored)
      if (group.hasRoom) cursor.resume()
      // The entries behind a backlog that no member takes are not waited for.
      remaining += left + Number(cursor.isSeeking) + (left > 0 || group.hasRoom ? cursor.unread : 0)
      mayLose ||= group.acknowledges && group.waiting > 0 && !this.isStored
    }
    if (remaining === 0) this.#announceBacklogs()
    // A loss that no member can be told of is left with a peer, which needs an open link.
    if (mayLose && outbound.peers.length === 0) outbound.ready(view.newest(1))
    return remaining
  }

  stop(): void {
    const { clock, outbound } = this.#c
    this.#stopped = true
    this.#timer?.cancel()
    for (const timer of this.#wakeUps.values()) timer.cancel()
    for (const [queue, { group, cursor }] of this.#queues) {
      const { unread: messages } = cursor
      group.close()
      cursor.close()
      if (messages > 0 && !(group.acknowledges && this.isStored))
        this.#dropped(queue, { topic: group.latestTopic }, 'closed', messages)
    }
    this.#reportDrops()
    this.#losses.flush(clock.monotonic(), outbound.peers)
    this.#witness.stop(this.isStored)
    this.#queues.clear()
    this.#queueOf.clear()
  }

  /** Whether the next process of this node will find the backlogs in its log. */
  get isStored(): boolean {
    return this.#log.log.durable && this.#log.log.failure === undefined
  }

  /** The log's cursors are indexed by pattern, and each group has one. */
  #route(topic: string): QueueRoute {
    if (this.#queues.size === 0) return NO_ROUTE
    const known = this.#routes.get(topic, this.#generation)
    if (known !== undefined) return known
    const queues = this.#log.table
      .match(topic)
      .flatMap(({ owner }) => this.#queues.get(owner.queue ?? '') ?? [])
      .filter(({ group }) => group.wants(topic))
    return this.#routes.set(topic, this.#generation, {
      queues,
      counted: queues.filter(({ group }) => group.counts(topic)),
      hasRemote: queues.some(({ group }) => group.membersFor(topic).some(({ peer }) => peer !== this.#c.self))
    })
  }

  #queue(name: string, stored?: [Cursor, StoredCursor]): Queue {
    const known = this.#queues.get(name)
    if (known !== undefined) return known
    const { self, clock, rng, limits, outbound, membership, routes, emit } = this.#c
    const session = (this.#session ??= randomId(rng))
    const finish = ({ sequence }: WorkItem): void => {
      if (sequence !== undefined) cursor.finish(sequence)
    }
    const group = new QueueGroup(limits.queue, {
      durableRetention: limits.log.retention.age,
      finished: finish,
      serial: () => ++this.#serial,
      send: (peer, assignment) => this.#send(peer, { ...assignment, session }),
      writable: (peer) => {
        const isWritable = peer === self || outbound.ready([peer])
        if (!isWritable) this.#congested.add(queue)
        return isWritable
      },
      distance: (peer) => membership.distance(peer),
      isTransferring: (peer) => this.#isTransferring(peer),
      batchBytes: (peer) => this.#batchBytes(peer),
      isolated: () => !Iterator.from(membership.members()).some(({ state }) => state === 'alive'),
      isJoined: () => membership.isJoined,
      isSteady: (peer) => this.#c.links.reconnections!.isSteady(peer),
      takesOrphans: (...orphan) => this.orphans.isTakenBy(...orphan),
      dropped: (item, reason) => {
        if (reason === 'closed' && item.sequence !== undefined && this.isStored) return
        this.#dropped(name, item, reason)
        finish(item)
      },
      gaveUp: (item, code) => {
        this.#unstoredLetters++
        void addLetter(this.#c, name, item, item.charges!, code).then(() => {
          this.#unstoredLetters--
          finish(item)
        })
      },
      dispatchAfter: (delay, purpose) => this.#dispatchAfter(name, delay, purpose),
      stalled: (reason, messages) => emit(waitingEvent(name, reason, messages)),
      ejected: (peer, duration) => emit({ kind: 'queue-member-ejected', queue: name, peer, duration }),
      vacanciesChanged: () => {
        this.#vacanciesChanged = true
        this.#vacant[group.vacant.size > 0 ? 'add' : 'delete'](queue)
      },
      poolChanged: (pattern, collects) => {
        cursor[collects ? 'add' : 'remove'](pattern)
        this.#generation++
        routes.invalidate()
      },
      removed: ({ peer, member }) => {
        const members = this.#queueOf.get(peer)
        if (members?.get(member) === queue && members.delete(member) && members.size === 0) this.#queueOf.delete(peer)
      }
    })
    const ports: QueueCursorPorts = {
      isFull: () => group.isFull,
      hasMembers: () => queue.members.size > 0,
      kind: () => (queue.isDurable ? 'replicated' : group.acknowledges ? 'log' : undefined),
      take: (topic, bytes, sequence) => {
        this.#touch(queue)
        if (group.acknowledges) return group.pushEntry(topic, bytes, sequence, clock.monotonic())
        // An at-most-once group never holds the log.
        group.push(topic, bytes, clock.monotonic())
        cursor.finish(sequence)
      },
      lost: (topics) => {
        if (group.acknowledges) this.lost({ queue: name, publisher: self, reason: 'retention', messages: 0, topics })
      }
    }
    const origin = stored ? { stored } : { servedThrough: this.#servedThrough.get(name) ?? this.#log.unjoinedAfter }
    const cursor: QueueCursor = new QueueCursor(this.#c, this.#log, name, ports, origin)
    const counts = { members: new Set<QueueInterest>(), remoteMembers: new Set<QueueInterest>() }
    const queue: Queue = { name, group, cursor, isDurable: false, ...counts, at: 0, slot: -1 }
    this.#queues.set(name, queue)
    return queue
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

  #dropped(queue: string, item: Partial<WorkItem> & { topic: string }, reason: QueueDropReason, messages = 1): void {
    const { settled, topic, publisher = this.#c.self } = item
    // A replay that fails leaves its dead letter in place, so nothing is lost.
    if (settled !== undefined) {
      settled(reason === 'closed' ? 'closed' : 'dropped')
      return
    }
    const isGap = reason === 'backlog-full' || reason === 'no-members' || reason === 'closed'
    if (isGap && this.#queues.get(queue)?.group.acknowledges)
      this.lost({ queue, publisher, reason, messages, topics: [topic] })
    const key = `${reason} ${queue}`
    this.#drops.set(key, { queue, reason, messages: (this.#drops.get(key)?.messages ?? 0) + messages })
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
    const all = this.#vacant.values().flatMap(({ name, group }) =>
      group.vacant
        .values()
        .filter(({ vacancy }) => !vacancy!.isProvisional && vacancy!.until > clock.monotonic())
        .map(({ pattern, vacancy }): AnnouncedVacancy => [name, pattern, steady.fromMonotonic(vacancy!.until)])
    )
    const vacancies = [...all.take(MAX_ANNOUNCED)]
    if (vacancies.length === 0 && !this.#isAnnouncing) return
    // If this fails, the node still collects, and the other nodes announce the same vacancies.
    if (announce(membership, VACANCIES_KEY, vacancies)) this.#isAnnouncing = vacancies.length > 0
  }

  /** Schedules a dispatch for the end of the event-loop iteration. */
  #touch(queue: Queue): Queue {
    if (this.#changed.size === 0) this.#c.clock.endOfIteration(() => this.#dispatch())
    this.#changed.add(queue)
    this.#active.add(queue)
    return queue
  }

  #dispatchAfter(name: string, delay: number, purpose = ''): void {
    const key = `${purpose} ${name}`
    if (this.#wakeUps.has(key)) return
    const wake = (): void => {
      this.#wakeUps.delete(key)
      if (this.#queues.has(name)) this.#touch(this.#queue(name))
    }
    this.#wakeUps.set(key, this.#c.clock.after(delay, wake))
  }

  #dispatch(): void {
    if (this.#stopped) return
    const { clock, self } = this.#c
    const queues = [...this.#changed]
    this.#changed.clear()
    const now = clock.monotonic()
    for (const { group, cursor } of queues) {
      group.dispatch(now, this.#handoverAt === undefined ? undefined : self)
      if (group.hasRoom) cursor.resume()
    }
    this.#reportDrops()
    if (this.#checkedLosses !== this.#generation) this.#losses.flush(now)
    this.#checkedLosses = this.#generation
    if (this.#vacanciesChanged) this.#announce()
    if (this.#active.size + this.#idle.size + this.#heirs.size > 0)
      this.#timer ??= clock.after(TICK_MS, () => this.#tick())
  }

  #tick(): void {
    const { clock, steady } = this.#c
    const now = clock.monotonic()
    this.#timer = undefined
    this.#checkedLosses = -1
    // A jump of the clock outdates the announced times.
    this.#vacanciesChanged ||= steady.fromMonotonic(0) - this.#announcedLead > TICK_MS
    while (now >= this.#idle.next) this.#active.add(this.#idle.take(now)!)
    for (const queue of this.#active) {
      const { group, cursor } = queue
      this.#idle.remove(queue)
      if (group.active || now >= group.nextExpiry) {
        this.#changed.add(queue)
        group.tick(now)
      } else if (cursor.unread === 0) this.#rest(queue)
    }
    this.#announceBacklogs()
    this.#dispatch()
  }

  #announceBacklogs(): void {
    const backlogs = new Map<string, Backlog>()
    for (const queue of this.#active) {
      const { name, group } = queue
      queue.hasOrphans &&= group.waiting > 0
      const kind = this.isStored && !queue.hasOrphans ? 'stored' : 'memory'
      if (group.acknowledges && group.waiting + group.retained > 0)
        backlogs.set(name, { topic: group.latestTopic, kind })
    }
    for (const heir of this.#heirs) {
      const topic = heir.inheritedTopic
      if (topic === undefined) this.#heirs.delete(heir)
      else backlogs.set(heir.queue, { topic, kind: 'handover' })
    }
    this.#witness.check(backlogs)
  }

  /** Stops the ticks of a group that has nothing to do, and forgets one that has no state. */
  #rest(queue: Queue): void {
    const { name, group, cursor } = queue
    this.#active.delete(queue)
    this.#congested.delete(queue)
    queue.at = group.nextExpiry
    if (Number.isFinite(queue.at)) this.#idle.add(queue)
    if (!group.obsolete) return
    this.#queues.delete(name)
    this.#changed.delete(queue)
    cursor.close()
    this.#servedThrough.touch(name, this.#log.log.newest)
  }
}
