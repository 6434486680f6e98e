import type { MeshError } from '../../protocols/errors.ts'
import type { SignedRecord } from '../../protocols/overlay/messages.ts'
import type { Clock, Host, RandomSource } from '../base/ports.ts'
import type { Links } from '../links/types.ts'
import type { BootstrapSource } from './bootstrap.ts'
import type { MembershipOptions } from './core/options.ts'
import type { Member, MemberRecord, MembershipEvent } from './core/types.ts'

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
  /** True once the view has reached `limits.members`, so the mesh may have more nodes than it lists. */
  readonly crowded: boolean
  /** Sets a local entry, starts disseminating it and returns its version. */
  set(key: string, value: unknown): number
  delete(key: string): number
  /** Resolves once every live member has acknowledged our entries up to `version` (at once when there are none). */
  announced(version: number, options?: { signal?: AbortSignal | undefined }): Promise<void>
  /** Resolves once the view was exchanged both ways with at least `peers` members. */
  joined(peers: number, options?: { signal?: AbortSignal | undefined }): Promise<void>
  /** Listeners are called synchronously and must not throw. Returns a function that unsubscribes. */
  subscribe(listener: (event: MembershipEvent) => void): () => void
}

/**
 * Holds the calls that would do harm on the empty view of a node that has yet to reach its bootstrap peers. The promise
 * resolves once the node has joined, has given up after a few seconds, or has stopped. All callers share that one wait.
 * The result is undefined after it, and on a node that has nothing to wait for.
 */
export type FirstJoin = () => Promise<void> | undefined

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
  /** Validity of the signed record in ms. It is renewed halfway through. Default: one hour. */
  recordLifetime?: number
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

/** The membership view plus the lifecycle and network hooks that the node's wiring uses. */
export interface MembershipDriver extends Membership, Pinning {
  /** Called when the node must stop because another copy keeps its identity. */
  onDisplaced: () => void
  /** Called when this node must raise its incarnation, which is the first sign of another process with its identity. */
  onOutranked: () => void
  /** Signs the local record and starts joining. The host must already be listening. */
  start(): Promise<void>
  /**
   * Optionally sends a leave notice, waiting up to `leaveTimeout`, then stops. Pending `announced` and `joined` calls
   * reject with `ERR_STOPPED`.
   */
  stop(options: { leave: boolean }): Promise<void>
  /** `exchanged` is the peer count of `joined`. `isSettled` is false while a bootstrap dial or view exchange is pending. */
  readonly joinProgress: { readonly exchanged: number; readonly isSettled: boolean }
  /** The number of peers that `joined` counts, and sentences that say what was tried to reach more. */
  joinStatus(): { peers: number; attempts: string[] }
  /** Call these from `Host.onConnect` and `Host.onDisconnect`. */
  connected(peer: string): void
  disconnected(peer: string): void
  /** Marks a connection as closing deliberately, so that its end raises no suspicion. */
  parting(peer: string, parting: boolean): void
  /** True if an overlay keeps a few connections per node. Otherwise membership tries to build a full mesh. */
  sparse: boolean
  /** Records traffic of any protocol as evidence that the peer is alive. Call it per batch, not per message. */
  heard(peer: string): void
  /** The connected peers, including those that are not members yet. */
  contacts(): string[]
  /** The minimum recent round-trip time in ms, or undefined if none was measured on this connection. */
  rtt(peer: string): number | undefined
  /** The signed record of a member or of this node, as the directory stores it. */
  signedRecord(peer: string): SignedRecord | undefined
}
