/** The client side of one consensus group. */

import { FOLLOW_BYTES } from '../../../protocols/consensus/constants.ts'
import type { FollowValue, GroupProgress } from '../../../protocols/consensus/messages.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { cloneData } from '../../../protocols/envelope/values/clone.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Timer } from '../../base/ports.ts'
import { members as membersOf } from '../core/raft/configuration.ts'
import type { Replica } from '../replica/replica.ts'
import type { RecoveryStatus } from '../replica/types.ts'
import { GroupCalls, type GroupCallsComponents } from './group-calls.ts'
import { GroupReads } from './group-reads.ts'
import { ClientProposals, type Proposal } from './proposals.ts'
import type { Consistency, ProposalReply, Urgency, Wait } from './types.ts'

export interface GroupClientComponents
  extends Omit<GroupCallsComponents, 'membersReported' | 'ended' | 'recovery' | 'follows'> {
  readonly replica: Replica
}

/**
 * The client of one consensus group: proposals, reads, watches and administration. Members and non-members both use it.
 */
export class GroupClient {
  readonly #components: GroupClientComponents
  readonly #calls: GroupCalls
  readonly #reads: GroupReads
  readonly #proposals: ClientProposals
  readonly #leave: (() => void)[]
  #term = 0
  #member = false
  #lostLeader = false
  /** The highest index reported by a leader since the client opened, or 0. */
  #last = 0
  #members: GroupClientComponents['members']
  /**
   * The local log's end when this node learned of its removal. The local configuration is stale until the log grows.
   */
  #outdated: number | undefined
  #probe: Timer | undefined
  /** Set while an unknown sender is being checked. */
  #asking: Timer | undefined

  constructor(components: GroupClientComponents) {
    this.#components = components
    const { rng, members, replica } = components
    this.#members = members
    this.#calls = new GroupCalls({
      ...components,
      membersReported: (now) => replica.allowPeers(now),
      follows: (peer) => this.#member && replica.status().leader === peer,
      ended: () => replica.ended,
      recovery: () => this.recovery
    })
    this.#reads = new GroupReads(this.#calls, replica, (left) => this.#removed(left))
    this.#proposals = new ClientProposals({
      nonce: () => Buffer.from(rng.bytes(16)).toString('base64url'),
      propose: (command, owner) => this.#calls.begin(this.#calls.leader, { op: 'propose', command }, owner)
    })
    this.#leave = [replica.onChange(() => this.#changed()), replica.onUnknownPeer(() => this.#checkUnknownPeer())]
    this.#changed()
  }

  /** The highest index that this node has seen applied. */
  get seen(): number {
    return this.#reads.seen
  }

  /**
   * The index after the latest known entry. Undefined on a non-member, or on a member that has just started and may be
   * behind.
   */
  get next(): number | undefined {
    if (!this.#member || this.#last === 0) return undefined
    return Math.max(this.#last, this.seen, this.#components.replica.applied) + 1
  }

  get closed(): boolean {
    return this.#calls.closed !== undefined
  }

  /** The last known members. */
  get members(): GroupClientComponents['members'] {
    return this.#members
  }

  /** The last known leader. */
  get leader(): string | undefined {
    return this.#calls.leader.search.found
  }

  /** A restore does not affect a node that is only a client. */
  get recovery(): RecoveryStatus | undefined {
    const { recovery } = this.#components.replica
    return this.#member || recovery === 'fenced' ? recovery : undefined
  }

  get term(): number {
    return this.#term
  }

  /** Whether this node is a voter or learner. */
  get isMember(): boolean {
    return this.#member
  }

  /**
   * Resolves with the outcome once the command is applied, which happens once despite retransmissions. Rejects with the
   * state machine's error, `ERR_ABORTED`, `ERR_QUEUE_FULL`, `ERR_UNREPRESENTABLE` or `ERR_STOPPED`. After
   * `ERR_NO_QUORUM` (timeout) or `ERR_SESSION_EXPIRED`, the outcome is unknown.
   */
  propose(part: string, body: unknown, wait: Wait, urgency?: Urgency): Promise<ProposalReply> {
    const pending = this.#calls.pending<ProposalReply>(wait, this.#calls.noQuorum)
    if (pending.settled) return pending.promise
    const { seen } = this
    // A single voter can start a recovery before it handles the proposal. A larger group can only report the loss.
    if (this.#lostLeader && this.#members.voters.length === 1) this.#reportSeen(wait)
    try {
      const proposal: Proposal = {
        part,
        body: cloneData(body),
        urgency,
        ask: undefined,
        settled: false,
        resolve: (asked) => {
          if (this.#lostLeader && asked.index <= seen) this.#reportSeen(wait)
          this.#reads.saw(asked.index)
          this.#last = Math.max(this.#last, asked.index)
          this.#term = Math.max(this.#term, asked.term)
          pending.resolve(asked)
        },
        reject: (error) => pending.reject(error)
      }
      pending.awaited = () => proposal.ask ?? this.#calls.leader
      pending.onDropped = (reason) => {
        proposal.settled = true
        if (proposal.ask === undefined) this.#proposals.dropped()
        else this.#calls.drop(proposal.ask, reason)
      }
      this.#proposals.propose(proposal)
    } catch (error) {
      pending.reject(error)
    }
    return pending.promise
  }

  /** Rejects like `propose`, except that weaker reads time out with `ERR_TIMEOUT`. */
  read(part: string, question: unknown, consistency: Consistency, wait: Wait): Promise<unknown> {
    if (this.#member) return this.#reads.readLocal(part, question, consistency, wait)
    return this.#reads.readRemote(part, question, consistency, wait)
  }

  /** Resolves once the waiter holds the lock or the wait times out. */
  async granted(lock: string, waiter: string, wait: Wait): Promise<void> {
    try {
      await this.changed('locks', { granted: lock, waiter }, NOTHING, wait)
    } catch (error) {
      if (!(error instanceof MeshError) || error.code !== 'ERR_NO_QUORUM') throw error
    }
  }

  /** Long-polls the leader until the query's encoded result differs from `known`, or the poll expires. */
  async changed(part: string, question: unknown, known: Uint8Array, wait: Wait): Promise<Uint8Array> {
    const { index, value } = await this.#calls.lead({ op: 'await', part, question: pack(question), known }, wait)
    // A session read must show what has been announced.
    this.#reads.saw(index)
    return value
  }

  /** Long-polls for the part's commands from index `from`. The result may be empty. */
  async follow(part: string, from: number, wait: Wait): Promise<{ next: number; value: FollowValue }> {
    const { index, value } = await this.#calls.follow({ op: 'follow', from, bytes: FOLLOW_BYTES, part }, wait)
    const [snapshot, ...entries] = unpack(value) as FollowValue
    if (snapshot !== null || entries.length > 0) this.#reads.saw(index - 1)
    return { next: index, value: [snapshot, ...entries] }
  }

  /** Gets a read index from the leader. */
  async index(wait: Wait): Promise<number> {
    const { index } = await this.#calls.lead({ op: 'index' }, wait)
    this.#last = Math.max(this.#last, index)
    return index
  }

  /** Resolves once `members` includes every change that was committed before the call. */
  async refresh(wait: Wait): Promise<void> {
    const done = await this.#calls.lead({ op: 'index' }, wait)
    if (!this.#reads.isLeftOut(done)) await this.#components.replica.reached(done.index, wait)
  }

  async change(voters: readonly string[], learners: readonly string[], wait: Wait): Promise<void> {
    await this.#calls.lead({ op: 'change', voters, learners }, wait)
    this.#members = { voters, learners }
    this.#calls.changed([...voters, ...learners])
  }

  async transfer(to: string | undefined, wait: Wait): Promise<void> {
    await this.#calls.lead({ op: 'transfer', to }, wait)
  }

  /** Uses the local replica if this node is a member. */
  async snapshot(wait: Wait): Promise<{ index: number; term: number }> {
    const { index, term } = await this.#calls.follow({ op: 'snapshot' }, wait)
    return { index, term }
  }

  /** Retries the calls in flight to a lost peer. */
  lost(peer: string): void {
    if (this.#proposals.lost(peer)) this.#lostLeader = true
    this.#calls.lost(peer)
  }

  progressed(leader: string, progress: GroupProgress): void {
    this.#calls.leader.progressed(leader, progress)
  }

  /** Tells the group the highest index seen here, so that it notices if its log went back while it was unreachable. */
  #reportSeen({ timeout = LEADERLESS_MS }: Wait): void {
    this.#lostLeader = false
    const read = { op: 'read', least: this.seen, part: 'sequences', question: pack({ last: '' }) } as const
    this.#calls.lead(read, { timeout }).catch(() => {})
  }

  close(error: MeshError): void {
    for (const leave of this.#leave) leave()
    this.#probe?.cancel()
    this.#asking?.cancel()
    this.#proposals.close(error)
    this.#calls.close(error)
  }

  #changed(): void {
    const { replica, self } = this.#components
    if (this.closed) return
    const { leader, term, configuration, last } = replica.status()
    const members = membersOf(configuration)
    const before = this.#member
    this.#member = members.includes(self) && last !== this.#outdated && replica.ended === undefined
    if (replica.ended !== undefined) this.#calls.changed(members.filter((member) => member !== self))
    else if (this.#member || (before && members.length > 0)) this.#setMembers(configuration, members)
    if (!this.#member) return
    this.#term = Math.max(this.#term, term)
    if (leader !== undefined) this.#calls.leader.led(leader)
    else this.#askSoon()
  }

  /** Adopts the local replica's configuration. */
  #setMembers(configuration: GroupClientComponents['members'], members: readonly string[]): void {
    this.#members = configuration
    this.#calls.changed(members)
  }

  /** Handles the leader's report that this node has been removed. */
  #removed(members: GroupClientComponents['members']): void {
    this.#outdated = this.#components.replica.status().last
    this.#member = false
    this.#members = members
    const allMembers = [...members.voters, ...members.learners]
    this.#components.replica.allowPeers(allMembers)
    this.#calls.changed(allMembers)
  }

  /** A member without a leader may have been removed, so it asks the others. */
  #askSoon(): void {
    const { clock, replica } = this.#components
    this.#probe ??= clock.after(LEADERLESS_MS, () => {
      this.#probe = undefined
      if (this.closed || !this.#member || replica.status().leader !== undefined) return
      void this.#refreshMembers()
    })
  }

  /** An unknown sender may belong to a newer configuration, which the known members can confirm. */
  #checkUnknownPeer(): void {
    this.#asking ??= this.#components.clock.after(UNKNOWN_PEER_DELAY_MS, () => void this.#askAboutPeer())
  }

  async #askAboutPeer(): Promise<void> {
    if (!this.closed) await this.#refreshMembers()
    this.#asking = undefined
  }

  /** Any call refreshes the member list, because redirects include it. */
  async #refreshMembers(): Promise<void> {
    try {
      this.#reads.isLeftOut(await this.#calls.lead({ op: 'index' }, { timeout: LEADERLESS_MS }))
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
    }
    this.#changed()
  }
}

/** Time without a leader after which a member asks the others. Most elections finish sooner. */
const LEADERLESS_MS = 3_000
/** Limits the checks that unknown senders can trigger. */
const UNKNOWN_PEER_DELAY_MS = 500

const NOTHING = pack(undefined)
