/** Public types of consensus groups, locks and elections. */

import type { PeerId } from '@libp2p/interface'
import type { Payload } from '../../protocols/envelope/message/message.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { Consistency } from './client/types.ts'
import type { KeyValueMachine } from './core/state/key-value.ts'
import type { StateMachine } from './core/state/types.ts'

export interface ConsensusOptions<Machine extends StateMachine = StateMachine> extends WaitOptions {
  /**
   * The peer IDs of the initial voters, preferably an odd number. A majority must be available. After the first start,
   * use `changeVoters` to change them.
   */
  voters: readonly (PeerId | string)[]
  /** The peer IDs of members that replicate the state but do not vote. Default none. */
  learners?: readonly (PeerId | string)[] | undefined
  /** The replicated state machine, which must be the same on every member. Default `keyValue()`. */
  machine?: Machine | undefined
}

/** The default timeout is 5,000 ms. */
export interface ReadOptions extends WaitOptions {
  /**
   * - `'strong'` (default): sees every write committed before the call. Needs a majority.
   * - `'session'`: sees everything that this node has written or read. Any replica that has caught up can answer.
   * - `'eventual'`: reads any replica, which is the local one on a member.
   */
  consistency?: Consistency | undefined
}

export interface ProposeResult<Result = Payload> {
  /** A unique command ID, made of the session and command number. */
  readonly id: string
  /** The log index. For a retried command, this may be the index of a later duplicate. */
  readonly index: number
  readonly term: number
  /** The state machine's return value. */
  readonly result: Result
}

export interface LockOptions extends WaitOptions {
  /**
   * With false, `lock()` takes a free lock and does not queue for a held one. It then rejects with `ERR_LOCK_TIMEOUT`
   * if the lock is held, and with `ERR_NO_QUORUM` if the group does not answer. `timeout: 0` means the same. Default true.
   */
  wait?: boolean | undefined
  /**
   * The lock expires after this many ms without renewal, and is renewed every third of that. 100 to 86,400,000; default
   * 10,000.
   */
  ttl?: number | undefined
}

/** A lock that this node holds. */
export interface ConsensusLock extends AsyncDisposable {
  readonly name: string
  /**
   * A fencing token, which is higher for each later holder. The protected resource should reject lower tokens than it
   * has seen.
   */
  readonly token: number
  /**
   * Aborts before another node can acquire the lock, and when the node stops (`ERR_STOPPED`). It does not abort on
   * `release`.
   */
  readonly lost: AbortSignal
  /** Passes the lock to the next waiter. Idempotent. After `ERR_LOCK_TIMEOUT`, the lock expires by itself. */
  release(options?: WaitOptions): Promise<void>
}

export interface Leader {
  /** Name of the agent. */
  readonly agent: string
  /** The peer ID of the agent's node. */
  readonly peer: string
  /** A fencing token, which is higher for each later leader. */
  readonly token: number
}

/** An agent's candidacy, which lasts until it resigns. */
export interface Election extends AsyncDisposable {
  /** The last leader known to this node, which may have died or lost since. Act on `isLeader`. */
  readonly leader: Leader
  /** Whether this candidate leads. Becomes false as soon as its TTL runs out on the local clock. */
  readonly isLeader: boolean
  /**
   * Aborts when this candidate loses leadership, before another can gain it. Resigning, closing the agent or stopping
   * the node aborts it with `ERR_ABORTED`. Each period of leadership has a new signal.
   */
  readonly lost: AbortSignal
  /**
   * Yields each new leader, once `leader`, `isLeader` and `lost` show the change. Ends when the candidacy does, the
   * loop exits or `signal` aborts.
   */
  changes(options?: { signal?: AbortSignal | undefined }): AsyncIterableIterator<Leader>
  /** Ends the candidacy and passes on any leadership. Idempotent. */
  resign(options?: WaitOptions): Promise<void>
}

export interface WatchOptions {
  /** The first log index to yield, or 0 for all. By default the watch starts with entries applied after the call. */
  from?: number | undefined
  signal?: AbortSignal | undefined
}

/** The state at `index`, in place of entries that have been compacted. */
export interface WatchSnapshot<State = Payload> {
  readonly kind: 'snapshot'
  readonly index: number
  readonly state: State
  readonly term?: undefined
  readonly key?: undefined
  readonly value?: undefined
  readonly command?: undefined
  readonly result?: undefined
}

export interface WatchedValue {
  readonly kind?: undefined
  readonly index: number
  readonly term: number
  readonly key: string
  /** Undefined if the key was deleted. */
  readonly value: Payload
}

export interface WatchedCommand {
  readonly kind?: undefined
  readonly index: number
  readonly term: number
  readonly command: Payload
  /** The state machine's return value. */
  readonly result: Payload
}

export interface ConsensusStatus {
  /** `'client'` means that this node is not an active member. */
  readonly role: 'leader' | 'follower' | 'candidate' | 'learner' | 'client'
  readonly term: number
  /** The leader's peer ID, if known. */
  readonly leader: string | undefined
  /** On a client, the highest index seen. */
  readonly commit: number
  readonly applied: number
  readonly voters: readonly string[]
  readonly learners: readonly string[]
  /**
   * Why the local replica is out of service: a failed write (`ERR_STORAGE`), until the disk accepts it, or inconsistent
   * data (`ERR_CORRUPT`), until a restart. Also reported as `consensus-failed`.
   */
  readonly ended: { readonly code: string; readonly message: string } | undefined
  /**
   * Present while this node may not vote. `'restored'`: its data is an older copy or was lost, and it is catching up.
   * `'fenced'`: the group was recovered on another node, and `changeVoters` has not added this one again.
   */
  readonly recovery?: 'restored' | 'fenced'
  /** On the leader, the replication progress of each other member. */
  readonly progress: readonly { readonly peer: string; readonly state: string; readonly match: number }[]
}

/**
 * A Raft group. Every asynchronous call takes `signal` and `timeout` (default 5,000 ms). Writes and strong reads reject
 * with `ERR_NO_QUORUM` if no leader answers in time; such a write may still be applied.
 */
export interface ConsensusGroup {
  readonly name: string
  /**
   * Acquires a lock in FIFO order and renews it until it is released. Rejects with `ERR_LOCK_TIMEOUT` or `ERR_ABORTED`.
   *
   * @example
   * await using lock = await config.lock('migrate', { ttl: 10_000 })
   * await migrate({ token: lock.token, signal: lock.lost })
   */
  lock(name: string, options?: LockOptions): Promise<ConsensusLock>
  /**
   * Enters a local agent in an election, and resolves once it has a leader. The next candidate takes over when the
   * leader's agent closes or its host dies.
   *
   * @example
   * await using election = await config.elect('scheduler', planner)
   * if (election.isLeader) schedule({ signal: election.lost })
   */
  elect(name: string, agent: ElectionAgent, options?: Omit<LockOptions, 'wait'>): Promise<Election>
  /**
   * Changes the members by joint consensus, and resolves when the change is complete. A new host must have opened the
   * group with `node.consensus()`, and votes only once it has caught up.
   *
   * Rejects with `ERR_PEER_UNREACHABLE` if a new voter is silent for 3 s or too few voters answer, or with
   * `ERR_TIMEOUT` if one cannot catch up. The voters are then unchanged. After `ERR_NO_QUORUM` the change may still
   * complete, so choose a timeout that allows for the state transfer.
   */
  changeVoters(
    voters: readonly (PeerId | string)[],
    options?: WaitOptions & { learners?: readonly (PeerId | string)[] | undefined }
  ): Promise<void>
  status(): ConsensusStatus
  /**
   * Transfers leadership to `to`, by default the most up-to-date voter. Rejects with `ERR_CONFIG` unless that is
   * another voter. A voter named in `to` keeps the lead even if others are nearer to a majority, until the next
   * election or until it has become clearly farther than it was.
   */
  transferLeadership(to?: PeerId | string, options?: WaitOptions): Promise<void>
  /** Takes a snapshot and compacts the log on this node or, from a client, on one of the members. */
  snapshot(options?: WaitOptions): Promise<{ readonly index: number; readonly term: number }>
}

/** A group that replicates a key-value store. */
export interface KeyValueGroup extends ConsensusGroup {
  /**
   * Sets a key, or deletes it if `value` is undefined. Resolves once the write is committed and applied, which happens
   * once despite retransmissions. Rejects with `ERR_MESSAGE_TOO_LARGE` if the encoded command exceeds 1 MiB. While
   * the group's state exceeds 256 MiB, it rejects with `ERR_LIMIT` unless it deletes.
   */
  propose(key: string, value: unknown, options?: WaitOptions): Promise<ProposeResult<undefined>>
  /** The value, or undefined. */
  read(key: string, options?: ReadOptions): Promise<Payload>
  /** Sets the key if its value deeply equals `expected`, and returns whether it did. Undefined means an absent key. */
  compareAndSet(key: string, expected: unknown, value: unknown, options?: WaitOptions): Promise<boolean>
  /**
   * Yields each change once, in log order, across reconnections and leader changes. A snapshot replaces compacted
   * entries. Reads at most one batch ahead. Ends when the node stops, the loop exits or `signal` aborts.
   */
  watch(options?: WatchOptions): AsyncIterableIterator<WatchedValue | WatchSnapshot<ReadonlyMap<string, Payload>>>
}

/** A group that replicates an application-defined state machine. */
export interface MachineGroup extends ConsensusGroup {
  /**
   * Like `KeyValueGroup.propose`. Resolves with the machine's result, or rejects with the code and message that it
   * threw.
   */
  propose(command: unknown, options?: WaitOptions): Promise<ProposeResult>
  /** Calls the machine's `query`. */
  read(question: unknown, options?: ReadOptions): Promise<Payload>
  /** Like `KeyValueGroup.watch`, but yields the successful commands and their results. */
  watch(options?: WatchOptions): AsyncIterableIterator<WatchedCommand | WatchSnapshot>
}

/** `node.consensus`. */
export interface OpenConsensus {
  (group: 'control-plane', options?: WaitOptions): Promise<KeyValueGroup>
  (group: string, options: ConsensusOptions<KeyValueMachine>): Promise<KeyValueGroup>
  (group: string, options: ConsensusOptions<StateMachine>): Promise<MachineGroup>
}

/** Identifies the local agent that stands in an election. Pass the result of `node.agent()`. */
export interface ElectionAgent {
  readonly name: string
  readonly instance: string
}

/** The result of `node.safeToStop()`. */
export interface StopSafety {
  readonly safe: boolean
  /** One message for each group that would lose its majority. It names the voters that have not caught up. */
  readonly reasons: readonly string[]
}

/** What a node knows about the control plane. It is read from the node's view of the mesh, without any call. */
export interface ControlPlaneStatus {
  /** The group id, which is empty if it was founded with `controlPlane.voters`. Undefined if the node knows none. */
  readonly id: string | undefined
  /** A `'candidate'` has `controlPlane.expect` and waits for the group to form. */
  readonly role: 'voter' | 'standby' | 'candidate' | 'client'
  readonly voters: readonly string[]
  /** The live nodes that can replace a dead voter. */
  readonly standbys: readonly string[]
  /** Set if the control plane is missing or at risk. The message says what to do. */
  readonly problem:
    | {
        readonly reason:
          | 'none'
          | 'forming'
          | 'mismatch'
          | 'conflict'
          | 'replaced'
          | 'diskless'
          | 'lagging'
          | 'disk-low'
          | 'no-quorum'
        readonly message: string
      }
    | undefined
  /**
   * This node's replicas of the further groups that live on the voters, which are `jobs` and `topics`. Their
   * `recovery` is also `'restored'` while the node copies missing or damaged payloads from the other members.
   */
  readonly groups: readonly (ConsensusStatus & { readonly group: string })[]
}
