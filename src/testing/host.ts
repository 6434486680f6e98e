/** The simulated `Host`: dials, accepts connections and opens channels on the in-memory network. */

import { sha256 } from 'multiformats/hashes/sha2'
import { MeshError } from '../../protocols/errors.ts'
import { abortable, atMost } from '../base/deadline.ts'
import type {
  Channel,
  ConnectionTransport,
  Host,
  OpenConnection,
  OpenOptions,
  Timer,
  WaitOptions
} from '../base/ports.ts'
import { ConnectionCheck } from '../network/core/connection-check.ts'
import type { SimulatedChannel } from './channel.ts'
import { type Endpoint, SimulatedConnection } from './connection.ts'
import { SimulatedConnections } from './connections.ts'
import { addressOf, type Identity, parseAddress } from './identity.ts'
import { type Medium, pairOf } from './medium.ts'
import type { StoppableClock } from './time.ts'

/**
 * State shared by all hosts: every current or former host by PeerId, and the latest connection per transport and pair.
 */
export interface HostEnvironment {
  readonly medium: Medium
  readonly hosts: Map<string, SimulatedHost>
  /** Hosts by label. Unlike `hosts`, this tells clones apart. */
  readonly machines: Map<string, SimulatedHost>
  readonly connections: Map<string, SimulatedConnection>
}

/** The default of `limits.failureTimeout`. */
const FAILURE_TIMEOUT_MS = 5_000
/** The time between the attempts of `reconnect`. */
const REDIAL_MS = 1_000
const REFUSED = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })

type HostState = 'stopped' | 'online' | 'crashed' | 'silent'

/** One incarnation of a host. After a crash, a new instance with the same identity replaces it. */
export class SimulatedHost implements Host, Endpoint {
  onConnect: (peer: string) => void = () => {}
  onDisconnect: (peer: string) => void = () => {}
  onNetworkChange: () => void = () => {}
  roundTrip?: (peer: string) => number | undefined
  memberAddresses?: (peer: string) => readonly string[] | undefined
  /** Hook for the simulated broadcast. Called before `onConnect`. */
  onAttached: (peer: string) => void = () => {}
  onDetached: (peer: string) => void = () => {}

  readonly #environment: HostEnvironment
  readonly #identity: Identity
  readonly #clock: StoppableClock
  readonly #handlers = new Map<string, (channel: Channel) => void>()
  readonly #addressBook = new Map<string, readonly string[]>()
  /** The lists from member records that the address book has taken in. */
  readonly #announced = new WeakSet<readonly string[]>()
  readonly #connections = new SimulatedConnections()
  readonly #dialling = new Map<string, Promise<SimulatedConnection | 'refused'>>()
  /** The pending calls of `reconnect`, and the unanswered dials. */
  readonly #reconnecting = new Set<{ readonly peer: string; resolve(outcome: 'connected'): void }>()
  readonly #check: ConnectionCheck<SimulatedConnection>
  #state: HostState = 'stopped'

  constructor(environment: HostEnvironment, identity: Identity, clock: StoppableClock) {
    this.#environment = environment
    this.#identity = identity
    this.#clock = clock
    this.#check = new ConnectionCheck({
      clock,
      failureTimeout: FAILURE_TIMEOUT_MS,
      probe: (connection, done, isRoutine) => connection.probe(this, (answer) => done(isRoutine ? {} : answer)),
      received: (connection) => connection.receivedBy(this),
      roundTrip: (peer) => this.roundTrip?.(peer),
      abort: (connection) => connection.abort(this, 'the peer answers only on another connection')
    })
  }

  get peer(): string {
    return this.#identity.peer
  }

  get label(): string {
    return this.#identity.label
  }

  get online(): boolean {
    return this.#state === 'online'
  }

  /** Whether the host has stopped without a crash. */
  get stopped(): boolean {
    return this.#state === 'stopped'
  }

  addresses(): string[] {
    return this.online ? [addressOf(this.#identity, this.#environment.medium.moves(this.label))] : []
  }

  async start(): Promise<void> {
    if (this.#state === 'stopped') this.#state = 'online'
  }

  async stop(): Promise<void> {
    if (!this.online) return
    this.#state = 'stopped'
    for (const connection of this.#connections.all()) connection.hangUp(this)
  }

  /** Stops this incarnation's timers and traffic. With `silent`, peers receive no connection reset. */
  crash(silent: boolean): void {
    this.#state = silent ? 'silent' : 'crashed'
    this.#clock.stop()
    for (const connection of this.#connections.all()) connection.vanish(this, silent)
  }

  forgetConnections(): void {
    if (this.online) for (const connection of this.#connections.all()) connection.forget(this)
  }

  whenRunning(fn: () => void): void {
    this.#clock.whenRunning(fn)
  }

  handle(protocol: string, accept: (channel: Channel) => void): void {
    if (this.#handlers.has(protocol))
      throw new MeshError('ERR_ALREADY_REGISTERED', `Protocol ${protocol} already has a handler.`)
    this.#handlers.set(protocol, accept)
  }

  acceptor(protocol: string): ((channel: SimulatedChannel) => void) | undefined {
    return this.#handlers.get(protocol)
  }

  async open(peer: string, protocol: string, options: OpenOptions = {}): Promise<Channel> {
    const connection = await this.#connect(peer, options)
    const opening = connection.open(this, protocol)
    try {
      return await abortable(opening, options.signal)
    } catch (error) {
      opening.then(
        (channel) => channel.abort(error as Error),
        () => undefined
      )
      throw error instanceof MeshError && error.code === 'ERR_LINK_CLOSED' ? unreachable(peer, error.message) : error
    }
  }

  async dial(target: string | readonly string[], options: WaitOptions = {}): Promise<string> {
    if (typeof target !== 'string') {
      return Promise.any(target.map((each) => this.dial(each, options))).catch(({ errors }) =>
        Promise.reject(errors[0])
      )
    }
    const peer = target.startsWith('/') ? this.#peerAt(target) : target
    await this.#connect(peer, options)
    return peer
  }

  async reconnect(peer: string, signal: WaitOptions['signal']): Promise<'connected' | 'refused'> {
    const { promise, resolve } = Promise.withResolvers<'connected' | 'refused'>()
    const waiter = { peer, resolve }
    let timer: Timer | undefined
    const attempt = (): void => {
      timer = this.#clock.after(REDIAL_MS, attempt)
      if (this.#usable(peer) !== undefined) resolve('connected')
      else if (this.online) {
        this.#dial(peer, this.#defaultTransport(peer)).then(
          (outcome) => outcome === 'refused' && resolve(outcome),
          () => undefined
        )
      }
    }
    this.#reconnecting.add(waiter)
    if (!signal?.aborted) attempt()
    try {
      return await abortable(promise, signal)
    } finally {
      timer?.cancel()
      this.#reconnecting.delete(waiter)
    }
  }

  async hangUp(peer: string): Promise<void> {
    for (const connection of this.#connections.to(peer)) connection.hangUp(this)
  }

  hangUpIfUnused(peer: string): Promise<void> {
    return this.hangUp(peer)
  }

  learn(peer: string, addresses: readonly string[]): void {
    // A real host keeps the addresses that it has learnt, so an outdated one does not hide a newer one.
    const isOutdated = parseAddress(addresses[0]).moves < parseAddress(this.#addressOf(peer)).moves
    if (addresses.length > 0 && !isOutdated) this.#addressBook.set(peer, [...addresses])
  }

  /** The address that was learnt last. A member's record counts once, so it does not hide the address of a clone. */
  #addressOf(peer: string): string | undefined {
    const announced = this.memberAddresses?.(peer)
    if (announced !== undefined && !this.#announced.has(announced)) {
      this.#announced.add(announced)
      this.learn(peer, announced)
    }
    return this.#addressBook.get(peer)?.[0]
  }

  connected(): string[] {
    return this.#connections.peers()
  }

  isConnected(peer: string): boolean {
    return this.#connections.get(peer) !== undefined
  }

  transportTo(peer: string): ConnectionTransport | undefined {
    return this.#connections.get(peer)?.transport
  }

  offers(peer: string): readonly ConnectionTransport[] {
    return this.#addressOf(peer) !== undefined ? this.#environment.medium.conditions.transports : []
  }

  connections(peer: string): OpenConnection[] {
    return this.#connections.to(peer).map(({ transport }) => ({ transport, roundTrip: undefined }))
  }

  receivedFrom(peer: string): number {
    return this.#connections.to(peer).reduce((sum, connection) => sum + connection.receivedBy(this), 0)
  }

  /** The connection to a peer, for the simulated network's own messages. */
  connectionTo(peer: string): SimulatedConnection | undefined {
    return this.#connections.get(peer)
  }

  /** A keyed hash stands in for a signature. `verify` looks up the signer's secret in the simulation. */
  async sign(bytes: Uint8Array): Promise<Uint8Array> {
    return keyedHash(this.#identity.secret, bytes)
  }

  async verify(peer: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean> {
    const signer = this.#environment.hosts.get(peer)
    if (signer === undefined) return false
    return Buffer.compare(keyedHash(signer.#identity.secret, bytes), signature) === 0
  }

  /** A host that stopped or crashed during its dial drops the resulting connection. */
  attached(connection: SimulatedConnection): void {
    if (!this.online) {
      if (this.#state === 'stopped') connection.hangUp(this)
      else connection.vanish(this, this.#state === 'silent')
      return
    }
    const { peer, label } = connection.peerOf(this)
    // A peer's kernel resets a connection that it no longer has, unless a router drops the packets.
    const former = this.#connections
      .to(peer)
      .find(
        (other) => !other.forgotten && other.transport === connection.transport && other.peerOf(this).label === label
      )
    if (former !== connection) former?.lose(this, 'the peer reconnected')
    const first = !this.isConnected(peer)
    this.#connections.add(peer, connection)
    this.#check.opened(peer, connection, connection.directionAt(this))
    this.learn(peer, this.#environment.machines.get(label)?.addresses() ?? [])
    for (const waiter of this.#reconnecting) if (waiter.peer === peer) waiter.resolve('connected')
    if (!first) return
    this.onAttached(peer)
    this.onConnect(peer)
  }

  detached(connection: SimulatedConnection): void {
    const { peer } = connection.peerOf(this)
    if (!this.#connections.delete(peer, connection)) return
    this.#check.closed(peer, connection)
    if (this.isConnected(peer)) {
      // The peer has missed the announcements on the dead connection.
      if (connection.forgotten) this.onAttached(peer)
      return
    }
    this.onDetached(peer)
    this.onDisconnect(peer)
  }

  #peerAt(address: string): string {
    const { label, peer: expected } = parseAddress(address)
    const host = this.#environment.machines.get(label)
    if (host === undefined) throw unreachable(address, 'no such address')
    if (expected !== undefined && expected !== host.peer)
      throw unreachable(address, `the address belongs to ${host.peer}`)
    this.learn(host.peer, [address])
    return host.peer
  }

  async #connect(peer: string, { transport: wanted, signal }: OpenOptions): Promise<SimulatedConnection> {
    if (!this.online) throw new MeshError('ERR_STOPPED', 'The host is not started.')
    if (peer === this.peer) throw unreachable(peer, 'a host cannot dial itself')
    const connection = this.#usable(peer, wanted)
    if (connection !== undefined) return abortable(Promise.resolve(connection), signal)
    const { transports } = this.#environment.medium.conditions
    const transport = wanted ?? this.#defaultTransport(peer)
    if (!transports.includes(transport)) throw unreachable(peer, `the peer does not offer ${transport}`)
    const flight = `${transport} ${peer}`
    const dialling = this.#dialling.get(flight) ?? this.#dial(peer, transport)
    this.#dialling.set(flight, dialling)
    // Later callers do not join a dial that one caller has given up.
    const outcome = await abortable(dialling, signal).finally(() => {
      if (this.#dialling.get(flight) === dialling) this.#dialling.delete(flight)
    })
    if (outcome === 'refused') throw unreachable(peer, 'connection refused', { cause: REFUSED })
    return outcome
  }

  /** A real host dials all of a peer's addresses, so it gets the first transport that passes. */
  #defaultTransport(peer: string): ConnectionTransport {
    const { medium, hosts } = this.#environment
    const { transports } = medium.conditions
    return (
      transports.find((transport) => medium.carries(transport, this.label, hosts.get(peer)?.label)) ?? transports[0]!
    )
  }

  /** A connection that is open as far as this host can tell. */
  #usable(peer: string, transport?: ConnectionTransport): SimulatedConnection | undefined {
    const connection = this.#connections.get(peer, transport)
    return connection?.over && !connection.forgotten ? undefined : connection
  }

  /** Simulates one round trip for the key exchange, then establishes the connection. */
  async #dial(peer: string, transport: ConnectionTransport): Promise<SimulatedConnection | 'refused'> {
    const { medium, hosts, machines, connections } = this.#environment
    if (this.#addressOf(peer) === undefined) throw unreachable(peer, 'no address known')
    const to = hosts.get(peer)?.label
    await this.#elapse(2 * medium.latency(this.label, to) + medium.retransmissions(0, this.label, to))
    const address = parseAddress(this.#addressOf(peer))
    const addressed = machines.get(address.label)
    const listener = addressed?.peer === peer ? addressed : hosts.get(peer)
    if (
      listener === undefined ||
      listener.#state === 'silent' ||
      listener.#clock.paused ||
      address.moves !== medium.moves(listener.label) ||
      !medium.carries(transport, this.label, listener.label) ||
      medium.isCut(this.label, listener.label) ||
      medium.isCut(listener.label, this.label)
    ) {
      // A real dial repeats its first packet, so it does not hang on once another one has got through.
      const { promise, resolve } = Promise.withResolvers<'connected'>()
      const waiter = { peer, resolve }
      this.#reconnecting.add(waiter)
      await atMost(promise, this.#clock, medium.conditions.timeout)
      this.#reconnecting.delete(waiter)
      const established = this.#usable(peer, transport)
      if (established !== undefined) return established
      throw unreachable(peer, 'no answer')
    }
    await this.#elapse(medium.latency(this.label, listener.label))
    if (!listener.online) return 'refused'
    if (!this.online) throw new MeshError('ERR_STOPPED', 'The host was stopped during the dial.')
    const pair = `${transport} ${pairOf(this.label, listener.label)}`
    let connection = connections.get(pair)
    if (connection === undefined || connection.over) {
      connection = new SimulatedConnection(medium, transport, this, listener)
      connections.set(pair, connection)
      connection.establish()
    }
    await connection.attached(this).catch((error: Error) => {
      throw unreachable(peer, error.message)
    })
    return connection
  }

  #elapse(ms: number): Promise<void> {
    return new Promise((resolve) => this.#clock.after(ms, resolve))
  }
}

function unreachable(target: string, reason: string, options?: ErrorOptions): MeshError {
  return new MeshError('ERR_PEER_UNREACHABLE', `cannot reach ${target}: ${reason}`, options)
}

function keyedHash(secret: Uint8Array, bytes: Uint8Array): Uint8Array {
  const { digest } = sha256.digest(Buffer.concat([secret, bytes])) as { digest: Uint8Array }
  return digest
}
