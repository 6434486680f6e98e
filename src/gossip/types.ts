/** Options, events and public types of rumours, gossip maps and gossip sets. */

import type { Message, Payload } from '../../protocols/envelope/message/message.ts'
import type { Broadcast, Clock, Host, RandomSource } from '../base/ports.ts'
import type { Directory } from '../directory/types.ts'
import type { Links, WindowSizing } from '../links/types.ts'
import type { SharedPins } from '../membership/shared-pins.ts'
import type { StoredCopies } from '../membership/stored-copies.ts'
import type { Membership, Pinning } from '../membership/types.ts'
import type { MessageCodec, PubSubEvent } from '../pubsub/common/types.ts'
import type { Store } from '../storage/types.ts'
import type { GossipOptions } from './core/options.ts'

export interface GossipComponents {
  host: Pick<Host, 'peer' | 'sign' | 'verify' | 'connected' | 'isConnected' | 'dial' | 'learn'>
  links: Links & Pick<WindowSizing, 'roundTripTo'>
  broadcast: Broadcast
  membership: Membership & Pick<Pinning, 'connectedFor'>
  pins: SharedPins
  directory: Pick<Directory, 'provide' | 'provided' | 'withdraw' | 'find' | 'forget'>
  copies: StoredCopies
  /** The overlay's neighbours, which map rounds prefer to other connected peers. */
  neighbours: () => readonly string[]
  clock: Clock
  rng: RandomSource
  codec: Pick<MessageCodec, 'decode' | 'refusal'>
  store(): Store
  emit(event: GossipEvent): void
  /** Whether a peer may gossip on the named topic or map. */
  admits: (peer: string, name: string) => boolean
  /** Called when a listener's queue overflows. */
  dropped: () => void
  options: Pick<GossipOptions, 'interval'>
  /** Tolerated clock skew for rumour expiry, in ms. */
  skew: number
}

export type GossipEvent =
  | Extract<PubSubEvent, { kind: 'refused' }>
  /** The rumour store was full and evicted unexpired packets. Nodes that missed them may never receive them. */
  | { kind: 'gossip-forgotten'; packets: number }

export interface SpreadOptions {
  /** How long the rumour is relayed and given to new listeners, in ms: 1 to 86,400,000. Default 30,000. */
  ttl?: number | undefined
  /**
   * How many random peers each receiver compares with in its next round: 0 to 64. Higher values repair missed
   * broadcasts sooner. Default 3.
   */
  fanout?: number | undefined
  /**
   * Signs the message with the node's key, so that third parties can verify it. Listeners always verify the origin.
   * Default false.
   */
  sign?: boolean | undefined
  authenticate?: boolean | undefined
  /** Encrypts the message for the authorized listeners of its topic. Default false. */
  encrypt?: boolean | undefined
  /** Aborts the caller's wait. */
  signal?: AbortSignal | undefined
  /** Limits the caller's wait, in ms. No default. */
  timeout?: number | undefined
}

export interface ListenOptions {
  /**
   * Queue limits for a slow reader. Beyond them the loop gets the queued rumours, and then throws `ERR_GAP`. Default
   * 524,288 messages and 64 MiB.
   */
  maxQueue?: { messages?: number | undefined; bytes?: number | undefined } | undefined
  signal?: AbortSignal | undefined
}

/** A received rumour. */
export interface Rumour<T = Payload> {
  readonly message: Message<T>
  /** The hop count as reported by relays, or 0 for a local rumour. */
  readonly hops: number
  /** The peer ID of the originating node, verified by its signature. */
  readonly origin: string
}

/** The new state of a changed key. `value` is undefined if the key was deleted. */
export interface GossipMapChange<V> {
  readonly key: string
  readonly value: V | undefined
  /** The writer's peer ID as reported by other replicas. Undefined for a deletion. */
  readonly origin: string | undefined
}

export interface Replicated {
  readonly name: string
  /**
   * Resolves once the node has joined the mesh and has the whole map, or knows that no other node holds it. Reads and
   * writes are allowed earlier. Rejects with `ERR_NOT_JOINED`, with `ERR_TIMEOUT` if no replica answers or a node that
   * stores a missing change is away, or with `ERR_STORAGE`, `ERR_LIMIT` or `ERR_STOPPED`. The node keeps trying, so read
   * `ready` again to wait again. After the node has slept or lost all its peers, it also waits for the missed changes.
   */
  readonly ready: Promise<void>
  readonly size: number
  /**
   * Resolves once earlier local writes are on this node's disk, if the map is durable, and another replica has confirmed
   * them. It needs no confirmation if no other node holds the map, or if the writes are on disk and no replica is in
   * reach. Rejects like `ready`, and the writes then remain pending.
   */
  flush(): Promise<void>
  /** Ends writes and watchers. The node releases its replica once that is stored or handed over to another node. */
  close(): void
}

/**
 * An eventually consistent map, held in full by every node that opens it. Writes need no coordination and usually
 * arrive within two round trips. Replicas converge after a partition.
 *
 * A write replaces the values that its node has seen. Among concurrent writes, the latest timestamp wins. A write
 * survives a concurrent `delete`. A map holds up to 65,536 keys and 64 MiB.
 *
 * @example
 * const flags = node.gossip.map('flags')
 * await flags.ready
 * flags.set('dark-mode', true)
 * for await (const { key, value } of flags.watch()) console.log(key, value)
 */
export interface GossipMap<V = Payload> extends Replicated, Iterable<[key: string, value: V]> {
  /** Returns a copy of the value. All reads throw `ERR_LIMIT` while concurrent writes keep the map over twice its limit. */
  get(key: string): V | undefined
  has(key: string): boolean
  /**
   * Takes effect locally at once. Throws `ERR_CONFIG` (keys are strings of 1 to 1,024 bytes), `ERR_UNREPRESENTABLE`,
   * `ERR_MESSAGE_TOO_LARGE` (over 60 KiB), `ERR_LIMIT` (the map is full), `ERR_CONFLICT` (the key was read as missing,
   * and the map is not ready yet) or `ERR_STOPPED`.
   */
  set(key: string, value: V): void
  /** Returns false if the key was absent. Before `ready`, it also removes an older value that has yet to arrive. */
  delete(key: string): boolean
  /** The order is unspecified. */
  entries(): IterableIterator<[key: string, value: V]>
  /**
   * Yields each key that changes from now on, once `get()` shows the change. Changes to a key that the reader has not
   * taken yet are combined into the latest. Throws `ERR_LIMIT` if the reader is 262,144 keys behind.
   */
  watch(options?: { signal?: AbortSignal }): AsyncIterableIterator<GossipMapChange<V>>
}

/** A change to a set. `present` says whether the value is now a member. */
export interface GossipSetChange<T> {
  readonly value: T
  readonly present: boolean
}

/**
 * An observed-remove set, held in full by every node that opens it. An `add` wins over a concurrent `delete`. Elements
 * are equal if their MessagePack encodings are.
 *
 * @example
 * const online = node.gossip.map('online', { kind: 'observed-remove-set' })
 * online.add('edge-7')
 */
export interface GossipSet<T = Payload> extends Replicated, Iterable<T> {
  has(value: T): boolean
  /** Takes effect locally at once. Throws like `GossipMap.set`, with a limit of 768 bytes per element. */
  add(value: T): void
  /** Returns false if the element was absent. */
  delete(value: T): boolean
  /** The order is unspecified. */
  values(): IterableIterator<T>
  watch(options?: { signal?: AbortSignal }): AsyncIterableIterator<GossipSetChange<T>>
}

export type MapKind = 'last-writer-wins-map' | 'observed-remove-set'

export interface MapOptions {
  /** Default `'last-writer-wins-map'`. Each kind has its own namespace. */
  kind?: MapKind | undefined
  /**
   * Stores the local replica on disk, so that it survives restarts. Default true if the node has a `dataDir`. Without
   * one, `true` throws `ERR_NO_DATA_DIR`. An explicit `false` also lets a map that no other node holds end with this
   * node. Otherwise `stop()` counts its writes as abandoned.
   */
  durable?: boolean | undefined
}
