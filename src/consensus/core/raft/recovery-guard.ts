/** Keeps Raft safe after a replica's data is restored or lost, or a group is rebuilt from a minority. */

import type { StoreList } from '../../../../protocols/raft/messages.ts'
import type { Sink } from '../../../base/core/machine.ts'
import { isMember, isVoter, members } from './configuration.ts'
import { KnownStores, type KnownStoresEffect, type KnownStoresOptions, type KnownStoresState } from './known-stores.ts'
import type { RaftView } from './raft.ts'
import { isRestoreNotice, RecoveryElection } from './recovery-election.ts'
import { fencedIndex, opensRecovery, predatesRecovery, RECOVERY_STEP } from './recovery-index.ts'
import type { Message, MessageContent, MessageOf } from './types.ts'

/** The durable state of a `RecoveryGuard`. */
export interface RecoveryState {
  /** The replica may have forgotten votes or acknowledged entries. */
  readonly restored: boolean
  /** The latest known recovery index, or 0. A replica whose log ends before it is fenced. */
  readonly recoveryIndex: number
  /** The peer that announced the recovery. A fenced replica refers clients to it. */
  readonly announcer: string
  /** The members before the recovery, most recent first. */
  readonly former: readonly string[]
}

export type RecoveryEffect =
  | KnownStoresEffect
  | { readonly kind: 'send'; readonly message: Message }
  /** `state` or `stores` has changed. Both must reach the disk before any later write of the log. */
  | { readonly kind: 'save' }
  /** This voter has won the `RecoveryElection`. It must start a recovery with the same members. */
  | { readonly kind: 'recover' }
  /** The group has long had no leader. `peers` are the voters that are absent or have lost their data. */
  | { readonly kind: 'waiting'; readonly peers: readonly string[] }
  /** The peer belongs to another history of the group, and cannot be fenced because it is no former member. */
  | { readonly kind: 'conflict'; readonly peer: string }

export interface RecoveryGuardOptions extends KnownStoresOptions {
  readonly state: RecoveryState
  /** The voters that the program opened the group with. */
  readonly founders: readonly string[]
  readonly sink: Sink<RecoveryEffect>
}

export const MAX_FORMER_MEMBERS = 1_024
/** Ticks between fences or restore notices. Shorter than an election timeout, so that a fence arrives first. */
const ANNOUNCE_TICKS = 3
/** Ticks without a leader or an unknown member after which a replica trusts its configuration. */
const QUIET_TICKS = 15
/** Ticks without a leader after which `waiting` is reported. This is time for several elections. */
const WAITING_TICKS = 100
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
 * A replica with an empty disk cannot know that it has lost data. The members that knew its previous store ignore it
 * and tell it so. It then counts as restored, and its new store is accepted once it follows such a leader.
 *
 * A fenced replica ignores logs from before the recovery and does not campaign. It keeps its log until a recovered leader adds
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
  readonly #stores: KnownStores
  readonly #election: RecoveryElection
  /** The latest heartbeat. Its commit index is never above what this replica has acknowledged in its term. */
  #heartbeat: MessageOf<'heartbeat'> | undefined
  /** The recovery that this replica has voted for. Its leader is about to send the snapshot. */
  #votedIndex = 0
  #peersHaveEntries = false
  #receivedEntries = false
  #stalledTicks = 0
  #ticks = 0
  #quietSince = 0

  constructor(options: RecoveryGuardOptions) {
    this.#options = options
    this.#raft = options.raft
    this.#stores = new KnownStores(options)
    this.#election = new RecoveryElection(options.raft)
    this.#state = { ...options.state, restored: options.state.restored || this.#stores.replaced }
  }

  get state(): RecoveryState {
    return this.#state
  }

  get stores(): KnownStoresState {
    return this.#stores.state
  }

  /** Why the replica must not campaign, if so. */
  get status(): 'restored' | 'fenced' | undefined {
    if (this.fenced) return this.#state.recoveryIndex === this.#votedIndex ? 'restored' : 'fenced'
    return this.#state.restored ? 'restored' : undefined
  }

  get fenced(): boolean {
    return this.#raft.applied < this.#state.recoveryIndex
  }

  /**
   * Whether Raft may see the message. `known` is false if the sender is not known to be a member. `store` is the id of
   * the sender's store.
   */
  admit(message: Message, known: boolean, store: string): boolean {
    const { kind, from } = message
    const announced = fencedIndex(message)
    if (announced !== undefined) {
      this.#onFence(from, announced, known)
      return false
    }
    // A member with a new store needs an election before that store can be accepted.
    if (known && !this.#stores.check(from, store) && kind !== 'timeout-now') return false
    if (known && kind === 'vote' && message.pre) this.#election.heard(message)
    if (predatesRecovery(message, this.#state.recoveryIndex)) {
      this.#onEarlierLog(message)
      return false
    }
    if (!known) {
      this.#quietSince = this.#ticks
      this.#stores.askStranger(from)
      return false
    }
    if (isFromLeader(message)) this.#quietSince = this.#ticks
    if (kind === 'append' || kind === 'snapshot') this.#receivedEntries = true
    if (!this.#state.restored && this.#provesRollback(message)) this.#setRestored(true)
    const admitted = this.#state.restored ? this.#admitWhileRestored(message) : !isRestoreNotice(message)
    if (admitted && isFromLeader(message) && this.#raft.log.last === 0) this.#stores.setOrigin(store)
    return admitted
  }

  /**
   * A replica with an empty log also believes a stranger that knew its previous store, because all the members that
   * it was opened with may have been replaced. A replica with entries only reports the conflict.
   */
  receiveStores(from: string, known: boolean, list: StoreList): void {
    const previous = this.#stores.contradiction(list)
    if (previous !== undefined && (known || this.#raft.log.last === 0)) {
      this.#stores.accept(previous)
      if (this.#stores.isForeignTo(list)) this.#leaveForeignHistory(from)
      else this.#update({ restored: true })
    } else if (previous !== undefined) this.#options.sink.push({ kind: 'conflict', peer: from })
    if (known) this.#stores.receive(from, list)
    else this.#stores.answerStranger(from, list)
  }

  tick(): void {
    const { role, log, applied } = this.#raft
    if (this.#state.restored && (log.term(applied) ?? 0) >= this.#trustedTerm) this.#setRestored(false)
    if (!this.#receivedEntries) this.#checkStalled()
    if (role === 'leader') this.#quietSince = this.#ticks
    // An earlier store of this node with the group's entries is as good as a backup.
    if (log.last > 0 && !this.fenced) this.#stores.supersede()
    this.#stores.tick()
    this.#election.tick(this.#state.restored)
    if (this.#ticks - this.#quietSince === WAITING_TICKS) this.#reportWaiting()
    if (++this.#ticks % ANNOUNCE_TICKS !== 0) return
    if (!this.#state.restored && !this.fenced) this.#fenceFormerMembers()
    // A lost store may have had the newest log, so only an operator may decide to go on without it.
    if (this.#trustedTerm === Infinity && !this.#stores.replaced) this.#seekRecovery()
  }

  /** This replica has started a recovery, and the snapshot is on disk. */
  recovered(recoveryIndex: number): void {
    this.#enterRecovery(recoveryIndex, this.#raft.id)
    this.#setRestored(false)
  }

  // ---- fencing -----------------------------------------------------------------------------------------------------

  #onFence(from: string, recoveryIndex: number, known: boolean): void {
    const { log, configuration } = this.#raft
    if (recoveryIndex <= Math.max(log.last, this.#state.recoveryIndex)) return
    // If two survivors were recovered, the later one wins. A group that has grown again ignores former members.
    const isRival = this.#state.former.includes(from) && (this.fenced || configuration.voters.length === 1)
    if (known || isRival) this.#enterRecovery(recoveryIndex, from)
  }

  #onEarlierLog({ kind, from, term }: Message): void {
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
    const { recoveryIndex } = this.#state
    this.#send(peer, Math.max(recoveryIndex, peerTerm), { kind: 'heartbeat', commit: recoveryIndex, round: 0 })
  }

  #enterRecovery(recoveryIndex: number, announcer: string): void {
    const former = withFormerMembers(this.#state, members(this.#raft.configuration))
    this.#update({ recoveryIndex, announcer, former })
  }

  /**
   * Nodes with empty disks have founded the group a second time. Both histories start with term 1, so Raft would take
   * their entries for equal. A fence lets only the snapshot of a recovery replace this log.
   */
  #leaveForeignHistory(peer: string): void {
    const recoveryIndex = Math.max(RECOVERY_STEP, this.#raft.log.last + 1, this.#state.recoveryIndex)
    this.#update({ restored: true, recoveryIndex, announcer: peer, former: [] })
    this.#options.sink.push({ kind: 'conflict', peer })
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
    if (!isFromLeader(message)) return false
    this.#peersHaveEntries = true
    if (term > (this.#challenged.get(from) ?? Infinity)) this.#trustedTerm = Math.min(this.#trustedTerm, term)
    if (term >= this.#trustedTerm) {
      this.#stores.supersede()
      return true
    }
    if (!this.#challenged.has(from)) this.#challenged.set(from, term)
    this.#requestElection(message)
    return false
  }

  /** Handles the cases in which no leader can be elected without this replica, yet its vote loses nothing. */
  #admitCandidate(vote: MessageOf<'vote'>): boolean {
    const { log } = this.#raft
    if (vote.lastIndex > 0) this.#peersHaveEntries = true
    if (isRestoreNotice(vote)) return false
    const { replaced } = this.#stores
    if (opensRecovery(vote) && vote.lastIndex > log.last && !replaced) {
      this.#votedIndex = vote.lastIndex
      this.#enterRecovery(vote.lastIndex, vote.from)
    } else {
      // With two voters, the other one took part in every election and every commit.
      const isOnlyOther = this.#stores.confirmsPair(vote.from)
      const isNewGroup = log.last === 0 && !this.#peersHaveEntries && !replaced
      if (this.fenced || !this.#isQuiet || !(isOnlyOther || isNewGroup)) return false
    }
    this.#setRestored(false)
    return true
  }

  /** Reveals the end of the log where Raft's own pre-votes do not, and starts a recovery if this voter wins. */
  #seekRecovery(): void {
    const { id, term, log, configuration } = this.#raft
    const election = this.#election
    if (!this.#state.restored && !election.hasNotices) return
    const { others } = election
    const votes = isVoter(configuration, id)
    // A fenced replica or a learner may be a voter in a newer configuration.
    const force = this.#state.restored && votes
    if (force || (election.hasNotices && (this.fenced || !votes))) {
      const vote = { kind: 'vote', pre: true, force, lastIndex: log.last, lastTerm: log.lastTerm } as const
      for (const peer of others) this.#send(peer, term + 1, vote)
    }
    // A lone voter whose program names other voters has probably been joined by them since the backup.
    if (others.length === 0 && this.#options.founders.some((peer) => peer !== id)) return
    if (votes && !this.fenced && this.#isQuiet && election.won) this.#options.sink.push({ kind: 'recover' })
  }

  #reportWaiting(): void {
    if (this.fenced || !(this.#state.restored || this.#election.hasNotices)) return
    const own = this.#stores.replaced ? [this.#raft.id] : []
    this.#options.sink.push({ kind: 'waiting', peers: [...own, ...this.#election.silent] })
  }

  get #isQuiet(): boolean {
    return this.#ticks - this.#quietSince >= QUIET_TICKS
  }

  #setRestored(restored: boolean): void {
    this.#challenged.clear()
    this.#election.reset()
    this.#trustedTerm = Infinity
    // If only the first of these two changes reaches the disk, the replica is still restored.
    if (!restored) this.#stores.supersede()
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

function isFromLeader({ kind }: Message): boolean {
  return kind === 'heartbeat' || kind === 'append' || kind === 'snapshot'
}
