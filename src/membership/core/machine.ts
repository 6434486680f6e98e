import type { Delta, OverlayMessage, OverlayRecord, SignedRecord } from '../../../protocols/overlay/messages.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import type { Bound } from '../../base/core/round-trip.ts'
import { announce, leave } from './announce.ts'
import { AnnouncementTracker } from './announcement-tracker.ts'
import { AntiEntropy } from './anti-entropy.ts'
import { CatchUp, confirmMember } from './catch-up.ts'
import { reviewCrowding } from './crowding.ts'
import { DialScheduler } from './dial-scheduler.ts'
import { askFor, disseminate, hastenClaims, onAck, onBuckets, onDelta, onDigest } from './dissemination.ts'
import { distanceTo, follow, settledRoundTrip } from './distances.ts'
import type { MembershipEffect, MembershipInput } from './effects.ts'
import { FailureDetector } from './failures/failure-detector.ts'
import { expectHeartbeat, Heartbeats } from './failures/heartbeats.ts'
import { LocalHealth } from './failures/local-health.ts'
import { JoinState } from './join/join-state.ts'
import { hasDirectContact, met, watch } from './liveness.ts'
import { type MembershipOptions, tickInterval, withDefaults } from './options.ts'
import { isSlow } from './slowness.ts'
import { Ticks } from './ticks.ts'
import { wouldDuplicate } from './transfers.ts'
import type { Member, Traffic } from './types.ts'
import { MembershipView } from './view/view.ts'

/**
 * The membership state machine of one node. It combines the view, dissemination, failure detection and dial scheduling.
 *
 * @example
 * const machine = new MembershipMachine(record, {}, random)
 * machine.handle({ kind: 'record', signed }, now, effects)
 * machine.handle({ kind: 'connected', peer }, now, effects)
 */
export class MembershipMachine implements Machine<MembershipInput, MembershipEffect> {
  /** The wall-clock ms of the next input. It reveals a sleep, during which monotonic time may stand still. */
  wallClock = 0
  readonly #view: MembershipView
  readonly #catchUp: CatchUp
  readonly #detector: FailureDetector
  readonly #heartbeats: Heartbeats
  readonly #health: LocalHealth
  readonly #repair: AntiEntropy
  readonly #dialer: DialScheduler
  readonly #join: JoinState
  readonly announced: AnnouncementTracker
  readonly #ticks: Ticks
  /** How far steady time is behind monotonic time, in ms. */
  #lag = 0
  /** Monotonic ms of the last tick. */
  #tickedAt = Number.POSITIVE_INFINITY
  #lastWallClock = Number.POSITIVE_INFINITY

  constructor(self: OverlayRecord, options: Partial<MembershipOptions>, random: Random) {
    this.#view = new MembershipView({ record: self, blob: new Uint8Array(0) }, withDefaults(options), random)
    this.#catchUp = new CatchUp(this.#view)
    this.#detector = new FailureDetector(this.#view)
    this.#heartbeats = new Heartbeats(this.#view)
    this.#repair = new AntiEntropy(this.#view)
    this.#join = new JoinState(this.#view)
    this.#dialer = new DialScheduler(this.#view, this.#join)
    this.announced = new AnnouncementTracker(this.#view, this.#dialer)
    this.#ticks = new Ticks(this.#view)
    this.#health = new LocalHealth(tickInterval(this.#view.options))
  }

  handle(input: MembershipInput, now: number, sink: Sink<MembershipEffect>): void {
    const view = this.#view
    // Ticks leave no long gap between inputs. The first input after an absence need not be one of them.
    const gap = Math.max(now - view.now, this.wallClock - this.#lastWallClock)
    this.#lastWallClock = this.wallClock
    if (input.kind === 'tick') {
      // Ticks are aligned, so the wait after a late tick is shorter than the interval.
      const waited = Math.max(0, now - this.#tickedAt - input.lag)
      this.#lag += input.lag + waited * this.#health.slowdown(input.lag, view.sparse)
      this.#tickedAt = now
    }
    view.now = now
    // After a stall, a frame may be read before any timer fires. Peers whose frames are still queued must not appear silent.
    const overdue = input.kind === 'tick' ? 0 : Math.max(0, now - this.#ticks.dueAt)
    view.steady = Math.max(view.steady, now - this.#lag - overdue)
    view.sink = sink
    if (view.ready && gap > view.options.failureTimeout) {
      this.#catchUp.begin(gap)
      this.#join.woke()
    }
    switch (input.kind) {
      case 'plan':
        this.#join.plan(input.plan)
        break
      case 'record':
        this.#takeRecord(input.signed)
        break
      case 'tick':
        this.#tick(input.lag, input.awaited === true)
        break
      case 'flush':
        disseminate(view)
        break
      case 'receive':
        this.#receive(input.from, input.message)
        break
      case 'heard':
        this.#heard(input.peer)
        break
      case 'connected':
        this.#connected(input.peer)
        break
      case 'disconnected':
        this.#disconnected(input.peer)
        break
      case 'parting': {
        const contact = view.contacts.get(input.peer)
        if (contact !== undefined) contact.parting = input.parting
        break
      }
      case 'pin':
        if (input.pinned) this.#pin(input.peer)
        else view.unpin(input.peer)
        break
      case 'sparse':
        if (view.sparse && !input.sparse) this.#detector.awaitFullMesh()
        view.sparse = input.sparse
        break
      case 'set':
        announce(view, input.key, input.value)
        break
      case 'leave':
        leave(view)
        break
      case 'network-changed':
        this.#dialer.networkChanged()
        break
      case 'bootstrap':
        this.#join.read(input.addresses, input.sources)
        this.#dialer.bootstrap(input.addresses)
        break
      case 'own-address':
        this.#join.leadsTo(input.target, view.own.peer)
        break
      case 'dialled':
        if (input.reached !== undefined) this.#join.leadsTo(input.target, input.reached)
        this.#join.dialled(input.target, input.wasRefused === true)
        this.#dialer.dialled(input.target, input.reached)
        break
    }
    this.#join.checkPeers()
    // After a successful dial, the peer becomes a contact only with the next input.
    if (input.kind !== 'dialled' || input.reached === undefined) this.announced.checkJoined()
    if (input.kind !== 'heard') this.#ticks.plan(input, this.#heartbeats.dueAt, this.#join.isCurrent)
  }

  /** When the next `tick` input is due, in monotonic ms. Any input may move it. */
  get tickAt(): number {
    return this.#ticks.dueAt
  }

  /** Nodes with the same origin tick together. Default 0. */
  set tickOrigin(ms: number) {
    this.#view.tickOrigin = ms
  }

  set traffic(traffic: Traffic) {
    this.#view.traffic = traffic
  }

  get self(): OverlayRecord {
    return this.#view.own.record
  }

  /** The version of the latest local change. */
  get version(): number {
    return this.#view.own.version
  }

  get isJoined(): boolean {
    return this.#join.isCurrent
  }

  /** The wall-clock ms after which the next input will reveal a stall, and so end `isJoined`. */
  get joinedUntil(): number {
    if (!this.#join.isSensitiveToStalls) return Number.POSITIVE_INFINITY
    return this.#lastWallClock + this.#view.options.failureTimeout
  }

  get isWaking(): boolean {
    return this.#join.isWaking
  }

  get partial(): boolean {
    return this.#view.partial || this.#view.sparse
  }

  /** True if the view may lack a part of the mesh. See `crowding.ts`. */
  get crowded(): boolean {
    return this.#view.partial
  }

  get isFounder(): boolean {
    return this.#join.isFounder
  }

  get sparse(): boolean {
    return this.#view.sparse
  }

  *members(): Generator<Member> {
    for (const member of this.#view.known.values()) if (member.isLive) yield member
  }

  /** Also returns dead and departed members during their retention period. */
  member(peer: string): Member | undefined {
    return this.#view.known.get(peer)
  }

  /** True if this record or a newer one is already held, so verification can be skipped. */
  holds(record: OverlayRecord): boolean {
    const known = record.peer === this.#view.own.peer ? this.#view.own : this.#view.known.get(record.peer)
    if (known === undefined) return false
    if (known.incarnation !== record.incarnation) return known.incarnation > record.incarnation
    return known.record.expires >= record.expires
  }

  /** Removes the records that the view has no room for, so that they cost no verification. */
  dropSurplus({ items }: Delta): void {
    const view = this.#view
    let { room } = view
    for (const item of items) {
      const { peer, record } = item
      if (record === undefined || peer === view.own.peer || view.known.has(peer) || view.pinned.has(peer)) continue
      if (room-- <= 0 && view.displacedBy(record) === undefined) item.record = undefined
    }
  }

  /** The connected peers, including those that are not members yet. */
  contacts(): string[] {
    return [...this.#view.contacts.keys()]
  }

  isPinned(peer: string): boolean {
    return this.#view.pinned.has(peer)
  }

  /** The local version that a connected peer holds in its view. Undefined if it is not known to hold this node. */
  versionAt(peer: string): number | undefined {
    const contact = this.#view.contacts.get(peer)
    return contact === undefined || contact.declined || contact.acked === 0 ? undefined : contact.acked
  }

  /** Monotonic ms. */
  connectedAt(peer: string): number | undefined {
    return this.#view.contacts.get(peer)?.since
  }

  hasExchanged(peer: string): boolean {
    return this.#view.contacts.get(peer)?.exchanged === true
  }

  rtt(peer: string): number | undefined {
    return this.#view.contacts.get(peer)?.roundTrip.ms
  }

  settledRoundTrip(peer: string): number | undefined {
    return settledRoundTrip(this.#view, peer)
  }

  distance(peer: string, follows = true, bound?: Bound): number | undefined {
    if (follows) follow(this.#view, peer)
    return distanceTo(this.#view, peer, bound)
  }

  #takeRecord(signed: SignedRecord): void {
    const view = this.#view
    const newIncarnation = signed.record.incarnation !== view.own.incarnation
    if (signed.record.incarnation < view.own.incarnation) return
    view.own.signed = signed
    view.conflict.signed(signed.record, view.now)
    if (newIncarnation) {
      view.own.refutation = 0
      for (const contact of view.contacts.values()) contact.sent = contact.acked = 0
    }
    view.own.state = 'alive'
    view.leaving = false
    if (!view.ready) {
      view.ready = true
      this.announced.begin()
      this.#join.review()
      for (const contact of view.contacts.values()) askFor(view, contact, false)
    }
    view.flush()
  }

  #tick(lag: number, awaited: boolean): void {
    const view = this.#view
    if (!view.ready || view.leaving) return
    this.#detector.tick(lag)
    this.#catchUp.tick()
    this.#heartbeats.tick(lag)
    this.#repair.tick()
    reviewCrowding(view, this.#join.isCurrent)
    this.#join.tick()
    this.#dialer.tick(lag, awaited)
    hastenClaims(view)
  }

  #connected(peer: string): void {
    const view = this.#view
    if (peer === view.own.peer || view.contacts.has(peer)) return
    const contact = view.connect(peer)
    const member = view.known.get(peer)
    if (member?.isLive) {
      met(view, member)
      // After a sleep, the record may be that of a process which the other nodes have seen stop.
      if (!member.isStale) confirmMember(view, member)
    }
    this.#dialer.connected(peer)
    if (view.ready && !wouldDuplicate(view, contact)) askFor(view, contact, false)
  }

  #pin(peer: string): void {
    const view = this.#view
    if (view.pinned.has(peer)) return
    view.pinned.add(peer)
    // A peer that the full view has turned down sends its record again only in answer to a digest.
    const contact = view.contacts.get(peer)
    if (contact !== undefined && view.ready && !view.known.has(peer)) askFor(view, contact, false)
  }

  #disconnected(peer: string): void {
    const view = this.#view
    const contact = view.contacts.get(peer)
    if (contact === undefined) return
    const member = view.known.get(peer)
    if (member !== undefined && !contact.parting && hasDirectContact(view, member))
      member.closedInContactAt = view.steady
    if (member?.isLive && contact.received) {
      const pace = isSlow(view, contact) ? 'slow' : 'punctual'
      member.lost = contact.parting ? undefined : pace
    }
    view.contacts.delete(peer)
    if (view.contacts.size === 0) this.#catchUp.begin(0)
    if (member !== undefined && !contact.parting) watch(view, member)
    this.#dialer.disconnected(peer)
    view.sink.push({ kind: 'progress' })
  }

  #heard(peer: string): void {
    const contact = this.#view.contacts.get(peer)
    if (contact !== undefined) this.#detector.heard(contact)
  }

  #receive(from: string, message: OverlayMessage): void {
    const view = this.#view
    if (!view.ready) return
    if (!view.contacts.has(from)) this.#connected(from)
    const contact = view.contacts.get(from)
    if (contact === undefined) return
    this.#detector.heard(contact)
    switch (message.kind) {
      case 'digest':
        this.#catchUp.onDigest(from, message)
        onDigest(view, contact, message, this.#join.isJoined)
        break
      case 'buckets':
        onBuckets(view, contact, message.hashes)
        break
      case 'heartbeat':
        expectHeartbeat(view, contact, message.next)
        this.#repair.compare(contact, message.hash)
        break
      case 'delta':
        onDelta(view, contact, message)
        reviewCrowding(view, this.#join.isCurrent)
        this.#join.onDelta(contact, message)
        break
      case 'ack':
        onAck(view, contact, message)
        break
      case 'ping':
        view.sink.push({ kind: 'send', to: [from], message: { kind: 'pong', seq: message.seq } })
        return
      case 'pong':
        this.#detector.pong(contact, message.seq)
        break
      case 'pingRequest':
        this.#detector.request(from, message.seq, message.target)
        break
      case 'pingResponse':
      case 'busyResponse':
        this.#detector.response(message.seq, message.target, message.kind === 'busyResponse')
        break
    }
    if (contact.exchanged) this.#detector.met(contact)
  }
}
