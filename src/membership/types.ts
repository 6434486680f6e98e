import type { MeshError } from '../../protocols/errors.ts'
import type { WaitBounds } from '../base/deadline.ts'
import type { Clock, Host, RandomSource } from '../base/ports.ts'
import type { Links } from '../links/types.ts'
import type { BootstrapSource } from './bootstrap.ts'
import type { MembershipOptions } from './core/options.ts'
import type { Member, MemberRecord, MembershipEvent } from './core/types.ts'

/** How long a call waits for the node to join by default. */
export const JOIN_TIMEOUT_MS = 5_000

/** The membership view as higher layers use it. */
export interface Membership {
  readonly self: MemberRecord
  /** The other members that are alive or suspect. */
  members(): Iterable<Member>
  member(peer: string): Member | undefined
  /**
   * True if absence from the view proves nothing: the view has reached `limits.members`, or updates arrive indirectly
   * through a sparse overlay.
   */
  readonly partial: boolean
  /** The mesh may have more nodes than the view lists, because this view or those of all its contacts have reached `limits.members`. */
  readonly crowded: boolean
  /** Calls `listener` whenever `crowded` has changed. */
  onCrowded(listener: () => void): void
  /** Sets a local entry, starts disseminating it and returns its version. */
  set(key: string, value: unknown): number
  delete(key: string): number
  /**
   * Resolves once every live member has acknowledged our entries up to `version` (at once when there are none). An
   * ack follows the changes that its sender has already sent, so on a slow link this also waits for their transfer.
   */
  announced(version: number, options?: { signal?: AbortSignal | undefined }): Promise<void>
  /** Resolves once the view was exchanged both ways with at least `peers` members. */
  joined(peers: number, options?: { signal?: AbortSignal | undefined }): Promise<void>
  /**
   * Whether the view shows the mesh. Until it does, the absence of an agent, a subscription or a map proves nothing.
   * It reads the clock, because it is false from the first moment after a sleep.
   */
  readonly isJoined: boolean
  /** True if this node has ever founded the mesh. */
  readonly isFounder: boolean
  /** Rises each time that the node joins. What it learned before then may be outdated. */
  readonly joins: number
  /** Whether the node is unjoined because it has just slept or stalled. It lasts for at most 4 s. */
  readonly isWaking: boolean
  /**
   * Returns undefined if the node has joined. Otherwise the promise resolves when it does, or rejects with
   * `ERR_NOT_JOINED` after `timeout`, by default 5 s.
   */
  whenJoined(options?: WaitBounds): Promise<void> | undefined
  /** The error of `whenJoined`, which names the bootstrap addresses that have not been reached. */
  notJoined(): MeshError
  /** Listeners are called synchronously and must not throw. Returns a function that unsubscribes. */
  subscribe(listener: (event: MembershipEvent) => void): () => void
}

/** The measure of distance for every choice among peers. */
export interface Distances {
  /**
   * The distance to a peer in ms of round trip, or undefined while it is unknown. Compare distances with `isNearer`.
   * A peer that was asked for within the last minute is sampled often enough to follow a change of path within 10 s,
   * unless `follows` was false.
   */
  distance(peer: string, follows?: boolean): number | undefined
}

/** Keeps chosen peers in a view that cannot hold the whole mesh. */
export interface Pinning {
  /**
   * A pinned peer is admitted to a full view once it is connected, is not evicted, and keeps its connection. The caller
   * dials it. Beyond `MAX_PINNED`, pinned members take the places of ordinary ones.
   */
  pin(peer: string, pinned: boolean): void
  isPinned(peer: string): boolean
  /** The version of the latest local change. */
  readonly version: number
  /** The local version that a connected peer holds in its view. Undefined if it is not known to hold this node. */
  versionAt(peer: string): number | undefined
  /** For how long the peer has been connected, in ms, or 0. */
  connectedFor(peer: string): number
  /** Whether the peer is connected and the two nodes have exchanged their views. */
  hasExchanged(peer: string): boolean
}

export interface MembershipDriverOptions extends Partial<MembershipOptions> {
  /** Multiaddrs, or a function that supplies them at each attempt (see `bootstrapFile`). Default: none. */
  bootstrap?: readonly string[] | BootstrapSource
  /** Whether discovery modules find peers. Such a node is no seed. Default false. */
  hasDiscovery?: boolean
  /** Set on a node that has a fixed port and no disk. It waits for former peers before it founds a mesh. Default false. */
  mayHaveForgotten?: boolean
  /** How long `stop` waits for peers to acknowledge the leave notice, in ms. Default 500. */
  leaveTimeout?: number
}

/** Another running node has this node's identity, usually because a data folder was copied. */
export interface DuplicateIdentityEvent {
  kind: 'duplicate-identity'
  /** The shared PeerId. */
  peer: string
  /** Where the other copy listens. */
  addresses: readonly string[]
  /** What this copy does. */
  action: 'continuing' | 'stopping'
  message: string
}

/** A restarted node has discarded its remembered peers, because they may belong to another mesh. */
export interface PeersForgottenEvent {
  kind: 'peers-forgotten'
  reason: 'restored' | 'bootstrap-changed' | 'other-mesh'
  message: string
}

export interface MembershipInit {
  host: Host
  links: Links
  clock: Clock
  rng: RandomSource
  self: { name: string; region: string | undefined; zone: string | undefined }
  options?: MembershipDriverOptions
  /** Receives an `ERR_BOOTSTRAP` for each failed attempt, which is retried. Must not throw. */
  report?: (error: MeshError) => void
  emit?: (event: DuplicateIdentityEvent) => void
}
