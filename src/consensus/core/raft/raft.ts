/**
 * Entry point of the pure Raft state machine. "Thesis" in this feature means Ongaro, "Consensus: Bridging Theory and
 * Practice" (2014).
 */

import type { Random, Sink } from '../../../base/core/machine.ts'
import { advanceCommit } from './commit.ts'
import { enterJoint, isJoint, type TargetConfiguration } from './configuration.ts'
import {
  campaign,
  countOwnVote,
  hasLiveLeader,
  onVote,
  onVoteReply,
  startElection,
  suspectLeader,
  tickFollower
} from './election.ts'
import { onHeartbeat } from './heartbeat.ts'
import { onAppendReply, onHeartbeatReply, tickLeader } from './leader.ts'
import type { RaftOptions } from './options.ts'
import { knowsCommit, readIndex } from './read-index.ts'
import { type Ready, ReadyBuilder } from './ready.ts'
import { append, broadcast, onAppend } from './replication.ts'
import { compactionIndex, install, onSnapshot, onSnapshotReply } from './snapshot.ts'
import { RaftState, type Start } from './state.ts'
import { isHandingOver, transferTo } from './transfer.ts'
import type { EntryContent, HardState, Message, Role, Snapshot, SnapshotMeta } from './types.ts'

export type RaftInput =
  /** One tick has elapsed. Ticks must never run fast, because leader stickiness counts them. */
  | { kind: 'tick' }
  | { kind: 'receive'; message: Message }
  | { kind: 'propose'; data: readonly Uint8Array[] }
  | { kind: 'reconfigure'; target: TargetConfiguration }
  | { kind: 'read'; context: number }
  | { kind: 'transfer'; to: string }
  /** A link to the peer has closed. `keepsAppends` is set if the appends in flight travel on another link. */
  | { kind: 'unreachable'; peer: string; keepsAppends?: boolean }
  /** The snapshot is on disk. Discards entries up to `index`, which must not exceed the snapshot's index. */
  | { kind: 'compact'; index: number; snapshot: Snapshot }
  /** This write and all earlier ones are on disk. */
  | { kind: 'persisted'; number: number }
  | { kind: 'applied'; index: number }
  | { kind: 'campaign' }
  /** While it abstains, the replica neither leads nor campaigns. */
  | { kind: 'abstain'; abstains: boolean }
  /** Replaces the log with the first snapshot of a recovery. */
  | { kind: 'recover'; snapshot: Snapshot }

/** A live view of the state, for reading only. */
export type RaftView = Readonly<
  Pick<RaftState, 'id' | 'role' | 'term' | 'commit' | 'applied' | 'log' | 'configuration' | 'progress' | 'options'>
>

export type Refusal = 'not-leader' | 'transferring' | 'changing' | 'invalid'

export type RaftEffect =
  /** The proposed entries start at `index`. They succeed if entries with these indexes and this term commit. */
  | { kind: 'accepted'; index: number; term: number }
  /** `leader` is the current leader, if known. */
  | { kind: 'refused'; reason: Refusal; leader: string | undefined }

/**
 * One node of a Raft group, without I/O or a clock. After one or more inputs, the driver calls `take` until it returns
 * undefined. For each result it must:
 *
 * 1. Send `atOnce` at any time, since appends need not wait for the leader's disk (thesis 10.2.1). It may delay
 *    `commits`, or drop one that a later append supersedes.
 * 2. Store each `write` atomically and in order, then input `persisted`. A snapshot replaces the stored log, and
 *    entries replace everything from their first index. Only then does the node count its own vote and entries.
 * 3. Send `afterPersist` once all writes so far are on disk, even if this result has no write.
 * 4. In order, restore snapshots that are on disk and apply `committed`. Then input `applied` to get the next batch.
 * 5. Serve each of `reads` once its index is applied, and retry abandoned reads at the next leader.
 *
 * A failed write must be repeated or stop the node. Only the leader accepts proposals and reads. Messages may be
 * lost, duplicated or reordered.
 *
 * To take a snapshot, the driver stores the state at an applied index together with `describe(index)`, then inputs
 * `compact`. The snapshot's data must not change afterwards.
 *
 * @example
 * const raft = new Raft({ id, hardState, snapshot, entries }, {}, random)
 * raft.handle({ kind: 'propose', data: [bytes] }, effects)
 * for (let ready = raft.take(); ready !== undefined; ready = raft.take()) carryOut(ready)
 */
export class Raft {
  readonly #state: RaftState
  readonly #readyBuilder: ReadyBuilder

  constructor(start: Start, options: Partial<RaftOptions>, random: Random) {
    this.#state = new RaftState(start, options, random)
    this.#readyBuilder = new ReadyBuilder(this.#state)
  }

  handle(input: RaftInput, sink: Sink<RaftEffect>): void {
    const state = this.#state
    switch (input.kind) {
      case 'tick':
        state.sinceLeader++
        if (state.role === 'leader') tickLeader(state)
        else tickFollower(state)
        break
      case 'receive':
        this.#receive(input.message)
        break
      case 'propose':
        this.#propose(
          input.data.map((data) => ({ kind: 'command', data })),
          sink
        )
        break
      case 'reconfigure':
        this.#reconfigure(input.target, sink)
        break
      case 'read':
        if (state.role === 'leader') readIndex(state, input.context)
        else this.#refuse('not-leader', sink)
        break
      case 'transfer':
        if (state.role !== 'leader') this.#refuse('not-leader', sink)
        else if (!transferTo(state, input.to)) this.#refuse('invalid', sink)
        break
      case 'unreachable':
        this.#unreachable(input.peer, input.keepsAppends)
        break
      case 'compact':
        this.#compact(input.index, input.snapshot)
        break
      case 'persisted':
        state.log.writes.persisted(input.number)
        countOwnVote(state)
        if (state.role === 'leader') advanceCommit(state)
        break
      case 'applied':
        state.applied = Math.max(state.applied, input.index)
        break
      case 'campaign':
        campaign(state)
        break
      case 'abstain':
        state.abstains = input.abstains
        if (input.abstains) state.becomeFollower(state.term, undefined)
        break
      case 'recover':
        state.becomeFollower(input.snapshot.term, undefined)
        install(state, input.snapshot)
        break
    }
  }

  /** Returns and clears the pending output, or undefined if there is none. */
  take(): Ready | undefined {
    return this.#readyBuilder.take(this.#state)
  }

  /**
   * Returns the snapshot metadata for an applied index. Returns undefined if that entry was compacted or replaced by a
   * leader's snapshot.
   */
  describe(index: number): SnapshotMeta | undefined {
    const { log, applied } = this.#state
    if (index > applied) throw new RangeError(`Entry ${index} is above the applied index ${applied}.`)
    const term = log.term(index)
    return term === undefined ? undefined : { index, term, configuration: log.configurations.at(index) }
  }

  /** Whether the peer is in the last committed configuration or a later one. */
  knows(peer: string): boolean {
    const { log, commit } = this.#state
    return log.configurations.knows(peer, commit)
  }

  get view(): RaftView {
    return this.#state
  }

  status(): Status {
    const { id, role, leader, term, vote, commit, applied, log, configuration, progress, options } = this.#state
    const followers = [...progress].map(([peer, { state, match, sending }]) => {
      const received = sending?.received ?? 0
      const hasAll = sending !== undefined && received + options.chunkBytes >= sending.snapshot.data.byteLength
      return { peer, state, match, received, hasAll }
    })
    return { id, role, leader, term, vote, commit, applied, last: log.last, configuration, followers }
  }

  #receive(message: Message): void {
    const state = this.#state
    if (message.term > state.term) {
      if (message.kind === 'vote' && hasLiveLeader(state, message)) return
      if (message.kind === 'vote' && message.force) state.sinceLeader = state.options.electionTicks
      // Pre-vote requests and grants carry a term that has not started (thesis 9.6).
      const asks =
        message.kind === 'vote' ? message.pre : message.kind === 'vote-reply' && message.pre && message.granted
      if (!asks) state.becomeFollower(message.term, undefined)
    } else if (message.term < state.term) {
      answerStale(state, message)
      return
    }
    this.#dispatch(message)
  }

  #dispatch(message: Message): void {
    const state = this.#state
    switch (message.kind) {
      case 'append':
      case 'heartbeat':
      case 'snapshot':
        // A term has at most one leader (thesis 3.4).
        if (state.role !== 'follower') state.becomeFollower(state.term, message.from)
        state.heardLeader(message.from)
        if (message.kind === 'append') onAppend(state, message)
        else if (message.kind === 'heartbeat') onHeartbeat(state, message)
        else onSnapshot(state, message)
        break
      case 'append-reply':
        if (state.role === 'leader') onAppendReply(state, message)
        break
      case 'heartbeat-reply':
        if (state.role === 'leader') onHeartbeatReply(state, message)
        break
      case 'snapshot-reply':
        if (state.role === 'leader') onSnapshotReply(state, message)
        break
      case 'vote':
        onVote(state, message)
        break
      case 'vote-reply':
        onVoteReply(state, message)
        break
      case 'timeout-now':
        startElection(state, true)
        break
    }
  }

  #propose(contents: readonly EntryContent[], sink: Sink<RaftEffect>): void {
    const state = this.#state
    if (state.role !== 'leader') this.#refuse('not-leader', sink)
    else if (contents.length === 0) this.#refuse('invalid', sink)
    else if (isHandingOver(state)) this.#refuse('transferring', sink)
    else {
      sink.push({ kind: 'accepted', index: state.log.last + 1, term: state.term })
      append(state, contents)
      broadcast(state)
    }
  }

  /** Allows one change at a time, and only after an entry of the leader's term has committed (thesis 4.1). */
  #reconfigure(target: TargetConfiguration, sink: Sink<RaftEffect>): void {
    const state = this.#state
    const { configurations } = state.log
    const configuration = enterJoint(configurations.current, target)
    if (configuration === undefined) this.#refuse('invalid', sink)
    else if (state.role === 'leader' && (configurations.index > state.commit || isJoint(configurations.current)))
      this.#refuse('changing', sink)
    else if (state.role === 'leader' && !knowsCommit(state)) this.#refuse('changing', sink)
    else this.#propose([{ kind: 'configuration', configuration }], sink)
  }

  #refuse(reason: Refusal, sink: Sink<RaftEffect>): void {
    sink.push({ kind: 'refused', reason, leader: this.#state.leader })
  }

  #unreachable(peer: string, keepsAppends = false): void {
    const state = this.#state
    if (state.role === 'follower' && state.leader === peer) suspectLeader(state)
    const progress = state.progress.get(peer)
    if (progress?.state === 'replicate' && !keepsAppends) progress.toProbe()
  }

  #compact(index: number, snapshot: Snapshot): void {
    const { log, applied } = this.#state
    if (index > snapshot.index || snapshot.index > applied)
      throw new RangeError(`Invalid compaction up to entry ${index} with applied index ${applied}.`)
    // A newer snapshot may have arrived from the leader meanwhile.
    if (snapshot.index > log.snapshot.index) log.compact(compactionIndex(this.#state, index, snapshot), snapshot)
  }
}

export interface Status extends Pick<HardState, 'term' | 'vote' | 'commit'> {
  readonly id: string
  readonly role: Role
  readonly leader: string | undefined
  readonly applied: number
  readonly last: number
  readonly configuration: Snapshot['configuration']
  /** Empty unless this node is the leader. */
  readonly followers: readonly {
    peer: string
    state: string
    match: number
    /** The acknowledged bytes of the snapshot being sent. */
    received: number
    /** Only the last chunk is unanswered. The follower stays silent until the snapshot is on its disk. */
    hasAll: boolean
  }[]
}

/** Tells a stale leader the current term. Otherwise a node with a higher term could never rejoin (thesis 6.2). */
function answerStale(state: RaftState, message: Message): void {
  const { kind, from } = message
  if (kind === 'append' || kind === 'heartbeat' || kind === 'snapshot') {
    state.send(from, { kind: 'append-reply', index: 0, rejected: { index: 0, term: 0 } })
  } else if (kind === 'vote' && message.pre) {
    state.send(from, { kind: 'vote-reply', pre: true, granted: false })
  }
}
