/** A simulated connection between two hosts: one pipe per direction, with channels multiplexed over them. */

import { MeshError } from '../../protocols/errors.ts'
import type { ConnectionTransport, Timer } from '../base/ports.ts'
import type { ProbeAnswer } from '../network/core/connection-check.ts'
import { type Carrier, SimulatedChannel } from './channel.ts'
import type { Medium } from './medium.ts'
import { type Arrival, Multiplexer, type Stream } from './multiplexer.ts'
import { Pipe } from './pipe.ts'

/** The initial Yamux window. */
const MIN_WINDOW_BYTES = 256 * 1_024
/** Nominal sizes for the count of received bytes. They use no bandwidth. */
const HEADER_BYTES = 12
const HANDSHAKE_BYTES = 256
/** Added to the round trip when sizing a window, for the turns that a write waits. */
const QUEUEING_MS = 30
/** How long a host keeps a connection that gets no answers, as with Linux's default `tcp_retries2`. */
const HALF_OPEN_MS = 15 * 60_000

/** What a connection needs from the host at each end. */
export interface Endpoint {
  readonly label: string
  readonly peer: string
  /** Runs `fn` now or, if the host is paused, when it resumes. */
  whenRunning(fn: () => void): void
  acceptor(protocol: string): ((channel: SimulatedChannel) => void) | undefined
  connections(peer: string): readonly unknown[]
  /** Called when this host sees the connection open. */
  attached(connection: SimulatedConnection): void
  /** Called when this host sees the connection close. */
  detached(connection: SimulatedConnection): void
}

/** One host's half of a connection: its outgoing pipe and its channel ends. */
class Side implements Carrier {
  readonly host: Endpoint
  readonly pipe: Pipe
  readonly multiplexer: Multiplexer
  readonly channels = new Set<SimulatedChannel>()
  readonly attached = Promise.withResolvers<void>()
  up = false
  /** The bytes from this side that have arrived. */
  delivered = 0
  readonly #medium: Medium
  readonly #to: Endpoint

  constructor(medium: Medium, transport: ConnectionTransport, host: Endpoint, to: Endpoint) {
    this.#medium = medium
    this.host = host
    this.#to = to
    this.pipe = new Pipe(medium, transport, host.label, to.label)
    this.multiplexer = new Multiplexer(this.pipe, (time, fn) => medium.time.at(time, () => host.whenRunning(fn)))
    this.attached.promise.catch(() => undefined)
  }

  /** Twice the bandwidth-delay product, so that the pipe stays busy while a window update travels. */
  get window(): number {
    const { rate } = this.pipe
    if (rate === Number.POSITIVE_INFINITY) return MIN_WINDOW_BYTES
    const delay = this.#medium.longestRoundTrip(this.host.label, this.#to.label) + QUEUEING_MS
    return Math.max(MIN_WINDOW_BYTES, (2 * rate * delay) / 1_000)
  }

  carry(stream: Stream, event: string, protocol: string, bytes: Uint8Array | undefined, arrive: Arrival): void {
    this.multiplexer.send(stream, bytes, (piece) => this.#arrive(event, protocol, piece, arrive))
  }

  signal(event: string, protocol: string, arrive: () => void): void {
    this.pipe.send(0, () => this.#arrive(event, protocol, undefined, arrive))
  }

  #arrive(event: string, protocol: string, piece: Uint8Array | undefined, arrive: Arrival): void {
    this.#medium.trace.add(this.#medium.time.now, this.host.label, this.#to.label, event, protocol, piece)
    this.delivered += HEADER_BYTES + (piece?.length ?? 0)
    this.#to.whenRunning(() => arrive(piece))
  }

  isBacklogged(stream: Stream): boolean {
    return this.multiplexer.isBacklogged(stream)
  }

  splitAt(bytes: number): number {
    const { random, conditions } = this.#medium
    if (bytes < 2 || conditions.fragmentation === 0 || random() >= conditions.fragmentation) return 0
    return 1 + Math.floor(random() * (bytes - 1))
  }

  forget(channel: SimulatedChannel, failed: boolean): void {
    this.channels.delete(channel)
    if (failed) this.multiplexer.discard(channel)
  }
}

/** The broadcast's stream in each multiplexer. */
const BROADCAST: Stream = {}

/** The two sides observe the opening and the closing at different times. */
export class SimulatedConnection {
  readonly transport: ConnectionTransport
  readonly #medium: Medium
  readonly #dialler: Side
  readonly #listener: Side
  #over = false
  #forgotten = false
  #stalled: Timer | undefined

  constructor(medium: Medium, transport: ConnectionTransport, dialler: Endpoint, listener: Endpoint) {
    this.#medium = medium
    this.transport = transport
    this.#dialler = new Side(medium, transport, dialler, listener)
    this.#listener = new Side(medium, transport, listener, dialler)
  }

  /** True once either side has abandoned the connection. A later dial creates a new one. */
  get over(): boolean {
    return this.#over
  }

  /** True if a router drops the connection's packets. A host that still has the connection cannot tell. */
  get forgotten(): boolean {
    return this.#forgotten
  }

  /** The listener sees the connection immediately, and the dialler after one network delay. */
  establish(): void {
    this.#listener.signal('connect', '-', () => this.#attach(this.#dialler))
    this.#attach(this.#listener)
  }

  /** Resolves when this host sees the connection open. Rejects if it closes first. */
  attached(host: Endpoint): Promise<void> {
    return this.#near(host).attached.promise
  }

  /** The host at the other end. */
  peerOf(host: Endpoint): Endpoint {
    return this.#far(host).host
  }

  directionAt(host: Endpoint): 'inbound' | 'outbound' {
    return host === this.#dialler.host ? 'outbound' : 'inbound'
  }

  /** The bytes that have reached this host, including the handshake. */
  receivedBy(host: Endpoint): number {
    return HANDSHAKE_BYTES + this.#far(host).delivered
  }

  /** Asks the other host how many connections it has with this one. */
  probe(host: Endpoint, done: (answer: ProbeAnswer) => void): void {
    const [near, far] = [this.#near(host), this.#far(host)]
    near.signal('ping', '-', () => {
      const connections = far.host.connections(host.peer).length
      if (far.up) far.signal('pong', '-', () => done({ connections }))
    })
  }

  /** Opens a channel. Resolves with the local end once the remote host has accepted. */
  open(host: Endpoint, protocol: string): Promise<SimulatedChannel> {
    const [near, far] = [this.#near(host), this.#far(host)]
    const opened = Promise.withResolvers<SimulatedChannel>()
    const channel = new SimulatedChannel(near, far.host.peer, protocol, 'outbound')
    channel.onClose = (error) => opened.reject(error ?? gone(`closed while opening ${protocol}`))
    near.channels.add(channel)
    near.signal('open', protocol, () => {
      const accept = far.host.acceptor(protocol)
      const answer = (event: string, then: () => void) => far.signal(event, protocol, then)
      if (accept === undefined) {
        answer('refuse', () =>
          channel.end(new MeshError('ERR_UNSUPPORTED', `${far.host.label} does not support ${protocol}.`))
        )
        return
      }
      const remote = new SimulatedChannel(far, near.host.peer, protocol, 'inbound')
      SimulatedChannel.join(channel, remote)
      far.channels.add(remote)
      answer('accept', () => {
        opened.resolve(channel)
      })
      accept(remote)
    })
    return opened.promise
  }

  /** Sends a simulator control message outside any channel. */
  carry(from: Endpoint, event: string, protocol: string, arrive: () => void): void {
    this.#near(from).signal(event, protocol, arrive)
  }

  /** Sends a broadcast message, taking turns with the channels. Calls `arrive` after its last byte. */
  transfer(from: Endpoint, bytes: Uint8Array, arrive: () => void): void {
    let missing = bytes.length
    this.#near(from).multiplexer.send(BROADCAST, bytes, (piece) => {
      this.#near(from).delivered += piece!.length
      missing -= piece!.length
      if (missing === 0) this.peerOf(from).whenRunning(arrive)
    })
  }

  /** The broadcast's bytes that wait for bandwidth. */
  unsent(from: Endpoint): number {
    return this.#near(from).multiplexer.unsent(BROADCAST)
  }

  /** Closes gracefully. The other side sees the close after the channels' data. The broadcast's queue is lost. */
  hangUp(host: Endpoint): void {
    this.#over = true
    const [near, far] = [this.#near(host), this.#far(host)]
    near.multiplexer.discard(BROADCAST)
    near.multiplexer.flush(() =>
      near.signal('hang-up', '-', () => {
        this.#detach(far)
        this.#silence()
      })
    )
    this.#detach(near)
  }

  /** Breaks the connection for this host only. */
  lose(host: Endpoint, reason: string): void {
    this.#over = true
    this.#detach(this.#near(host), gone(reason))
  }

  /** Breaks the connection, and sends the other host a reset. */
  abort(host: Endpoint, reason: string): void {
    const far = this.#far(host)
    this.lose(host, reason)
    far.pipe.shut()
    this.#near(host).signal('reset', '-', () => this.#detach(far, gone('reset by the peer')))
  }

  /** Resets the connection for this host. The other host keeps it, and hears nothing more on it. */
  forget(host: Endpoint): void {
    this.#over = this.#forgotten = true
    this.#silence()
    // A dial that is still in progress fails at its own timeout.
    this.#giveUpLater(this.#far(host).up ? HALF_OPEN_MS : undefined)
    host.whenRunning(() => this.lose(host, 'reset by a router'))
  }

  /**
   * Handles a host crash. The other side receives a reset, unless `silent` simulates the loss of the whole machine.
   * Then it notices only at the timeout.
   */
  vanish(host: Endpoint, silent: boolean): void {
    this.#over = true
    const [near, far] = [this.#near(host), this.#far(host)]
    near.up = false
    far.pipe.shut()
    if (silent) {
      near.pipe.shut()
      this.#giveUpLater()
    } else near.signal('reset', '-', () => this.#detach(far, gone('the remote process exited')))
    near.pipe.refuse()
  }

  /** Starts the timeout after which both sides abandon a partitioned connection. */
  stall(): void {
    this.#stalled ??= this.#giveUpLater()
  }

  recover(): void {
    this.#stalled?.cancel()
    this.#stalled = undefined
    this.#dialler.pipe.recover()
    this.#listener.pipe.recover()
  }

  #near(host: Endpoint): Side {
    return host === this.#dialler.host ? this.#dialler : this.#listener
  }

  #far(host: Endpoint): Side {
    return host === this.#dialler.host ? this.#listener : this.#dialler
  }

  #attach(side: Side): void {
    side.up = true
    side.host.attached(this)
    if (side.up) side.attached.resolve()
  }

  #detach(side: Side, error?: Error): void {
    side.attached.reject(error ?? gone('hung up'))
    if (!side.up) return
    side.up = false
    for (const channel of [...side.channels]) channel.end(error)
    side.host.detached(this)
  }

  #giveUpLater(ms = this.#medium.conditions.timeout): Timer {
    const { time } = this.#medium
    return time.at(time.now + ms, () => {
      this.#over = true
      this.#silence()
      for (const side of [this.#dialler, this.#listener])
        side.host.whenRunning(() => this.#detach(side, gone('timed out')))
    })
  }

  #silence(): void {
    this.#dialler.pipe.shut()
    this.#listener.pipe.shut()
  }
}

function gone(reason: string): MeshError {
  return new MeshError('ERR_LINK_CLOSED', `Connection lost: ${reason}.`)
}
