/** The mutable state of a Raft node and its role transitions. */

import type { Random } from '../../../base/core/machine.ts'
import { isVoter, members } from './configuration.ts'
import { RaftLog } from './log.ts'
import { type RaftOptions, withDefaults } from './options.ts'
import { Progress } from './progress.ts'
import { quorumReached } from './quorum.ts'
import { ReadIndexQueue } from './reads.ts'
import type { Configuration, Entry, HardState, Message, MessageContent, Role, Snapshot } from './types.ts'

/** The state loaded from disk. A snapshot at index 0 holds the initial configuration. */
export interface Start {
  readonly id: string
  readonly hardState: HardState
  readonly snapshot: Snapshot
  /** Contiguous entries. Those covered by the snapshot are skipped. */
  readonly entries: readonly Entry[]
}

/** A partly received snapshot from one leader and term. */
export interface Incoming {
  readonly from: string
  readonly term: number
  readonly index: number
  /** The full size in bytes. */
  readonly total: number
  readonly parts: Uint8Array[]
  received: number
}

export class RaftState {
  readonly id: string
  readonly options: RaftOptions
  readonly log: RaftLog
  readonly reads = new ReadIndexQueue()
  readonly #random: Random
  /** Never decreases, and is persisted before it is sent (thesis, figure 3.1). */
  term: number
  /** The vote in `term`. It is cast once, and persisted before it is sent. */
  vote: string | undefined
  role: Role = 'follower'
  leader: string | undefined
  /** Never decreases or exceeds the last log index. */
  commit: number
  /** As reported by the driver. */
  applied: number
  /** The last index given to the driver to apply. Never above `commit`. */
  applying: number
  /** Ticks since the election timer was reset or, on a leader, since the last quorum check. */
  elapsed = 0
  /** Ticks since the leader was heard. Vote requests are ignored below `electionTicks` (thesis 6.2). */
  sinceLeader: number
  sinceHeartbeat = 0
  /** The randomised election timeout in ticks (thesis 3.4). */
  electionTimeout = 0
  readonly votes = new Map<string, boolean>()
  /** On a leader, the progress of every other member. */
  readonly progress = new Map<string, Progress>()
  /** Counts the replies that have advanced a follower's `match`. */
  acknowledgements = 0
  /** The target and remaining ticks of a leadership transfer (thesis 3.10). */
  transfer: { to: string; ticks: number } | undefined
  /** On a leader, a committed index that its own disk has yet to reach, and the ticks spent waiting. */
  awaited = { index: 0, ticks: 0 }
  /** The replica is restored or fenced, and must not campaign. */
  abstains = false
  incoming: Incoming | undefined
  /** An installed snapshot that has not been submitted to storage. */
  installed: Snapshot | undefined
  /** Outgoing messages. See `Ready`. */
  atOnce: Message[] = []
  afterPersist: Message[] = []
  /** Appends that only carry the commit index. */
  commits: Message[] = []
  /** The last index on a voter's disk, including the leader's own. */
  readonly matched = (id: string): number =>
    id === this.id ? this.log.writes.stable : (this.progress.get(id)?.match ?? 0)

  constructor({ id, hardState, snapshot, entries }: Start, options: Partial<RaftOptions>, random: Random) {
    this.id = id
    this.options = withDefaults(options)
    this.#random = random
    this.term = hardState.term
    this.vote = hardState.vote
    this.log = new RaftLog(snapshot, entries, hardState.term)
    this.applied = this.applying = snapshot.index
    this.commit = Math.max(this.applied, Math.min(hardState.commit, this.log.last))
    this.sinceLeader = this.options.electionTicks
    this.restartTimer()
  }

  get configuration(): Configuration {
    return this.log.configurations.current
  }

  /** Whether this node may campaign. */
  get electable(): boolean {
    return !this.abstains && this.log.configurations.mayVote(this.id, this.commit)
  }

  /** The last index that a quorum has on disk. */
  get quorumMatched(): number {
    return quorumReached(this.configuration, this.matched)
  }

  /** Queues a message that does not depend on this node's pending writes. */
  sendAtOnce(to: string, content: MessageContent, term = this.term): void {
    this.atOnce.push({ from: this.id, to, term, ...content })
  }

  sendCommit(to: string, content: MessageContent): void {
    this.commits.push({ from: this.id, to, term: this.term, ...content })
  }

  send(to: string, content: MessageContent, term = this.term): void {
    this.afterPersist.push({ from: this.id, to, term, ...content })
  }

  restartTimer(): void {
    const { electionTicks } = this.options
    this.elapsed = 0
    this.electionTimeout = electionTicks + Math.floor(this.#random() * electionTicks)
  }

  /** Leaves at least two heartbeats for a live leader to be heard, plus up to half an election timeout. */
  shortenTimer(): void {
    const { electionTicks, heartbeatTicks } = this.options
    const left = 2 * heartbeatTicks + Math.floor((this.#random() * electionTicks) / 2)
    this.elapsed = Math.max(this.elapsed, this.electionTimeout - left)
  }

  heardLeader(leader: string): void {
    this.leader = leader
    this.elapsed = this.sinceLeader = 0
  }

  becomeFollower(term: number, leader: string | undefined): void {
    if (term !== this.term) {
      this.term = term
      this.vote = undefined
      this.incoming = undefined
    }
    this.leader = leader
    this.#enter('follower')
  }

  becomePreCandidate(): void {
    this.leader = undefined
    this.#enter('pre-candidate')
  }

  /** The node's own vote is counted once it is on disk. */
  becomeCandidate(): void {
    this.term++
    this.vote = this.id
    this.leader = undefined
    this.incoming = undefined
    this.#enter('candidate')
  }

  becomeLeader(): void {
    this.leader = this.id
    this.#enter('leader')
    this.syncProgress()
  }

  /** Makes `progress` match the current configuration. */
  syncProgress(): void {
    const now = members(this.configuration)
    for (const id of this.progress.keys()) if (!now.includes(id)) this.progress.delete(id)
    const { maxInflight, maxInflightBytes } = this.options
    for (const id of now) {
      if (id === this.id || this.progress.has(id)) continue
      this.progress.set(id, new Progress(this.log.last + 1, maxInflight, maxInflightBytes))
    }
    if (this.transfer !== undefined && !isVoter(this.configuration, this.transfer.to)) this.transfer = undefined
  }

  #enter(role: Role): void {
    this.role = role
    this.restartTimer()
    this.sinceHeartbeat = 0
    this.votes.clear()
    this.progress.clear()
    this.transfer = undefined
    this.awaited = { index: 0, ticks: 0 }
    this.reads.abandon()
  }
}
