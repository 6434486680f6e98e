/** This node's replica of one Raft group. */

import type { GroupProgress } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { StoreList } from '../../../protocols/raft/messages.ts'
import type { WaitBounds } from '../../base/deadline.ts'
import { concernsExtensions, LeaseExtensions } from '../core/lease-extensions.ts'
import { isJoint, isSameSet, type TargetConfiguration } from '../core/raft/configuration.ts'
import { quorumReached } from '../core/raft/quorum.ts'
import { bestSuccessor } from '../core/raft/transfer.ts'
import type { Configuration, Message, SnapshotMeta } from '../core/raft/types.ts'
import { oversizeError } from './apply/snapshotter.ts'
import { CatchUp } from './catch-up.ts'
import { refusalOf } from './errors.ts'
import { checkMembers } from './members.ts'
import { PeerFilter } from './peer-filter.ts'
import { RaftDriver } from './raft-driver.ts'
import { Recovery, type RecoveryComponents } from './recovery.ts'
import type { Committed, Followed, HandoverReason, RecoveryStatus, ReplicaStatus } from './types.ts'

export interface ReplicaComponents extends RecoveryComponents {
  /** The maximum command size in bytes. */
  readonly maxCommand: number
  /** When a backlog of Raft messages last advanced on the links with a peer, in monotonic ms. */
  movedAt(peer: string): number
}

/** The default of `RaftOptions.electionTicks`. */
const ELECTION_TICKS = 10
/** A transfer counts as active for this long after its last progress. It is the longest election timeout. */
const MOVING_MS = 2_000
/** How long a congested leader waits for its successor's next acknowledgement. Other groups also keep a link moving. */
const DRAIN_STALL_MS = 30_000

export class Replica {
  readonly group: string
  /** Whether the replica has followed a leader since it was opened. */
  hasFollowed = false
  /** The latest transfer that this replica began for a stated reason. `term` is the one that the successor would lead. */
  handover: { readonly to: string; readonly term: number; readonly reason: HandoverReason } | undefined
  /** Receives the outcome of the next proposal, and is then cleared. */
  onNextProposal: ((committed: Promise<Committed>) => void) | undefined
  readonly #components: ReplicaComponents
  readonly #engine: RaftDriver
  readonly #peerFilter: PeerFilter
  readonly #recovery: Recovery
  readonly #extensions: LeaseExtensions
  #reconfiguring = false
  #leaderCommit: number | undefined
  #heartbeats = 0
  /** The successor's match index in a prolonged transfer, and since when it has been that. */
  #drained: { readonly match: number; readonly at: number } | undefined

  /** Throws `ERR_CORRUPT` if the snapshot cannot be restored. */
  constructor(components: ReplicaComponents) {
    this.group = components.group
    this.#components = components
    this.#extensions = new LeaseExtensions(components.self, components.clock.monotonic())
    this.#engine = new RaftDriver({ ...components, send: (message) => this.#send(message) })
    this.#peerFilter = new PeerFilter(components.founders, (peer) => this.#engine.knows(peer), components.self)
    this.#recovery = new Recovery(components, this.#engine)
  }

  /**
   * Applies the entries known to be committed and completes a requested recovery. Call it before ticks and messages.
   */
  async start(): Promise<void> {
    await this.reached(this.#engine.view.commit)
    await this.#recovery.start()
    this.#engine.checkAlive()
    this.#engine.retryWrites()
  }

  /**
   * Proposes a command on the leader, batched per event loop iteration. The bytes must not change afterwards.
   *
   * Rejects with `ERR_NOT_LEADER` (see `details.leader`), `ERR_PROPOSAL_LOST` (the outcome is unknown),
   * `ERR_QUEUE_FULL`, `ERR_MESSAGE_TOO_LARGE` or `ERR_LIMIT` (the state is too large). A stopped replica rejects with
   * `ERR_STORAGE`, `ERR_CORRUPT` or `ERR_STOPPED`.
   */
  propose(command: Uint8Array): Promise<Committed> {
    if (this.#engine.ended !== undefined) return Promise.reject(this.#engine.ended)
    if (this.#engine.role !== 'leader') return Promise.reject(this.#engine.notLeader())
    const { maxCommand, state, options } = this.#components
    if (command.byteLength > maxCommand) {
      const text = `The command has ${command.byteLength} bytes; the limit is ${maxCommand}.`
      return Promise.reject(new MeshError('ERR_MESSAGE_TOO_LARGE', text))
    }
    // Only the leader decides this. Members measure their states at different times, so `apply` could not.
    if (this.#engine.snapshots.isOversized && state.addsData?.(command))
      return Promise.reject(oversizeError(options.maxSnapshotBytes))
    const committed = this.#engine.proposals.add(command)
    this.#engine.gather()
    this.onNextProposal?.(committed)
    this.onNextProposal = undefined
    return committed
  }

  /**
   * Returns an index that covers everything committed before the call. Rejects with `ERR_NOT_LEADER` unless this node
   * leads until a quorum confirms it.
   */
  readIndex(): Promise<number> {
    if (this.#engine.ended !== undefined) return Promise.reject(this.#engine.ended)
    if (this.#engine.role !== 'leader') return Promise.reject(this.#engine.notLeader())
    const index = this.#engine.reads.add()
    this.#engine.gather()
    return index
  }

  /** Like `readIndex`, and a majority also remembers that this leader may renew a lease without a log entry. */
  extensionIndex(): Promise<number> {
    this.#extensions.begin(this.#components.clock.monotonic())
    return this.readIndex().finally(() => this.#extensions.end())
  }

  /** On a leader, when an earlier leader can last have renewed a lease without a log entry, in monotonic ms. */
  get extendedAt(): number {
    return this.#extensions.latestBefore(this.#engine.view.term, this.#components.clock.monotonic())
  }

  #send(message: Message): void {
    const { clock, send } = this.#components
    if (concernsExtensions(message)) {
      const now = clock.monotonic()
      this.#extensions.observe(this.#engine.view.configuration, now)
      send(this.#extensions.outgoing(message, now))
    } else send(message)
  }

  /**
   * Returns a test of whether this leader has applied an entry that it appended after this call. A majority has then
   * followed it since, which proves what `readIndex` does without another round trip.
   */
  markLog(): () => boolean {
    const { view } = this.#engine
    const { term, log } = view
    const { last } = log
    return () => view.role === 'leader' && view.term === term && this.applied > last
  }

  /** Resolves once `index` is applied locally. Rejects with `ERR_TIMEOUT` or `ERR_ABORTED`. */
  reached(index: number, wait: WaitBounds = {}): Promise<void> {
    if (this.#engine.ended !== undefined) return Promise.reject(this.#engine.ended)
    return index <= this.#engine.applier.index ? Promise.resolve() : this.#engine.applier.waiters.wait(index, wait)
  }

  /**
   * On a leader, when the next entry to commit last advanced towards a quorum over slow links, in monotonic ms.
   * Otherwise -Infinity. Entries commit in order, so this prolongs no proposal's wait forever.
   */
  get commitMovedAt(): number {
    const { id, role, commit, log, configuration, progress } = this.#engine.view
    if (role !== 'leader' || commit === log.last) return Number.NEGATIVE_INFINITY
    const at = quorumReached(configuration, (peer) =>
      peer === id || progress.get(peer)!.match > commit ? Number.POSITIVE_INFINITY : this.#movedAt(peer)
    )
    return Number.isFinite(at) ? at : Number.NEGATIVE_INFINITY
  }

  /** Undefined unless this node leads and waits for a transfer. */
  get progress(): GroupProgress | undefined {
    const committing = this.#components.clock.monotonic() - this.commitMovedAt < MOVING_MS
    const catchingUp = this.#engine.changes.isCatchingUp
    return committing || catchingUp ? { committing, catchingUp } : undefined
  }

  /** The size of the proposals that this leader has not applied yet. */
  get pendingBytes(): number {
    return this.#engine.proposals.bytes
  }

  /** Bytes are no progress for a follower that has never answered, or that keeps dropping entries. */
  #movedAt(peer: string): number {
    const { round = 0, losses = 0 } = this.#engine.view.progress.get(peer) ?? {}
    return round === 0 || losses > 1 ? Number.NEGATIVE_INFINITY : this.#components.movedAt(peer)
  }

  /** Queries the locally applied state. */
  query(part: string, question: unknown): unknown {
    this.#engine.checkAlive()
    return this.#components.state.query(part, question)
  }

  /**
   * Changes the members on the leader, and resolves once the joint configuration has ended.
   *
   * Rejects with `ERR_NOT_LEADER`, `ERR_CONFIG`, `ERR_CONFLICT` (another change is running) or `ERR_PROPOSAL_LOST`. If
   * voters are silent (`ERR_PEER_UNREACHABLE`) or too slow (`ERR_TIMEOUT`), the voters are unchanged.
   */
  async reconfigure(target: TargetConfiguration): Promise<void> {
    this.#engine.checkAlive()
    checkMembers(target)
    if (this.#reconfiguring) throw refusalOf('changing', this.group, this.#engine.leader)
    this.#reconfiguring = true
    try {
      const { role, configuration } = this.#engine.status
      const mayBegin = role === 'leader' && !isJoint(configuration)
      if (mayBegin && !isSameSet(configuration.voters, target.voters)) await this.#prepare(configuration, target)
      await this.#reconfigure(target)
    } finally {
      this.#reconfiguring = false
    }
  }

  #reconfigure(target: TargetConfiguration): Promise<void> {
    this.#engine.ask({ kind: 'reconfigure', target })
    return this.#engine.changes.reconfigure(target)
  }

  /** Adds new voters as learners and waits for them to catch up (thesis 4.2.1). */
  async #prepare({ voters, learners }: Configuration, target: TargetConfiguration): Promise<void> {
    const newcomers = target.voters.filter((peer) => !voters.includes(peer) && !learners.includes(peer))
    const learning = { voters, learners: [...learners, ...newcomers] }
    checkMembers(learning)
    // Even without newcomers: in an idle group, a dead voter has the whole log until an entry is added.
    await this.#reconfigure(learning)
    const { status, changes } = this.#engine
    const electionTicks = this.#components.options.raft.electionTicks ?? ELECTION_TICKS
    try {
      await changes.caughtUp(
        new CatchUp(this.group, status, target.voters, electionTicks, (peer) => this.#movedAt(peer)),
        status
      )
    } catch (error) {
      // Remove the learners again, if this node still leads.
      if (newcomers.length > 0) await this.#reconfigure({ voters, learners }).catch(() => {})
      throw error
    }
  }

  /**
   * Transfers leadership, by default to the most up-to-date voter. Resolves once this node steps down. Rejects with
   * `ERR_NOT_LEADER`, `ERR_CONFIG` (not another voter) or `ERR_TIMEOUT`.
   */
  async transfer(to?: string | undefined, reason?: HandoverReason): Promise<void> {
    this.#engine.checkAlive()
    const successor = to ?? bestSuccessor(this.#engine.view)
    if (successor === undefined)
      throw refusalOf(this.#engine.role === 'leader' ? 'invalid' : 'not-leader', this.group, this.#engine.leader)
    this.#engine.ask({ kind: 'transfer', to: successor })
    this.handover = reason && { to: successor, term: this.#engine.view.term + 1, reason }
    return this.#engine.changes.transfer((this.#components.options.raft.electionTicks ?? ELECTION_TICKS) + 1)
  }

  get isTransferring(): boolean {
    return this.#engine.changes.isTransferring
  }

  /**
   * A congested leader cannot deliver its log within an election timeout, and new proposals would keep the successor
   * behind forever. Its transfer therefore starts again for as long as the backlog advances.
   */
  #prolongTransfer(): void {
    if (this.handover?.reason !== 'congestion' || !this.isTransferring) {
      this.#drained = undefined
      return
    }
    const { to, reason } = this.handover
    const { progress, log } = this.#engine.view
    const now = this.#components.clock.monotonic()
    const match = progress.get(to)?.match ?? log.last
    if (this.#drained?.match !== match) this.#drained = { match, at: now }
    const isMoving = now - this.#movedAt(to) < MOVING_MS && now - this.#drained.at < DRAIN_STALL_MS
    if (isMoving && match < log.last) this.transfer(to, reason).catch(() => {})
  }

  /** Spares the only voter of a new group its first election timeout. */
  campaignIfSoleFounder(): void {
    const { id, last, configuration } = this.#engine.status
    const isSole = configuration.voters.length === 1 && configuration.voters[0] === id
    if (isSole && last === 0 && this.recovery === undefined) this.#engine.input({ kind: 'campaign' })
  }

  /** Takes a snapshot and compacts the log. Rejects with `ERR_STORAGE`, or `ERR_LIMIT` if it is too large. */
  snapshot(trailingBytes?: number): Promise<SnapshotMeta> {
    return this.#engine.snapshots.take(trailingBytes)
  }

  status(): ReplicaStatus {
    const { applied } = this
    const status = { ...this.#engine.status, applied }
    if (this.#engine.ended !== undefined) return { ...status, role: 'follower', leader: undefined, followers: [] }
    if (this.recovery === 'fenced') {
      return { ...status, configuration: { voters: [this.#recovery.announcer], outgoing: [], learners: [] } }
    }
    const learns = status.role === 'follower' && status.configuration.learners.includes(status.id)
    return { ...status, role: learns ? 'learner' : status.role }
  }

  /** Why the replica does not vote, if it is restored or fenced. */
  get recovery(): RecoveryStatus | undefined {
    return this.#recovery.status
  }

  /** Whether the replica knows a leader, or is one, and has applied an entry of that leader's term. */
  get followsLeader(): boolean {
    const { log, term, applied, role } = this.#engine.view
    // A heartbeat hides how far a follower is behind. Its entries follow soon, unless it lacks none.
    const isInformed = role === 'leader' || this.#leaderCommit !== undefined || this.#heartbeats >= ELECTION_TICKS
    return this.#engine.leader !== undefined && isInformed && log.term(applied) === term
  }

  /** The highest index that is known to be committed. It may be beyond the end of the local log. */
  get knownCommit(): number {
    return Math.max(this.#leaderCommit ?? 0, this.#engine.view.commit)
  }

  /** Index of the last entry that `query` sees. */
  get applied(): number {
    return this.#engine.applier.index
  }

  /** Why the replica is out of service: `ERR_STOPPED`, a fatal error, or a disk error that clears with its cause. */
  get ended(): MeshError | undefined {
    return this.#engine.ended ?? this.#engine.stalled
  }

  /**
   * Delivers all applied entries from `from` on, one batch per iteration. A snapshot replaces compacted entries. Returns a
   * cancel function that may be called at any time.
   */
  follow(from: number, onEntries: (followed: Followed) => void): () => void {
    return this.#engine.applier.followers.add(from, onEntries)
  }

  /**
   * Calls the listener asynchronously when the role, leader or configuration changes, or the replica stops. Returns a
   * cancel function.
   */
  onChange(listener: () => void): () => void {
    this.#engine.listeners.add(listener)
    return () => this.#engine.listeners.delete(listener)
  }

  /** While the condition holds, this replica neither leads nor takes new entries. */
  fallBehindWhile(lacksSpace: () => boolean): void {
    this.#engine.lacksSpace = lacksSpace
  }

  /** Whether new entries must wait for disk space. */
  get lacksSpace(): boolean {
    return this.#engine.snapshots.isBehind || this.#engine.lacksSpace()
  }

  /** Drops messages from unknown peers and unknown stores. `store` is the id of the sender's store. */
  receive(message: Message, store: string): void {
    // The leader sends the entries again, as it does after a loss.
    if (message.kind === 'append' && message.entries.length > 0 && this.lacksSpace) return
    const known = this.#peerFilter.has(message.from)
    if (!this.#recovery.admit(message, known, store)) return
    if (message.kind === 'append') this.#leaderCommit = message.commit
    else if (message.kind === 'snapshot') this.#leaderCommit = message.meta.index
    else if (message.kind === 'heartbeat') this.#heartbeats++
    if (concernsExtensions(message)) this.#extensions.incoming(message, this.#components.clock.monotonic())
    this.#engine.input({ kind: 'receive', message })
  }

  receiveStores(from: string, list: StoreList): void {
    this.#recovery.receiveStores(from, this.#peerFilter.has(from), list)
  }

  /** A client has seen `index` committed, which may reveal that the log went back in time. */
  clientSaw(index: number, peer: string): void {
    this.#recovery.clientSaw(index, peer)
  }

  /** Accepts messages from peers that another member reports as members. */
  allowPeers(peers: readonly string[]): void {
    this.#peerFilter.allowPeers(peers)
  }

  /** Calls the listener when an unknown peer sends a Raft message. Returns a cancel function. */
  onUnknownPeer(listener: () => void): () => void {
    return this.#peerFilter.onUnknownPeer(listener)
  }

  tick(): void {
    if (this.ended !== undefined) return
    this.#extensions.observe(this.#engine.view.configuration, this.#components.clock.monotonic())
    this.#prolongTransfer()
    this.#engine.tick()
    this.#recovery.tick()
    this.hasFollowed ||= this.followsLeader
  }

  /** Reports that a link to the peer has closed. See `RaftInput`. */
  unreachable(peer: string, keepsAppends = false): void {
    this.#engine.input({ kind: 'unreachable', peer, keepsAppends })
  }

  stop(): void {
    this.#engine.stop(new MeshError('ERR_STOPPED', `the replica of ${this.group} is stopped`))
  }
}
