/** Keeps Raft safe after a replica is restored from a backup or a group is rebuilt from a minority. */

import type { Sink } from '../../../base/core/machine.ts'
import { isJoint, isMember, isVoter, members } from './configuration.ts'
import { fencedEpoch, opensEpoch, predatesEpoch } from './epoch.ts'
import type { RaftView } from './raft.ts'
import type { Message, MessageContent, MessageOf } from './types.ts'

/** The durable state of a `RecoveryGuard`. */
export interface RecoveryState {
  /** The replica may have forgotten votes or acknowledged entries. */
  readonly restored: boolean
  /** The latest known epoch, or 0. A replica whose log ends before it is fenced. */
  readonly epoch: number
  /** The peer that announced the epoch. A fenced replica refers clients to it. */
  readonly announcer: string
  /** The members before the epoch, most recent first. */
  readonly former: readonly string[]
}

export type RecoveryEffect =
  | { readonly kind: 'send'; readonly message: Message }
  /** `state` has changed. It must reach the disk before any later write of the log. */
  | { readonly kind: 'save' }
  /** All voters were restored and this one has the newest log. It must start an epoch with the same members. */
  | { readonly kind: 'start-epoch' }
  /** The peer leads an earlier epoch and cannot be fenced, because it is not known as a former member. */
  | { readonly kind: 'conflict'; readonly peer: string }

export interface RecoveryGuardOptions {
  readonly raft: RaftView
  readonly state: RecoveryState
  /** The voters that the program opened the group with. */
  readonly founders: readonly string[]
  readonly sink: Sink<RecoveryEffect>
  isAlive(peer: string): boolean
}

export const MAX_FORMER_MEMBERS = 1_024
/** Ticks between fences or restore notices. Shorter than an election timeout, so that a fence arrives first. */
const ANNOUNCE_TICKS = 3
/** Ticks for which a restore notice is valid. */
const NOTICE_TICKS = 10
/** Ticks without a leader or an unknown member after which a restored replica trusts its configuration. */
const QUIET_TICKS = 15
/** Ticks after which a leader that sends no entries is taken to have none to send. */
const STALLED_TICKS = 30

/**
 * Message filter in front of Raft for the two cases that Raft excludes: a disk that went back in time, and a group
 * that was rebuilt from a minority.
 *
 * A restored replica does not vote, campaign or acknowledge. It asks the leader to win a new election without it. That
 * majority has only intact voters and intersects every earlier majority, so the winner has all committed entries. The
 * new term also resets what the leader believes about this replica's log. The replica votes again once it has applied
 * an entry of that term.
 *
 * A fenced replica ignores earlier epochs and does not campaign. It keeps its log until a leader of the new epoch adds
 * it to the group and sends a snapshot.
 */
export class RecoveryGuard {
  #state: RecoveryState
  readonly #options: RecoveryGuardOptions
  readonly #raft: RaftView
  /** The term in which each leader was first asked for a new election. */
  readonly #challenged = new Map<string, number>()
  /** Leaders from this term on were elected after the restore. */
  #trustedTerm = Infinity
  /** The latest restore notice of each peer. */
  readonly #notices = new Map<string, { readonly vote: MessageOf<'vote'>; readonly tick: number }>()
  /** The latest heartbeat. Its commit index is never above what this replica has acknowledged in its term. */
  #heartbeat: MessageOf<'heartbeat'> | undefined
  #peersHaveEntries = false
  #receivedEntries = false
  #stalledTicks = 0
  #ticks = 0
  #quietSince = 0

  constructor(options: RecoveryGuardOptions) {
    this.#options = options
    this.#raft = options.raft
    this.#state = options.state
  }

  get state(): RecoveryState {
    return this.#state
  }

  get fenced(): boolean {
    return this.#raft.applied < this.#state.epoch
  }

  /** Whether Raft may see the message. `known` is false if the sender is not known to be a member. */
  admit(message: Message, known: boolean): boolean {
    const announced = fencedEpoch(message)
    if (announced !== undefined) {
      this.#onFence(message.from, announced, known)
      return false
    }
    if (predatesEpoch(message, this.#state.epoch)) {
      this.#onEarlierEpoch(message)
      return false
    }
    if (!known) {
      this.#quietSince = this.#ticks
      return false
    }
    if (message.kind === 'append' || message.kind === 'snapshot') this.#receivedEntries = true
    if (!this.#state.restored && this.#provesRollback(message)) this.#setRestored(true)
    return this.#state.restored ? this.#admitWhileRestored(message) : !isRestoreNotice(message)
  }

  tick(): void {
    const { id, log, applied, configuration } = this.#raft
    if (this.#state.restored && (log.term(applied) ?? 0) >= this.#trustedTerm) this.#setRestored(false)
    if (!this.#receivedEntries) this.#checkStalled()
    if (++this.#ticks % ANNOUNCE_TICKS !== 0 || this.fenced) return
    if (!this.#state.restored) this.#fenceFormerMembers()
    else if (isVoter(configuration, id) && this.#trustedTerm === Infinity) this.#announceRestore()
  }

  /** This replica has started an epoch, and the snapshot is on disk. */
  startedEpoch(epoch: number): void {
    this.#enterEpoch(epoch, this.#raft.id)
    this.#setRestored(false)
  }

  // ---- fencing -----------------------------------------------------------------------------------------------------

  #onFence(from: string, epoch: number, known: boolean): void {
    const { log, configuration } = this.#raft
    if (epoch <= Math.max(log.last, this.#state.epoch)) return
    // If two survivors were recovered, the later one wins. A group that has grown again ignores former members.
    const isRival = this.#state.former.includes(from) && (this.fenced || configuration.voters.length === 1)
    if (known || isRival) this.#enterEpoch(epoch, from)
  }

  #onEarlierEpoch({ kind, from, term }: Message): void {
    if (this.#state.former.includes(from)) this.#fence(from, term)
    else if (kind !== 'vote' && !this.fenced) this.#options.sink.push({ kind: 'conflict', peer: from })
  }

  #fenceFormerMembers(): void {
    for (const peer of this.#state.former) {
      if (peer === this.#raft.id || isMember(this.#raft.configuration, peer)) continue
      if (this.#options.isAlive(peer)) this.#fence(peer, 0)
    }
  }

  #fence(peer: string, peerTerm: number): void {
    const { epoch } = this.#state
    this.#send(peer, Math.max(epoch, peerTerm), { kind: 'heartbeat', commit: epoch, round: 0 })
  }

  #enterEpoch(epoch: number, announcer: string): void {
    const former = withFormerMembers(this.#state, members(this.#raft.configuration))
    this.#update({ epoch, announcer, former })
  }

  // ---- restores ----------------------------------------------------------------------------------------------------

  /** Whether the peer relies on an entry that this replica once had on disk and has no longer. */
  #provesRollback(message: Message): boolean {
    const { log, term, role, commit } = this.#raft
    if (message.term < term) return false
    switch (message.kind) {
      case 'heartbeat':
        this.#heartbeat = message
        return message.commit > log.last
      case 'append': {
        const acknowledged = this.#heartbeat?.term === message.term ? this.#heartbeat.commit : 0
        const { prevIndex, prevTerm } = message
        return prevIndex > commit && prevIndex <= acknowledged && !log.matches(prevIndex, prevTerm)
      }
      case 'append-reply':
        return role === 'leader' && message.term === term && message.rejected === undefined && message.index > log.last
      default:
        return false
    }
  }

  /**
   * An idle leader sends nothing to a follower that it believes to be up to date, so a log that went back to replaced
   * entries would stay behind. A slow link looks the same, so this only asks once for a new term, which is always safe.
   */
  #checkStalled(): void {
    const heartbeat = this.#heartbeat
    if (heartbeat?.term !== this.#raft.term || heartbeat.commit <= this.#raft.commit) return
    if (++this.#stalledTicks === STALLED_TICKS) this.#requestElection(heartbeat)
  }

  /** The higher term makes the leader step down, and timeout-now makes it campaign without delay. */
  #requestElection({ from, term }: Message): void {
    this.#send(from, term + 1, { kind: 'timeout-now' })
  }

  #admitWhileRestored(message: Message): boolean {
    const { kind, from, term } = message
    if (kind === 'vote') return this.#admitCandidate(message)
    if (kind !== 'heartbeat' && kind !== 'append' && kind !== 'snapshot') return false
    this.#quietSince = this.#ticks
    this.#peersHaveEntries = true
    if (term > (this.#challenged.get(from) ?? Infinity)) this.#trustedTerm = Math.min(this.#trustedTerm, term)
    if (term >= this.#trustedTerm) return true
    if (!this.#challenged.has(from)) this.#challenged.set(from, term)
    this.#requestElection(message)
    return false
  }

  /** Handles the cases in which no leader can be elected without this replica, yet its vote loses nothing. */
  #admitCandidate(vote: MessageOf<'vote'>): boolean {
    const { log, configuration } = this.#raft
    if (vote.lastIndex > 0) this.#peersHaveEntries = true
    if (vote.pre && vote.force) {
      this.#notices.set(vote.from, { vote, tick: this.#ticks })
      return false
    }
    if (opensEpoch(vote) && vote.lastIndex > log.last) {
      this.#enterEpoch(vote.lastIndex, vote.from)
    } else {
      // With two voters, the other one took part in every election and every commit.
      const isPair = configuration.voters.length === 2 && !isJoint(configuration) && isVoter(configuration, vote.from)
      const isNewGroup = log.last === 0 && !this.#peersHaveEntries
      if (this.fenced || !this.#isQuiet || !(isPair || isNewGroup)) return false
    }
    this.#setRestored(false)
    return true
  }

  #announceRestore(): void {
    const { id, term, log, configuration } = this.#raft
    const others = members(configuration).filter((peer) => peer !== id && isVoter(configuration, peer))
    const notice = { kind: 'vote', pre: true, force: true, lastIndex: log.last, lastTerm: log.lastTerm } as const
    for (const peer of others) this.#send(peer, term + 1, notice)
    // A lone voter whose program names other voters has probably been joined by them since the backup.
    if (others.length === 0 && this.#options.founders.some((peer) => peer !== id)) return
    if (this.#isQuiet && others.every((peer) => this.#outranks(peer))) this.#options.sink.push({ kind: 'start-epoch' })
  }

  /** Whether the peer is restored too and has an older log. Peer ids break ties. */
  #outranks(peer: string): boolean {
    const { id, log } = this.#raft
    const notice = this.#notices.get(peer)
    if (notice === undefined || this.#ticks - notice.tick > NOTICE_TICKS) return false
    const lead = log.lastTerm - notice.vote.lastTerm || log.last - notice.vote.lastIndex
    return lead === 0 ? id < peer : lead > 0
  }

  get #isQuiet(): boolean {
    return this.#ticks - this.#quietSince >= QUIET_TICKS
  }

  #setRestored(restored: boolean): void {
    this.#challenged.clear()
    this.#notices.clear()
    this.#trustedTerm = Infinity
    this.#update({ restored })
  }

  #update(change: Partial<RecoveryState>): void {
    this.#state = { ...this.#state, ...change }
    this.#options.sink.push({ kind: 'save' })
  }

  #send(to: string, term: number, content: MessageContent): void {
    this.#options.sink.push({ kind: 'send', message: { ...content, from: this.#raft.id, to, term } })
  }
}

/** The list of former members after `peers` are added to it. */
export function withFormerMembers({ former }: RecoveryState, peers: readonly string[]): string[] {
  return [...new Set([...peers, ...former])].slice(0, MAX_FORMER_MEMBERS)
}

function isRestoreNotice(message: Message): boolean {
  return message.kind === 'vote' && message.pre && message.force
}
