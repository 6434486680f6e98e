import type { LookupFunction, Server, Socket } from 'node:net'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import type { MeshError } from '../../protocols/errors.ts'
import type { GateRules } from '../core/admission/options.ts'
import type { Change } from './storage/types.ts'

/**
 * What the node needs of the world, and nothing more. Production hands in libp2p and the system's clock; the test kit
 * hands in a simulated network and a virtual clock, and the drivers cannot tell.
 */

export interface Timer {
  cancel(): void
}

export interface Clock {
  /** Wall-clock ms since the epoch: for what people and peers read. */
  now(): number
  /** Monotonic ms, fractions included: for every duration and deadline. */
  monotonic(): number
  /** Calls `fn` once after `ms`. Never keeps the process alive by itself. */
  after(ms: number, fn: () => void): Timer
  /** Calls `fn` after everything that this turn of the event loop still has to do. */
  endOfTurn(fn: () => void): void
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

export interface Dice {
  /** Uniform in [0, 1). */
  random(): number
  /** `length` bytes: cryptographic in production, seeded in a simulation. */
  bytes(length: number): Uint8Array
}

/**
 * One ordered, reliable, bidirectional byte stream to a peer whose identity the network vouches for.
 * The owner sets the three callbacks before it returns to the event loop; bytes that came earlier are kept until then.
 */
export interface Channel {
  /** PeerId, as text. */
  readonly peer: string
  readonly protocol: string
  readonly direction: 'inbound' | 'outbound'
  /** What carries it; left out where that is not known. */
  readonly transport?: ConnectionTransport | undefined
  /** The chunk is its receiver's alone: nobody else holds its memory. */
  onBytes: (chunk: Uint8Array) => void
  onDrain: () => void
  /** Called exactly once. Without `error` the peer closed in good order. */
  onClose: (error?: Error) => void
  /**
   * Takes the bytes whatever it returns; `false` asks to wait for `onDrain`. The caller never writes to `bytes` again; it
   * may give their memory back once the turn has ended in which `true` was returned or `onDrain` came. `evidence`: what proves the
   * messages that end in them, for a channel on which they are signed.
   */
  write(bytes: Uint8Array, evidence?: Uint8Array): boolean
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

/** What carries a connection to a peer: 'relay' is one through a peer that both have, 'memory' the test kit's own. */
export type ConnectionTransport = 'tcp' | 'quic' | 'relay' | 'memory'

export interface OpenOptions extends WaitOptions {
  /** On a connection of this transport. Left out: on the one that `transportTo` names, and by whatever address answers. */
  transport?: ConnectionTransport | undefined
  /** Take no detour over other peers. Default false. */
  direct?: boolean | undefined
}

export interface OpenConnection {
  readonly transport: ConnectionTransport
  /** ms, as the transport itself measures it; undefined where it does not tell. */
  readonly roundTrip: number | undefined
}

/** Whether peers can dial this host, and at which multiaddrs. */
export interface Reachability {
  readonly reachable: boolean
  readonly addresses: readonly string[]
}

/** Dials, listens, vouches for identities. PeerIds and multiaddrs are texts here. */
export interface Host {
  readonly peer: string
  /** Dialable multiaddrs, each ending in /p2p/<peer>. Empty until started. */
  addresses(): string[]
  start(): Promise<void>
  /** Bounded by the host itself; safe in any state, more than once. */
  stop(): Promise<void>
  /** Throws `ERR_LISTEN` naming the address that cannot be had. */
  handle(protocol: string, accept: (channel: Channel) => void): void
  /**
   * Opens a stream, dialling first where there is no connection, and looking for a way over others, for the next attempt,
   * where that fails, unless it is to be `direct`. `ERR_PEER_UNREACHABLE`, `ERR_UNSUPPORTED` (protocol).
   */
  open(peer: string, protocol: string, options?: OpenOptions): Promise<Channel>
  /** Dials a multiaddr (or a known peer) and resolves with the PeerId reached. */
  dial(target: string, options?: WaitOptions): Promise<string>
  hangUp(peer: string): Promise<void>
  /** The mesh needs the connection no longer: it is closed, unless the host itself has use for it, as for a relay. */
  letGo(peer: string): Promise<void>
  /** Adds to the address book what membership or a directory said. */
  learn(peer: string, addresses: readonly string[]): void
  connected(): string[]
  isConnected(peer: string): boolean
  /** What carries messages to the peer now where nobody asks for another; undefined where not connected. */
  transportTo(peer: string): ConnectionTransport | undefined
  /** By what the peer can be reached, as the addresses say that are known of it; the preferred first. */
  offers(peer: string): readonly ConnectionTransport[]
  /** One for each connection that is open to the peer. */
  connections(peer: string): OpenConnection[]
  onConnect: (peer: string) => void
  onDisconnect: (peer: string) => void
  /** A peer that was reached through a relay is connected directly from now on. */
  onDirect?: (peer: string) => void
  /** Peers have tried to dial this host: where they could, or nowhere. */
  onReachability?: (reachability: Reachability) => void
  /** What they last said; undefined where nobody was asked. */
  readonly reachability?: Reachability | undefined
  /** Set by whoever finds ways over other peers: a channel to one that cannot be dialled, for the host to connect over. */
  detour?: (peer: string, options: WaitOptions) => Promise<Channel>
  /** Takes the far end of such a channel, by which `peer` will connect. */
  welcome?(channel: Channel, peer: string): void
  /** Set by whoever measures: ms of a round trip to the peer, by which the host sizes what may be under way to it. */
  roundTrip?: (peer: string) => number | undefined
  /** Set by the node. The host keeps the addresses of members, and may forget those of other unconnected peers. */
  isMember?: (peer: string) => boolean
  sign(bytes: Uint8Array): Promise<Uint8Array>
  verify(peer: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean>
}

/** Epidemic broadcast by channel: gossipsub in production. */
/**
 * What a receiver makes of a broadcast, where the medium can wait for that before it hands it on: only what is genuine goes on. What its publisher
 * cannot have sent counts against whoever brought it; what nobody has looked into, since it is old or known or there is too much, against nobody.
 */
export type Verdict = 'genuine' | 'forged' | 'unproven'

export interface Broadcast {
  /** Channels joined get `onMessage`. */
  join(channel: string): void
  leave(channel: string): void
  publish(channel: string, bytes: Uint8Array): Promise<void>
  /** Directly connected peers known to have joined. */
  subscribers(channel: string): string[]
  /** Something that the medium carries came another way: its peers will bring it all the same. */
  expect?(): void
  /** `hops`: connections that it came over, from 1. */
  onMessage: (channel: string, bytes: Uint8Array, hops: number) => Verdict | Promise<Verdict>
}

/** A distributed hash table: Kademlia in production. Keys are texts, prefixed by the caller. */
export interface ContentRouting {
  provide(key: string, options?: WaitOptions): Promise<void>
  findProviders(key: string, options?: WaitOptions): AsyncIterable<string>
  /** Resolves with how many peers took the value; every one of them has validated it. */
  put(key: string, value: Uint8Array, options?: WaitOptions): Promise<number>
  get(key: string, options?: WaitOptions): Promise<Uint8Array | undefined>
  /** Called for every value stored or fetched: false refuses it. One per key prefix (`'/phoenix-host/'`). */
  validate(prefix: string, check: (key: string, value: Uint8Array) => Promise<boolean>): void
  /** Which of several values of one key is best: an index. */
  select(prefix: string, choose: (key: string, values: Uint8Array[]) => number): void
}

/** Datagrams (UDP in production): each may be lost, doubled or forged, and come at any time. */
export interface Datagrams {
  /** Port 0 is one that is free. `ERR_LISTEN` naming the address that cannot be had. */
  bind(at: Endpoint): Promise<DatagramSocket>
}

export interface DatagramSocket {
  readonly local: Endpoint
  /** Bytes that leave this host in one piece. */
  readonly largest: number
  /** The bytes are its receiver's alone. Set before the event loop goes on. */
  onDatagram: (bytes: Buffer, from: Endpoint) => void
  /** Never throws and never waits: what cannot leave is lost. Nobody writes to `bytes` again. */
  send(bytes: Uint8Array, to: Endpoint): void
  close(): Promise<void>
}

/** The right to handle one delivery, which at most one host has at a time. */
export interface DeliveryLock {
  /** Lets go of it; what is held no longer is no error. */
  release(): Promise<void>
}

/** One atomic step of the log that hosts share. */
export interface CoordinatedStep {
  /** Recorded as delivered; undefined where nothing was. */
  readonly delivery: string | undefined
  /** The delivery’s: where it was lost the step is refused with `ERR_COORDINATION_TIMEOUT`. */
  readonly lock: DeliveryLock | undefined
  /** Versions that keys must still have, else `ERR_CONFLICT`. */
  readonly reads: ReadonlyMap<string, number>
  readonly changes: readonly Change[]
}

/** What hosts share under one key; `version` 0 where there is nothing. */
export interface SharedValue {
  readonly value: Uint8Array | undefined
  readonly version: number
}

/**
 * What hosts share so that an agent's deliveries and its state go with it from one to another: a lock for each delivery, a
 * log of what was delivered, and the state that changes with it. A delivery is named by its message's source and id.
 *
 * Who holds a delivery's lock reads all that was recorded until it was granted, or later; who gives no lock reads all that was
 * recorded before it asked. All of it rejects with `ERR_COORDINATION_TIMEOUT` where the hosts that decide cannot be reached.
 */
export interface Coordinator {
  /** Waits until no other host has it, `timeout` ms at most. */
  acquire(delivery: string, options: WaitOptions & { timeout: number }): Promise<DeliveryLock>
  /** For whoever holds its lock. `ERR_GAP` where that is not known any more. */
  delivered(delivery: string): Promise<boolean>
  /** The lock goes with a step that records its delivery. `ERR_CONFLICT`. */
  record(step: CoordinatedStep): Promise<void>
  read(key: string, lock: DeliveryLock | undefined): Promise<SharedValue>
  /** All keys that begin so, in their order, as they were at one moment. */
  list(prefix: string, lock: DeliveryLock | undefined): Promise<(readonly [key: string, shared: SharedValue])[]>
}

/** Decides who may connect with this host. */
export interface Gatekeeper {
  readonly rules: GateRules
  /** Other rules from now on. Connections that they do not allow are closed. */
  use(rules: GateRules): void
  /** Has a server refuse whom the rules and bounds do not let in, before it makes a socket. */
  attend(server: Server): void
  /** Such a server has accepted one: it counts among those from its address, and ends where other rules do not allow it. */
  guest(socket: Socket): void
  /** Whether the rules permit traffic with an IP address, optionally for a known peer. */
  permitsAddress(ip: string, peer?: string): boolean
  /** Opens an outbound socket, and closes it if later rules forbid its address. See `gatedConnect`. */
  connect<S extends Socket>(host: string, open: (lookup: LookupFunction) => S): S
  /** Something that the peer sent was refused. Whoever earns that too often is shut out for a while. */
  misconduct(peer: string): void
  /**
   * `who`: a PeerId, or an IP address or subnet where it did not get as far as to have one. `protocol`: of the stream that was refused;
   * undefined where it was the connection.
   */
  onRefused: (who: string, error: MeshError, protocol?: string) => void
}

export interface Network {
  host: Host
  /** Left out where nobody from outside can connect. */
  gate?: Gatekeeper
  broadcast: Broadcast
  routing: ContentRouting
}

/**
 * A folder of the node's own. What a process or a machine leaves behind when it dies is what was synced: the bytes of a
 * file by the file's `sync`, its name by the folder's. All the rest may be there, in part or not at all.
 */
export interface Disk {
  /** The folder's name in messages. */
  readonly path?: string
  /** Names of its subfolders, in no order. Only verification and repair need them. */
  folders?(): Promise<string[]>
  /** Names of the files in it, in no order. */
  list(): Promise<string[]>
  /** Opens for reading and writing; a file that is not there is made, empty. */
  open(name: string): Promise<DiskFile>
  remove(name: string): Promise<void>
  /** Replaces `to` where it is there: at once, or not at all. */
  rename(from: string, to: string): Promise<void>
  /** Names made, removed and renamed until now survive a crash once it resolves. */
  sync(): Promise<void>
  /** A folder inside this one, made by the first file that is opened there. */
  folder(name: string): Disk
}

export interface DiskFile {
  /** Bytes. */
  readonly size: number
  /** The bytes must not change before it settles. */
  write(bytes: Uint8Array, at: number): Promise<void>
  /** `write`, then `sync`, in one call: left out where that is no faster. */
  writeThrough?(bytes: Uint8Array, at: number): Promise<void>
  /** Fewer bytes than asked for where the file ends. */
  read(at: number, length: number): Promise<Uint8Array>
  truncate(size: number): Promise<void>
  /** fdatasync: what was written or cut off before survives a crash once it resolves. After a rejection nobody knows what did. */
  sync(): Promise<void>
  close(): Promise<void>
}
