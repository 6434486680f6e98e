import { HeaderDecoder } from '../../protocols/envelope/header-decoder.ts'
import { HeaderEncoder } from '../../protocols/envelope/header-encoder.ts'
import { MAX_VARINT } from '../../protocols/envelope/varint.ts'
import { MeshError } from '../../protocols/errors.ts'
import { ECHO_COST, FRAMING_VERSION, Kind, type Lane } from '../../protocols/framing/constants.ts'
import { decodeCredit, decodeHello, encodeCredit, encodeHello, type Hello } from '../../protocols/framing/messages.ts'
import type { Channel, ConnectionTransport } from '../base/ports.ts'
import { PendingPings } from './pending-pings.ts'
import { LinkReceiver, type LinkReceiverOwner } from './receiver.ts'
import { LinkSender } from './sender.ts'
import type { SenderOwner } from './sender-port.ts'
import type { Link, LinkHandler, LinkSecurity } from './types.ts'

export type LinkLimits = SenderOwner['limits'] & LinkReceiverOwner['limits']

/** What a link tells the table of links that made it. */
export interface LinkOwner extends SenderOwner, LinkReceiverOwner {
  readonly hello: Hello
  readonly limits: LinkLimits
  greeted(link: StreamLink, hello: Hello): void
  helloOf(peer: string): Hello | undefined
  linkClosed(link: StreamLink, error: Error | undefined): void
  slowConsumer(link: StreamLink): void
}

/** A link over one channel. The channel may come later (`attach`): what is sent before waits here, bounded. */
export class StreamLink implements Link {
  readonly peer: string
  readonly protocol: string
  readonly handler: LinkHandler
  readonly lane: Lane
  readonly direction: 'inbound' | 'outbound'
  /** The one that was asked for; undefined where any will do. */
  readonly transport: ConnectionTransport | undefined
  /** Undefined where hosts talk, and agents whose messages are protected as those of their hosts are. */
  readonly security: LinkSecurity | undefined
  /** The state of the binary header in each direction. */
  readonly encoder: HeaderEncoder
  readonly decoder: HeaderDecoder
  /** What the protocol keeps for this link. */
  state: unknown
  /** What causal order keeps for the peer; undefined while nothing in that order went over this link. */
  order: unknown
  greeted = false
  /** Monotonic ms when the channel came; from then on the peer owes its hello. Infinity before. */
  attachedAt = Number.POSITIVE_INFINITY
  /** Counted frames that had not left when the link closed. */
  unsent = 0
  /** The peer's hello. */
  remote: Hello | undefined
  /** What carries it, once it has a channel that tells. */
  carrier: ConnectionTransport | undefined

  readonly #owner: LinkOwner
  readonly #sender: LinkSender
  readonly #receiver: LinkReceiver
  readonly #echoes = new PendingPings()
  #channel: Channel | undefined

  constructor(
    owner: LinkOwner,
    handler: LinkHandler,
    peer: string,
    lane: Lane,
    direction: 'inbound' | 'outbound',
    transport?: ConnectionTransport,
    security?: LinkSecurity
  ) {
    this.#owner = owner
    this.security = security
    this.encoder = security?.encoder ?? new HeaderEncoder()
    this.decoder = security?.decoder ?? new HeaderDecoder(undefined, 0, owner.limits.maxFrame, false, peer)
    this.handler = handler
    this.peer = peer
    this.protocol = handler.protocol
    this.lane = lane
    this.direction = direction
    this.transport = transport
    this.#sender = new LinkSender(owner, this)
    this.#receiver = new LinkReceiver(owner, this, handler, (kind, body) => this.#control(kind, body))
    this.#sender.sendUrgent(Kind.hello, encodeHello(owner.hello))
  }

  /** What is known of whoever reads here: the peer's hello, or what it said on another link. */
  get reader(): Hello | undefined {
    return this.remote ?? this.#owner.helloOf(this.peer)
  }

  get closed(): boolean {
    return this.#sender.closed
  }

  /** False while nothing can have left yet. */
  get attached(): boolean {
    return this.#channel !== undefined
  }

  /** Whether what agents say passes here: only that has all the lanes. */
  get ofAgents(): boolean {
    return this.handler.lanes.includes('bulk')
  }

  /** Whether it passes here with priority. */
  get urgent(): boolean {
    return this.lane === 'control' && this.ofAgents
  }

  get writable(): boolean {
    return this.#sender.writable
  }

  /** Bytes waiting to leave. */
  get queued(): number {
    return this.#sender.queued
  }

  /** Whether something waits to leave, or somebody to send it. */
  get awaited(): boolean {
    return this.queued > 0 || this.#sender.awaited
  }

  /** Bytes of what was sent that have left; an overhead of some bytes a frame is left out. */
  get carried(): number {
    return this.#sender.carried
  }

  /** Likewise of what came. */
  get received(): number {
    return this.#receiver.credit.received
  }

  /** Monotonic ms when more was last to be sent than it could take. */
  get crowdedAt(): number {
    return this.#sender.crowdedAt
  }

  /** Somebody has more for it than its reader lets through. */
  crowd(): void {
    this.#sender.crowdedAt = this.#owner.turn.monotonic
  }

  /** Monotonic ms of the last bytes. */
  get heardAt(): number {
    return this.#receiver.heardAt
  }

  /** Monotonic ms since when an unfinished frame is held; -1: none. */
  get unfinishedSince(): number {
    return this.#receiver.unfinishedSince
  }

  /** Monotonic ms of the last frame in either direction. */
  get lastActive(): number {
    return Math.max(this.heardAt, this.#sender.activeAt)
  }

  /** True while something waits to leave, to be consumed, or to be answered. */
  get busy(): boolean {
    if (this.queued > 0 || this.#receiver.credit.outstanding > 0 || this.#echoes.awaited) return true
    return this.handler.busy?.(this) === true
  }

  attach(given: Channel): void {
    const channel = this.security?.secure(given) ?? given
    this.#channel = channel
    this.carrier = given.transport
    this.attachedAt = this.#owner.clock.monotonic()
    channel.onBytes = (chunk) => this.#receiver.push(chunk)
    channel.onDrain = () => this.#sender.unblocked()
    channel.onClose = (error) => this.#close(error)
    this.#sender.attach(channel)
  }

  // ---- sending -----------------------------------------------------------------------------------------------------

  send(kind: number, body: Uint8Array, counted: boolean): boolean {
    if (counted) return this.#sender.send(kind, body)
    this.#sender.sendUrgent(kind, body)
    return this.writable
  }

  /**
   * A frame that costs no credit and yet keeps its place behind what was sent before it. Never throws: it ends calls,
   * often from a timer. A peer that lets too many of them pile up loses its stream.
   */
  sendInOrder(kind: number, body: Uint8Array): void {
    this.#sender.sendInOrder(kind, body)
  }

  /** The buffer to encode into, between `begin` and `end`. */
  get buffer(): Buffer {
    return this.#sender.buffer
  }

  /** Starts a frame of at most `bound` body bytes in the batch being built; `kind` has COUNTED set or not. */
  begin(kind: number, bound: number): number {
    return this.#sender.begin(kind, bound)
  }

  /**
   * Ends the frame begun last. A `counted` frame costs credit; one that is not still keeps its place in the order.
   * Returns whether the sender may go on.
   */
  end(end: number, counted: boolean): boolean {
    return this.#sender.end(end, counted)
  }

  drained(): Promise<void> {
    return this.#sender.drained()
  }

  flush(): void {
    this.#sender.flush()
  }

  /**
   * Resolves with the ms until the peer has answered. `behind`: it does so once all that was sent before has come to it.
   * Rejects with `ERR_LINK_CLOSED`.
   */
  echo(behind = false): Promise<number> {
    if (this.#echoes.unanswered) this.abort(new MeshError('ERR_LIMIT', `${this.peer} answers no echo`))
    if (this.closed) return Promise.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} is closed`))
    const { body, answer } = this.#echoes.ask(this.#owner.clock.monotonic())
    if (behind) this.#sender.sendInOrder(Kind.echo, body)
    else this.#sender.sendUrgent(Kind.echo, body)
    return answer
  }

  /** The peer does not take what waits for it: said once a stall. */
  stalled(): void {
    this.#owner.slowConsumer(this)
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  consumed(bytes: number): void {
    const credit = this.#receiver.credit.consume(bytes)
    if (credit !== undefined) this.#sender.sendUrgent(Kind.credit, encodeCredit(credit))
  }

  /** What links say to each other. */
  #control(kind: number, body: Uint8Array): void {
    if (kind === Kind.credit) {
      this.#receiver.bear(1)
      this.#sender.granted(decodeCredit(body))
    } else if (kind === Kind.hello && !this.greeted) {
      this.#greet(decodeHello(body))
    } else if (kind === Kind.echo && body.length <= MAX_VARINT) {
      this.#receiver.bear(ECHO_COST)
      this.#sender.sendUrgent(Kind.echoed, body)
    } else if (kind === Kind.echoed) {
      this.#echoes.answered(body, this.#owner.clock.monotonic())
    } else if (kind !== Kind.padding) {
      throw new MeshError('ERR_PROTOCOL', `unexpected frame of kind ${kind}`)
    }
  }

  #greet(hello: Hello): void {
    if (hello.version !== FRAMING_VERSION) throw new MeshError('ERR_UNSUPPORTED', `framing version ${hello.version}`)
    this.greeted = true
    this.remote = hello
    this.#owner.greeted(this, hello)
    this.#sender.greeted(hello)
    this.handler.opened?.(this)
    this.flush()
  }

  // ---- ending ------------------------------------------------------------------------------------------------------

  abort(error: Error): void {
    if (this.closed) return
    this.#channel?.abort(error)
    this.#close(error)
  }

  /** Sends what waits, as far as credit allows, and closes in good order. */
  async close(): Promise<void> {
    if (this.closed) return
    this.#sender.finish()
    const channel = this.#channel
    this.#close(undefined)
    await channel?.close()
  }

  #close(error: Error | undefined): void {
    if (this.closed) return
    this.unsent = this.#sender.close(error)
    if (this.#echoes.awaited) this.#echoes.close(new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} closed`))
    this.#owner.linkClosed(this, error)
    this.handler.closed?.(this, error)
  }
}
