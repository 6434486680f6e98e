/** Options, events and state interface of a Raft replica. */

import { MAX_SNAPSHOT_BYTES } from '../../../protocols/raft/constants.ts'
import type { RaftOptions } from '../core/raft/options.ts'
import type { Status } from '../core/raft/raft.ts'
import type { Role } from '../core/raft/types.ts'

/** A command's position in the log. */
export interface ApplyContext {
  readonly index: number
  readonly term: number
}

export type Outcome =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly code: string; readonly message: string }

/** The deterministic state that a group replicates. */
export interface Replicated {
  /** The command executed by the last `apply`. Undefined if it was a duplicate or was not executed. */
  readonly applied: { readonly part: string; readonly body: unknown } | undefined
  /** The size of the last `apply`'s result. Watchers retain results, so they count towards the size of the log. */
  readonly resultBytes?: number
  /** The most that `flush` may write. */
  readonly bytes?: number
  /** Never throws. A malformed command has a failed outcome. */
  apply(data: Uint8Array, at: ApplyContext): Outcome
  query(part: string, question: unknown): unknown
  /** Set while `capture` cannot describe all applied entries: the earlier index that it describes, or 0 for none. */
  readonly boundary?: number | undefined
  /** Captures the state now and encodes it lazily. `restore` takes the concatenated chunks. */
  capture(): Iterable<Uint8Array>
  /** Stores the data outside the snapshot that the captured state refers to. The log is cut only afterwards. */
  flush?(): Promise<void>
  /** Whether the command stores data, and must be refused while the state is too large for a snapshot. Never throws. */
  addsData?(command: Uint8Array): boolean
  /** Throws `ERR_CORRUPT`. */
  restore(bytes: Uint8Array): void
  /** Raises counters that are not log indexes to `recoveryIndex`, after committed entries may have been lost. */
  recover?(recoveryIndex: number): void
}

/** The result of an applied proposal. */
export interface Committed extends ApplyContext {
  readonly outcome: Outcome
}

/** A command that was applied here for the first time. */
export interface Applied extends ApplyContext {
  readonly part: string
  readonly body: unknown
  readonly outcome: Outcome
}

/** A batch from `follow`: a snapshot, or applied commands. */
export type Followed =
  | { readonly snapshot: Uint8Array; readonly index: number }
  /** Covers the log up to `index`. Entries that executed no command are omitted. */
  | { readonly applied: readonly Applied[]; readonly index: number }

export interface ReplicaStatus extends Omit<Status, 'role'> {
  readonly role: Role | 'learner'
}

export interface ReplicaOptions {
  /** Entries that trigger a snapshot, if their size is at least 1/`snapshotFactor` of the last one. Default 10,000. */
  snapshotEntries: number
  /** A snapshot is also taken when the log grows to this multiple of the last one's size. Default 4. */
  snapshotFactor: number
  /** The minimum log growth for the size trigger. Default 4 MiB. */
  snapshotBytes: number
  /** The largest snapshot. Default 256 MiB, which is the protocol's limit. */
  maxSnapshotBytes: number
  /** Entries kept in memory after a snapshot, for lagging followers. Default 5,000, as in etcd. */
  trailingEntries: number
  /** Maximum size of the trailing entries. Default 32 MiB. */
  trailingBytes: number
  /** Maximum pending proposals. Default 10,000. */
  proposals: number
  /** Maximum size of the pending proposals. Default 64 MiB. */
  proposalBytes: number
  /** How long entries may wait for a member that no commit needs, in ms. Its reads and watches lag as much. Default 5. */
  entryDelay: number
  raft: Partial<RaftOptions>
}

export const DEFAULT_OPTIONS: ReplicaOptions = {
  snapshotEntries: 10_000,
  snapshotFactor: 4,
  snapshotBytes: 4 * 2 ** 20,
  maxSnapshotBytes: MAX_SNAPSHOT_BYTES,
  trailingEntries: 5_000,
  trailingBytes: 32 * 2 ** 20,
  proposals: 10_000,
  proposalBytes: 64 * 2 ** 20,
  entryDelay: 5,
  raft: {}
}

/**
 * An operator has named the successor, or has only asked the leader to resign. Or the successor is nearer, or the
 * leader's link is too slow.
 */
export type HandoverReason = 'chosen' | 'resigned' | 'distance' | 'congestion'

/** Why a replica does not vote: its data is an older copy or was lost, or the group was recovered on another node. */
export type RecoveryStatus = 'restored' | 'fenced'

export type RecoveryPhase = RecoveryStatus | 'waiting' | 'rejoined' | 'recovered' | 'conflict'

export type ConsensusEvent =
  /**
   * The replica is out of service. After `ERR_STORAGE` it rejoins once its disk accepts writes. After `ERR_CORRUPT` it
   * stays out until the node restarts.
   */
  | { kind: 'consensus-failed'; group: string; code: string; message: string }
  /** A snapshot failed. The log keeps growing until a later attempt succeeds. */
  | { kind: 'snapshot-failed'; group: string; code: string; message: string }
  /** A step in a restore or recovery. `message` says what to do. `peer` is the other node of a `'conflict'`. */
  | { kind: 'consensus-recovery'; group: string; phase: RecoveryPhase; message: string; peer?: string }
