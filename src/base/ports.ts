/**
 * The interfaces through which a node reaches the outside: clock, randomness, network and disk. Production implements
 * them with libp2p and the operating system, and the test kit with a simulation.
 */

import type { LookupFunction, Server, Socket } from 'node:net'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import type { MeshError } from '../../protocols/errors.ts'
import type { RelayLimit } from '../../protocols/relay-notice/codec.ts'
import type { AdmissionReason } from '../../protocols/roles/messages.ts'
import type { Change } from './core/change.ts'
import type { GateRules } from './core/gate-rules.ts'

export interface Timer {
  cancel(): void
}

/** The longest delay of one timer. */
export const MAX_TIMER_MS = 2 ** 31 - 1

export interface Clock {
  /** Wall-clock ms since the Unix epoch. Use it for timestamps that users or peers see. */
  now(): number
  /** Monotonic, fractional ms. Use it for all durations and deadlines. */
  monotonic(): number
  /** Calls `fn` once after `ms`. Never keeps the process alive by itself. */
  after(ms: number, fn: () => void): Timer
  /**
   * The delay for a timer that repeats every `period` ms, chosen so that such timers wake the process together.
   * Every timer of an idle node uses it, with a period of whole seconds.
   */
  align?(period: number): number
  /** Calls `fn` at the end of the current event-loop iteration. */
  endOfIteration(fn: () => void): void
  /** The context for user callbacks, if this clock needs one of its own. */
  readonly scope?: AsyncScope
}

/** Runs a function in a fixed asynchronous context. */
export interface AsyncScope {
  runInAsyncScope<This, Args extends unknown[], Result>(
    fn: (this: This, ...args: Args) => Result,
    self?: This,
    ...args: Args
  ): Result
}

export interface RandomSource {
  /** Uniform in [0, 1). */
  random(): number
  /** `length` bytes: cryptographic in production, seeded in a simulation. */
  bytes(length: number): Uint8Array
}

/**
 * An ordered, reliable, bidirectional byte stream to an authenticated peer. The owner must set the three callbacks
 * before returning to the event loop. Earlier bytes are buffered until then.
 */
export interface Channel {
  /** The remote peer ID. */
  readonly peer: string
  readonly protocol: string
  readonly direction: 'inbound' | 'outbound'
  /** Omitted if unknown. */
  readonly transport?: ConnectionTransport | undefined
  /** The callback owns the chunk's memory exclusively. */
  onBytes: (chunk: Uint8Array) => void
  onDrain: () => void
  /** Called exactly once, without `error` after a graceful close. */
  onClose: (error?: Error) => void
  /**
   * Always accepts the bytes. Returns false to ask the caller to wait for `onDrain`.
   *
   * The caller must not modify `bytes` afterwards. It may free them after the event-loop iteration in which `write`
   * returned true or `onDrain` was called. On a signing channel, `evidence` is the proof material for the messages that
   * end in these bytes.
   */
  write(bytes: Uint8Array, evidence?: Uint8Array): boolean
  /** Written bytes that the channel still refers to, if it can tell. At 0, the caller may reuse their memory. */
  readonly buffered?: number | undefined
  /** Stops and restarts `onBytes`. */
  pause(): void
  resume(): void
  /** Flushes, then closes both ways. */
  close(): Promise<void>
  /** Resets at once; the peer sees an error. */
  abort(error: Error): void
}

export interface WaitOptions {
  signal?: AbortSignal | undefined
}

/**
 * The transport of a connection. 'relay' goes through a third peer, and 'memory' is the test kit's. An added libp2p
 * transport has its name in multiaddrs, such as 'ws'.
 */
export type ConnectionTransport = 'tcp' | 'quic' | 'relay' | 'memory' | (string & {})

export interface DialOptions extends WaitOptions {
  /** If a dial by PeerId fails, searches in the background for a path through other nodes. */
  detour?: boolean
}

export interface OpenOptions extends WaitOptions {
  /** The transport to use. Default: the one that `transportTo` returns, or any address that answers. */
  transport?: ConnectionTransport | undefined
  /** Do not relay through other peers. Default false. */
  direct?: boolean | undefined
}

export interface OpenConnection {
  readonly transport: ConnectionTransport
  /** The transport's own round-trip estimate in ms, if it has one. */
  readonly roundTrip: number | undefined
}

/** Whether peers can dial this host, and at which multiaddrs. */
export interface Reachability {
  readonly reachable: boolean
  readonly addresses: readonly string[]
}

/** Dials, listens and authenticates peers. Peer IDs and multiaddrs are strings. */
export interface Host {
  readonly peer: string
  /** Dialable multiaddrs, each ending in /p2p/<peer>. Empty until started. */
  addresses(): string[]
  start(): Promise<void>
  /** Has its own timeout, and is safe to call repeatedly and in any state. */
  stop(): Promise<void>
  /** Accepts inbound streams of a protocol. */
  handle(protocol: string, accept: (channel: Channel) => void): void
  /**
   * Opens a stream, dialling if necessary. Unless `direct` is set, a failed dial starts a search for a relay for the
   * next attempt. Rejects with `ERR_PEER_UNREACHABLE`, or `ERR_UNSUPPORTED` if the peer lacks the protocol.
   */
  open(peer: string, protocol: string, options?: OpenOptions): Promise<Channel>
  /**
   * Dials a known peer, a multiaddr, or several multiaddrs side by side that all end in the same /p2p/<peer>. Resolves
   * with the PeerId reached.
   */
  dial(target: string | readonly string[], options?: DialOptions): Promise<string>
  /**
   * Dials a lost peer until either side has made a connection, with a new attempt at least once a second. 'refused' is
   * proof that its process has ended or may not connect. Rejects only when the signal aborts.
   */
  reconnect(peer: string, signal: AbortSignal): Promise<'connected' | 'refused'>
  /** Returns a multiaddr for each host behind a DNS name, or else the address itself. Never rejects. */
  expand?(address: string): Promise<string[]>
  /**
   * Reports that the peer has fallen silent during a transfer. If an outage is the cause, the host replaces the
   * connections when it ends, because their retransmissions have backed off by then.
   */
  stalled?(peer: string): void
  /** With `isSilent`, resets the connections at once, because a graceful close would wait for the peer. */
  hangUp(peer: string, options?: { isSilent?: boolean }): Promise<void>
  /** Closes a connection that the mesh no longer needs, unless the host uses it, for example for relaying. */
  hangUpIfUnused(peer: string): Promise<void>
  /** Adds addresses from the overlay or the directory to the address book. */
  learn(peer: string, addresses: readonly string[]): void
  connected(): string[]
  isConnected(peer: string): boolean
  /** The transport of the default connection to the peer. Undefined if not connected. */
  transportTo(peer: string): ConnectionTransport | undefined
  /** The transports of the peer's known addresses, in order of preference. */
  offers(peer: string): readonly ConnectionTransport[]
  connections(peer: string): OpenConnection[]
  /** A counter that grows while bytes from the peer arrive, even if no channel can deliver them yet. */
  receivedFrom?(peer: string): number
  onConnect: (peer: string) => void
  onDisconnect: (peer: string) => void
  /** Called when a relayed peer has got a direct connection, and again while the relayed one stays open. */
  onDirect?: (peer: string) => void
  /** Called when the machine's addresses have changed or it has slept. */
  onNetworkChange?: () => void
  /** Called when peers have tested whether they can dial this host. */
  onReachability?: (reachability: Reachability) => void
  /** The latest result, if any. */
  readonly reachability?: Reachability | undefined
  /** Set by the overlay. Opens a multi-hop channel over which the host connects to a peer that it cannot dial. */
  detour?: (peer: string, options: WaitOptions) => Promise<Channel>
  /** Accepts the remote end of such a channel from `peer`. */
  welcome?(channel: Channel, peer: string): void
  /** Set by the node. Returns the round-trip time in ms, from which the host sizes its flow-control windows. */
  roundTrip?: (peer: string) => number | undefined
  /** Set by the node. Returns the distance in ms, by which the host chooses relays. */
  distance?: (peer: string) => number | undefined
  /** Set by membership. The host reads a member's addresses when it needs them, so an unconnected member costs it nothing. */
  memberAddresses?: (peer: string) => readonly string[] | undefined
  /** Set by the node. */
  isMember?: (peer: string) => boolean
  /**
   * Set by a node that checks certificates. Await it before using anything that `peer` signed and others passed on. It
   * fetches the peer's role, first from `via`, and resolves with false if the peer must be ignored. Never rejects.
   */
  admits?: (peer: string, via?: string) => Promise<boolean>
  /** Why the peer refused this node's certificate on their last connection, as the end of a sentence. */
  refusalBy?: (peer: string) => string | undefined
  /** The `ERR_INCOMPATIBLE` with which this host refused the peer's latest connection for its protocol level. */
  levelRefusal?: (peer: string) => MeshError | undefined
  /** Set by the node. Tells `to` that a limit of this relay cuts off `peer`. Resolves within a second, and never rejects. */
  onRelayLimit?: (to: string, limit: RelayLimit, peer: string) => Promise<void>
  /** Set by the node. Describes the limit of a relay that has recently cut off the peer. */
  relayLimitOf?: (peer: string) => string | undefined
  sign(bytes: Uint8Array): Promise<Uint8Array>
  verify(peer: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean>
}

/**
 * The result of validating a broadcast. A medium that waits for validation forwards only 'genuine' messages. 'forged'
 * penalizes the peer that delivered it. 'unproven' has no penalty: the message was not checked because it was old, a
 * duplicate or over a limit.
 */
export type Verdict = 'genuine' | 'forged' | 'unproven'

/** Epidemic broadcast on named channels, implemented by gossipsub or Plumtree. */
export interface Broadcast {
  /** Starts delivering the channel's messages to `onMessage`. */
  join(channel: string): void
  leave(channel: string): void
  publish(channel: string, bytes: Uint8Array): Promise<void>
  /** Directly connected peers known to have joined. */
  subscribers(channel: string): string[]
  /** Signals that a message arrived by another path, and that peers will still deliver it through this medium. */
  expect?(): void
  /** Names all other nodes of the mesh if each is connected to this one, and otherwise none. */
  setDirectPeers?(peers: readonly string[] | undefined): void
  /** The bytes that wait to be sent to a connected peer. */
  backlog?(peer: string): number
  /** `hops` is the number of connections traversed, at least 1. */
  onMessage: (channel: string, bytes: Uint8Array, hops: number) => Verdict | Promise<Verdict>
}

/** A distributed hash table, Kademlia in production. Callers prefix their keys. */
export interface ContentRouting {
  provide(key: string, options?: WaitOptions): Promise<void>
  /** Throws `ERR_PEER_UNREACHABLE` after this node's own records if no peer answers. */
  findProviders(key: string, options?: WaitOptions): AsyncIterable<string>
  /** Resolves with the number of peers that validated and stored the value. */
  put(key: string, value: Uint8Array, options?: WaitOptions): Promise<number>
  get(key: string, options?: WaitOptions): Promise<Uint8Array | undefined>
  /** Sets the validator for a key prefix such as `'/phoenix-host/'`. It checks every value stored or fetched. */
  validate(prefix: string, check: (key: string, value: Uint8Array) => Promise<boolean>): void
  /** Sets the function that returns the index of the best among several values of a key. */
  select(prefix: string, choose: (key: string, values: Uint8Array[]) => number): void
}

/** Datagrams, UDP in production. They may be lost, duplicated, delayed or forged. */
export interface Datagrams {
  /** Port 0 picks a free port. Rejects with `ERR_LISTEN`. */
  bind(at: Endpoint): Promise<DatagramSocket>
}

export interface DatagramSocket {
  readonly local: Endpoint
  /** The largest datagram that this host sends unfragmented, in bytes. */
  readonly largest: number
  /** The callback owns the bytes. Set it before returning to the event loop. */
  onDatagram: (bytes: Buffer, from: Endpoint) => void
  /** Never throws or blocks, and drops what cannot be sent. The caller must not modify `bytes` afterwards. */
  send(bytes: Uint8Array, to: Endpoint): void
  close(): Promise<void>
}

/** A lock on one delivery, held by at most one node at a time. */
export interface DeliveryLock {
  /** Succeeds even if the lock is no longer held. */
  release(): Promise<void>
}

export interface LockWait extends WaitOptions {
  readonly timeout: number
}

/** The names of one delivery in a group's log. It counts as handled if the log has any of them. */
export interface DeliveryNames {
  /** Names the lock too. A commit records this name and `serial`. */
  readonly delivery: string
  readonly serial?: string | undefined
  /** No earlier attempt can have committed, so a `serial` that is too old for the log is left out. */
  readonly isFirstAttempt?: boolean
  /** The name without the agent, under which a stored log of 0.1.0 has the delivery. */
  readonly former?: string | undefined
}

/** One atomic commit to the replicated log. */
export interface CoordinatedStep {
  /** The delivery to record as handled, if any. */
  readonly delivery: string | undefined
  /** The delivery's lock. If it has been lost and cannot be taken again, the commit fails with `ERR_COORDINATION_TIMEOUT`. */
  readonly lock: DeliveryLock | undefined
  /** Versions that keys must still have, else `ERR_CONFLICT`. */
  readonly reads: ReadonlyMap<string, number>
  readonly changes: readonly Change[]
}

/** A replicated value. `version` is 0 if the key is not set. */
export interface SharedValue {
  readonly value: Uint8Array | undefined
  readonly version: number
}

/**
 * Replicated delivery locks, delivery log and state, which let an agent fail over between nodes. A delivery is
 * identified by its message's source and id.
 *
 * A read with a lock sees at least everything committed before the lock was granted. A read without one sees everything
 * committed before the call. All methods reject with `ERR_COORDINATION_TIMEOUT` if there is no quorum.
 */
export interface Coordinator {
  /** A coordinator whose calls outlast their timeouts, and wait for a quorum until the run's signal is aborted. */
  during(run: { readonly signal: AbortSignal }): Coordinator
  /** Waits up to `timeout` ms for the lock. */
  acquire(names: DeliveryNames, options: LockWait): Promise<DeliveryLock>
  /** Whether the log has the locked delivery. Rejects with `ERR_GAP` if the log no longer covers it. */
  delivered(lock: DeliveryLock): Promise<boolean>
  /** Recording a delivery also releases its lock. Rejects with `ERR_CONFLICT`. */
  record(step: CoordinatedStep): Promise<void>
  read(key: string, lock: DeliveryLock | undefined): Promise<SharedValue>
  /** A consistent snapshot of the keys with this prefix, in key order. */
  list(prefix: string, lock: DeliveryLock | undefined): Promise<(readonly [key: string, shared: SharedValue])[]>
}

/** Enforces the connection filters and limits. */
export interface Gatekeeper {
  readonly rules: GateRules
  /** Replaces the rules and closes the connections that they forbid. */
  use(rules: GateRules): void
  /** Makes a server enforce the rules and limits before it creates a socket. */
  guardServer(server: Server): void
  /** Counts an accepted socket against its address's limits, and closes it if later rules forbid it. */
  trackSocket(socket: Socket): void
  /** Whether the rules permit traffic with an IP address, optionally for a known peer. */
  permitsAddress(ip: string, peer?: string): boolean
  /** Opens an outbound socket, and closes it if later rules forbid its address. See `gatedConnect`. */
  connect<S extends Socket>(host: string, open: (lookup: LookupFunction) => S): S
  /** Records that input from the peer was rejected. Repeat offenders are banned temporarily. */
  misconduct(peer: string): void
  /**
   * `who` is a peer ID, or an IP address or subnet before authentication. `protocol` is set if a stream, not a
   * connection, was rejected.
   */
  onRefused: (who: string, error: MeshError, protocol?: string) => void
  /** Whether the peer's identity is revoked. No new connection with such a peer is permitted. */
  isRevoked: (peer: string) => boolean
}

/** Why a peer's certificate is not accepted. `detail` completes the sentence "The certificate …". */
export interface AdmissionRefusal {
  readonly reason: AdmissionReason
  readonly detail: string
}

/** Exchanges the proofs of certificates on each new connection. See protocols/roles. */
export interface Admission {
  /** Returns the encoded proof to show to a peer that asks for it. */
  present: (peer: string) => Uint8Array
  /**
   * From this call on, a new connection stays hidden and serves nothing until `judge` has returned undefined for it.
   * `presented` is undefined if the peer lacks the protocol.
   */
  require(judge: (peer: string, presented: Uint8Array | undefined) => AdmissionRefusal | undefined): void
  /** Called when a peer has refused this node. */
  onRefusedBy: (peer: string, reason: AdmissionReason, explanation: string) => void
  /** Whether the peer is connected, or has a connection that is being checked. */
  isLinked(peer: string): boolean
  /** Resets all connections to the peer at once, including those that are being checked. */
  evict(peer: string, error: MeshError): void
  /**
   * Set by a host of a mesh with tickets. A new connection waits for it before any certificate is shown or judged, and
   * closes if it rejects. `call` uses that connection.
   */
  prepare: ((peer: string, call: IssuerCall) => Promise<void>) | undefined
  readonly issuer: IssuerChannel
}

/** Sends an encoded request to the issuer. Rejects with `ERR_PEER_UNREACHABLE` unless the reply arrives in time. */
export type IssuerCall = (request: Uint8Array) => Promise<Uint8Array>

export interface IssuerChannel {
  /** Answers the calls of members, and one call on each connection that is not admitted yet. */
  serve(answer: (peer: string, request: Uint8Array) => Promise<Uint8Array>): void
  /** An `IssuerCall` on an open connection. */
  call(peer: string, request: Uint8Array): Promise<Uint8Array>
}

export interface Network {
  host: Host
  /** Omitted in simulations. */
  gate?: Gatekeeper
  /** Omitted in simulations. */
  admission?: Admission
  rejoining?: Rejoining
  broadcast: Broadcast
  routing: ContentRouting
}

/** A peer from an earlier run, with the tag that it announced then. Each address ends in its peer ID. */
export interface FormerPeer {
  readonly peer: string
  readonly tag: string | undefined
  readonly addresses: readonly string[]
}

export type RejoinOutcome = 'connected' | 'moved' | 'unreachable'

/** Dials former peers without merging two meshes. See protocols/rejoin. */
export interface Rejoining {
  /** The tag that this node answers with. */
  tag: string
  /** The host reports the connection only if the peer still has its tag. Has its own timeout, and never rejects. */
  dial(target: FormerPeer, signal: AbortSignal): Promise<RejoinOutcome>
}

/**
 * A folder owned by the node. Only synced data is sure to survive a crash: a file's contents need the file's `sync`,
 * and its name needs the folder's. Unsynced changes may survive fully, partly or not at all.
 */
export interface Disk {
  /** The folder's name in messages. */
  readonly path?: string
  /** Names of its subfolders, in no order. Only checks and repairs need them. */
  folders?(): Promise<string[]>
  /** Names of the files in it, in no order. */
  list(): Promise<string[]>
  /** When a file was created, in whole ms. A copy has a new value. Undefined if the file system does not record it. */
  createdAt?(name: string): Promise<number | undefined>
  /** The bytes that this user can still write to its file system. Undefined if that is unknown. */
  free?(): Promise<number | undefined>
  /** In a folder with a manifest: the number that marks new log files as this folder's own. */
  readonly stamp?: number
  /**
   * In a folder with a manifest: lists a new, durable file, so that its loss is noticed. Call it before using the file.
   */
  register?(name: string): Promise<void>
  /** Repeats a small write that has failed with `error` on a full disk, using reserved space. Otherwise it rejects. */
  retryWithReserve?(error: unknown, bytes: number, write: () => Promise<void>): Promise<void>
  /** Opens a file for reading and writing, creating it if necessary. */
  open(name: string): Promise<DiskFile>
  remove(name: string): Promise<void>
  /** Atomically replaces `to` if it exists. */
  rename(from: string, to: string): Promise<void>
  /** Makes all earlier creations, removals and renames durable. */
  sync(): Promise<void>
  /** A subfolder, created when its first file is opened. */
  folder(name: string): Disk
}

export interface DiskFile {
  /** Bytes. */
  readonly size: number
  /** The bytes must not change before it settles. */
  write(bytes: Uint8Array, at: number): Promise<void>
  /** Combines `write` and `sync`. Omitted if that is no faster. */
  writeThrough?(bytes: Uint8Array, at: number): Promise<void>
  /** Returns fewer bytes at the end of the file. */
  read(at: number, length: number): Promise<Uint8Array>
  truncate(size: number): Promise<void>
  /** fdatasync: makes earlier writes and truncations durable. After a rejection, their state is unknown. */
  sync(): Promise<void>
  close(): Promise<void>
}
