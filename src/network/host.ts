/** Implements the Host port on a libp2p node: connections, streams, addresses and signatures. */

import { type Connection, KEEP_ALIVE, type Libp2p, type PeerId, type Stream } from '@libp2p/interface'
import { MeshError } from '../../protocols/errors.ts'
import type {
  Channel,
  ConnectionTransport,
  DialOptions,
  Host,
  OpenConnection,
  OpenOptions,
  Reachability,
  WaitOptions
} from '../base/ports.ts'
import { watchInterfaces } from '../system/interfaces.ts'
import { StreamChannel } from './channel.ts'
import { ConnectionMonitor } from './connection-monitor.ts'
import { ConnectionReplacer } from './connection-replacer.ts'
import { verifySignature } from './crypto/ed25519.ts'
import type { Identity } from './crypto/identity.ts'
import type { DetourConnector } from './dialing/detour.ts'
import { DetourSearch } from './dialing/detour-search.ts'
import { Dialer } from './dialing/dialer.ts'
import { DirectUpgrades } from './dialing/direct-upgrades.ts'
import { redialLostRelays } from './dialing/lost-relays.ts'
import type { NameResolver } from './dialing/name-resolver.ts'
import { Races, type RedialOutcome } from './dialing/races.ts'
import { Routes } from './dialing/routes.ts'
import { rankOf, transportOf } from './dialing/transports.ts'
import { streamRefused, textOf, unreachable, untilAborted } from './errors.ts'
import type { HostLimits } from './limits.ts'
import { roundTripOf } from './patches/internals.ts'
import { type MemoryPeerStore, parseLeniently } from './patches/memory-peer-store.ts'
import { stopLibp2p } from './patches/shutdown.ts'

/** Addresses accepted per call of `learn`. Relayed ones have their own limit, so that direct ones cannot crowd them out. */
const MAX_LEARNED = { direct: 16, relayed: 4 }
/** Protocol prefix and peer tag that mark a connection as needed for relaying. */
const RELAY_PROTOCOLS = '/libp2p/circuit/relay/'
const RELAYED_TAG = 'circuit-relay-source'
/** Time between searches for a path to a member that is known to be alive. */
const MEMBER_SEARCH_INTERVAL_MS = 5_000
/** The events after which this host's addresses may differ. */
const ADDRESS_EVENTS = [
  'start',
  'transport:listening',
  'transport:close',
  'self:peer:update',
  'peer:disconnect'
] as const
const ADDRESS_CACHE_MS = 5_000

type HostServices = { detours: DetourConnector; memoryPeerStore: MemoryPeerStore }

export class Libp2pHost implements Host {
  readonly peer: string
  onConnect: (peer: string) => void = () => {}
  onDisconnect: (peer: string) => void = () => {}
  roundTrip: (peer: string) => number | undefined = () => undefined
  distance: (peer: string) => number | undefined = () => undefined
  isMember: (peer: string) => boolean = () => false
  memberAddresses: (peer: string) => readonly string[] | undefined = () => undefined
  refusalBy: (peer: string) => string | undefined = () => undefined
  levelRefusal: (peer: string) => MeshError | undefined = () => undefined
  /** Whether the gate or certificate admission forbids a peer whose latest IP address is `ip`. */
  forbids: (peer: string, ip: string | undefined) => boolean = () => false
  onDirect: (peer: string) => void = () => {}
  /** Makes one attempt at hole punching. */
  punch: (peer: PeerId) => Promise<void> = async () => {}
  onNetworkChange: () => void = () => {}
  onReachability: (reachability: Reachability) => void = () => {}
  reachability: Reachability | undefined
  detour?: (peer: string, options: WaitOptions) => Promise<Channel>
  /** Cache for `addresses`, which membership polls. `at` is in monotonic ms. */
  #own: { at: number; addresses: string[] } | undefined
  readonly #libp2p: Libp2p
  readonly #identity: Identity
  readonly #limits: HostLimits
  readonly #dialer: Dialer
  readonly #routes: Routes
  readonly #races: Races
  readonly #monitor: ConnectionMonitor
  readonly #replacer: ConnectionReplacer
  readonly #upgrades: DirectUpgrades
  readonly #detours: DetourConnector
  readonly #search: DetourSearch
  readonly #memberSearch: DetourSearch
  readonly #names: NameResolver
  readonly #handled = new Set<string>()
  /** Cache for `transportTo`, which runs per message. Invalidated when the peer's connections change. */
  readonly #transports = new Map<string, ConnectionTransport>()
  readonly #store: MemoryPeerStore
  /** Mirrors libp2p's list to avoid converting every PeerId to a string on each call. */
  readonly #connected = new Set<string>()
  #unwatch: (() => void) | undefined
  #starting: Promise<void> | undefined
  #stopping: Promise<void> | undefined

  constructor(libp2p: Libp2p<HostServices>, identity: Identity, limits: HostLimits, names: NameResolver) {
    const { detours, memoryPeerStore: store } = libp2p.services
    this.#libp2p = libp2p
    this.#detours = detours
    this.#search = new DetourSearch(detours, limits.dialTimeout)
    this.#memberSearch = new DetourSearch(detours, limits.dialTimeout, MEMBER_SEARCH_INTERVAL_MS)
    this.#names = names
    this.#identity = identity
    this.#limits = limits
    this.#routes = new Routes({ libp2p, detours, host: this, forbids: (peer, ip) => this.forbids(peer, ip) })
    this.#races = new Races(libp2p, this.#routes, limits.dialTimeout)
    this.#dialer = new Dialer(libp2p, limits, this.#races)
    this.#monitor = new ConnectionMonitor(libp2p, limits, (peer) => this.roundTrip(peer))
    this.#replacer = new ConnectionReplacer(libp2p, this.#monitor, this.#races, limits.failureTimeout)
    this.#upgrades = new DirectUpgrades(libp2p, this.#races, this)
    redialLostRelays(libp2p, this.#races, limits.relays)
    this.#store = store
    store.memberAddresses = (peer) => this.memberAddresses(peer)
    this.peer = identity.peer
    libp2p.addEventListener('peer:connect', (event) => {
      const peer = event.detail.toString()
      this.#connected.add(peer)
      this.onConnect(peer)
    })
    const changed = (event: CustomEvent<Connection>): boolean =>
      this.#transports.delete(event.detail.remotePeer.toString())
    libp2p.addEventListener('connection:open', changed)
    libp2p.addEventListener('connection:close', changed)
    libp2p.addEventListener('peer:disconnect', (event) => {
      const peer = event.detail.toString()
      this.#connected.delete(peer)
      this.onDisconnect(peer)
    })
    for (const event of ADDRESS_EVENTS) libp2p.addEventListener(event, () => (this.#own = undefined))
  }

  setReachability(reachability: Reachability): void {
    this.reachability = reachability
    this.#own = undefined
    this.onReachability(reachability)
  }

  addresses(): string[] {
    if (this.#libp2p.status !== 'started') return []
    const now = performance.now()
    if (this.#own === undefined || now - this.#own.at > ADDRESS_CACHE_MS) {
      this.#own = { at: now, addresses: this.#libp2p.getMultiaddrs().map(String) }
    }
    return [...this.#own.addresses]
  }

  async start(): Promise<void> {
    try {
      this.#unwatch ??= watchInterfaces(() => this.networkChanged())
      this.#starting = Promise.resolve(this.#libp2p.start())
      await this.#starting
    } catch (cause) {
      await this.stop()
      if (cause instanceof MeshError) throw cause
      throw new MeshError('ERR_LISTEN', `Cannot listen on ${failedAddresses(cause)}`, { cause })
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stopInTime().finally(() => {
      this.#stopping = undefined
    })
    return this.#stopping
  }

  handle(protocol: string, accept: (channel: Channel) => void): void {
    if (this.#handled.has(protocol)) {
      throw new MeshError('ERR_ALREADY_REGISTERED', `Protocol ${protocol} already has a handler`, {
        details: { protocol }
      })
    }
    this.#handled.add(protocol)
    const { streamsPerProtocol } = this.#limits
    // The handler is registered synchronously. The promise only covers the peer store update.
    this.#libp2p
      .handle(protocol, (stream, connection) => accept(this.#channel(stream, connection)), {
        // Higher than the link table's own limit, because libp2p rejects streams without reporting them.
        maxInboundStreams: 4 * streamsPerProtocol,
        maxOutboundStreams: streamsPerProtocol,
        runOnLimitedConnection: true
      })
      .catch(() => {})
  }

  /** Identify does not list these protocols. They are most of a node's, and a peer just opens the one that it needs. */
  handles(protocol: string): boolean {
    return this.#handled.has(protocol)
  }

  async open(peer: string, protocol: string, options: OpenOptions = {}): Promise<Channel> {
    this.#mustRun()
    const connection = await this.#dialer.reach(peer, options).catch((error: unknown) => {
      if (options.direct !== true && this.detour !== undefined) this.#search.begin(peer, this.detour)
      throw error
    })
    const opening = connection.newStream(protocol, {
      signal: AbortSignal.timeout(this.#limits.streamTimeout),
      runOnLimitedConnection: true,
      maxOutboundStreams: this.#limits.streamsPerProtocol
    })
    try {
      const stream = await untilAborted(opening, `Opening ${protocol} to ${peer}`, options.signal)
      return this.#channel(stream, connection)
    } catch (cause) {
      // Reset the stream if it opens after the caller has given up.
      opening.then((stream) => stream.abort(cause as Error)).catch(() => {})
      // The connection may have been found dead, because the peer has dialled again.
      const isReplaced =
        connection.status !== 'open' && this.#dialer.connection(connection.remotePeer, options.transport)
      if (isReplaced && options.signal?.aborted !== true) return this.open(peer, protocol, options)
      throw streamRefused(peer, protocol, cause)
    }
  }

  welcome(channel: Channel, peer: string): void {
    const signal = AbortSignal.timeout(this.#limits.dialTimeout)
    this.#detours.accept(channel, peer, signal).catch((error: unknown) => channel.abort(error as Error))
  }

  // Async so that a stopped host rejects and does not throw synchronously.
  async dial(target: string | readonly string[], options: DialOptions = {}): Promise<string> {
    this.#mustRun()
    if (options.detour !== true || typeof target !== 'string') return this.#dialer.dial(target, options)
    // Silent addresses can outlast the caller's signal, so the search follows the dial itself.
    const dialling = this.#dialer.dial(target).catch((error: unknown) => {
      if (this.detour !== undefined && this.#libp2p.status === 'started') this.#memberSearch.begin(target, this.detour)
      throw error
    })
    return untilAborted(dialling, `Dialling ${target}`, options.signal)
  }

  async reconnect(peer: string, signal: AbortSignal | undefined): Promise<RedialOutcome> {
    if (peer === this.peer || !this.#dialer.isValid(peer)) return 'refused'
    return this.#races.reconnect(this.#dialer.idOf(peer), signal)
  }

  stalled(peer: string): void {
    this.#replacer.stalled(this.#dialer.idOf(peer))
  }

  /** Called when the machine's addresses have changed or it has slept. */
  networkChanged(): void {
    this.#own = undefined
    this.#replacer.networkChanged()
    this.#upgrades.networkChanged()
    this.onNetworkChange()
  }

  expand(address: string): Promise<string[]> {
    return this.#names.expand(address)
  }

  async hangUp(peer: string, { isSilent = false } = {}): Promise<void> {
    const id = this.#dialer.idOf(peer)
    if (isSilent) {
      const error = new MeshError('ERR_LINK_CLOSED', `Peer ${peer} has stopped answering.`, { details: { peer } })
      for (const connection of this.#libp2p.getConnections(id)) connection.abort(error)
      return
    }
    const signal = AbortSignal.timeout(this.#limits.stopTimeout)
    await this.#libp2p.hangUp(id, { signal }).catch((cause: unknown) => {
      for (const connection of this.#libp2p.getConnections(id)) connection.abort(unreachable(peer, cause))
    })
  }

  async hangUpIfUnused(peer: string): Promise<void> {
    const id = this.#dialer.idOf(peer)
    const relaying = this.#libp2p
      .getConnections(id)
      .some(({ streams }) => streams.some(({ protocol }) => protocol.startsWith(RELAY_PROTOCOLS)))
    const tags = await this.#libp2p.peerStore.get(id).then(
      (known) => [...known.tags.keys()],
      () => []
    )
    if (relaying || tags.some((tag) => tag.startsWith(KEEP_ALIVE) || tag === RELAYED_TAG)) return
    await this.hangUp(peer)
  }

  learn(peer: string, addresses: readonly string[]): void {
    const direct = addresses.filter((address) => !isCircuit(address)).slice(0, MAX_LEARNED.direct)
    const multiaddrs = [...direct, ...addresses.filter(isCircuit).slice(0, MAX_LEARNED.relayed)].flatMap(parseLeniently)
    if (multiaddrs.length === 0 || peer === this.peer || !this.#dialer.isValid(peer)) return
    this.#libp2p.peerStore.merge(this.#dialer.idOf(peer), { multiaddrs }).catch(() => {})
  }

  connected(): string[] {
    return [...this.#connected]
  }

  isConnected(peer: string): boolean {
    return this.transportTo(peer) !== undefined
  }

  transportTo(peer: string): ConnectionTransport | undefined {
    const known = this.#transports.get(peer)
    if (known !== undefined || !this.#connected.has(peer)) return known
    const connection = this.#dialer.connection(this.#dialer.idOf(peer))
    if (connection === undefined) return undefined
    const transport = transportOf(connection.remoteAddr.toString())
    this.#transports.set(peer, transport)
    return transport
  }

  /** Called for a peer that was removed from the peer store. A member may be reachable only by a route that has worked. */
  forget(peer: string): void {
    if (!this.isMember(peer)) this.#routes.paths.forget(peer)
  }

  offers(peer: string): readonly ConnectionTransport[] {
    return [...new Set(this.#store.addressesOf(peer).map(transportOf))].sort((a, b) => rankOf(a) - rankOf(b))
  }

  connections(peer: string): OpenConnection[] {
    if (!this.#connected.has(peer)) return []
    const open = this.#libp2p.getConnections(this.#dialer.idOf(peer)).filter(({ status }) => status === 'open')
    return open.map((connection) => ({
      transport: transportOf(connection.remoteAddr.toString()),
      roundTrip: roundTripOf(connection)
    }))
  }

  receivedFrom(peer: string): number {
    return this.#monitor.receivedFrom(peer)
  }

  async sign(bytes: Uint8Array): Promise<Uint8Array> {
    return this.#identity.privateKey.sign(bytes)
  }

  verify(peer: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean> {
    return verifySignature(peer, bytes, signature)
  }

  #channel(stream: Stream, { remotePeer, remoteAddr }: Connection): StreamChannel {
    const peer = remotePeer.toString()
    const transport = transportOf(remoteAddr.toString())
    return new StreamChannel(stream, peer, transport, this.#limits.channelCloseTimeout, () => this.roundTrip(peer))
  }

  #mustRun(): void {
    if (this.#libp2p.status !== 'started') throw new MeshError('ERR_STOPPED', 'The host is not running')
  }

  async #stopInTime(): Promise<void> {
    this.#unwatch?.()
    this.#unwatch = undefined
    let timer: NodeJS.Timeout | undefined
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, this.#limits.stopTimeout)
    })
    // libp2p ignores `stop` while it is starting, so wait for the start first.
    const down = (async () => {
      await this.#starting?.catch(() => {})
      this.#races.stop()
      await stopLibp2p(this.#libp2p)
    })().catch(() => {})
    await Promise.race([down, late])
    clearTimeout(timer)
    this.#connected.clear()
    for (const connection of this.#libp2p.getConnections()) {
      connection.abort(new MeshError('ERR_STOPPED', 'The host has stopped'))
    }
  }
}

/** Extracts the `<address>: <error>` lines from libp2p's listen error, without its heading and stack traces. */
function failedAddresses(cause: unknown): string {
  const text = textOf(cause)
  const listed = [...text.matchAll(/^\s*(\/\S+): (?:Error: )?(.*)$/gm)].map(([, address, why]) => `${address}: ${why}`)
  return listed.length > 0 ? listed.join('; ') : text
}

function isCircuit(address: string): boolean {
  return address.includes('/p2p-circuit')
}
