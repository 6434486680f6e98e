/** A link: one framed, flow-controlled stream to a peer for one protocol and lane. */

import { MAX_VARINT } from '../../protocols/envelope/bytes/varint.ts'
import { HeaderDecoder } from '../../protocols/envelope/header/header-decoder.ts'
import { HeaderEncoder } from '../../protocols/envelope/header/header-encoder.ts'
import { MeshError } from '../../protocols/errors.ts'
import { ECHO_COST, Kind, type Lane } from '../../protocols/framing/constants.ts'
import {
  decodeCredit,
  decodeHello,
  decodeProgress,
  encodeCredit,
  encodeHello,
  type Hello
} from '../../protocols/framing/messages.ts'
import { MinRoundTrip, type WindowBudget } from '../base/core/flow/adaptive-window.ts'
import type { Channel, ConnectionTransport } from '../base/ports.ts'
import { LinkReceiver, type LinkReceiverOwner } from './flow/receiver.ts'
import { LinkSender } from './flow/sender.ts'
import type { SenderOwner } from './flow/sender-port.ts'
import { PendingPings } from './pending-pings.ts'
import { LinkProgress, type ProgressOwner } from './progress.ts'
import type { Reconnections } from './resumption/reconnections.ts'
import { ResumableChannel } from './resumption/resumable-channel.ts'
import type { Link, LinkHandler, LinkSecurity, WindowSizing } from './types.ts'

export type LinkLimits = SenderOwner['limits'] & LinkReceiverOwner['limits'] & ProgressOwner['limits']

/** The link table, as seen by a link. */
export interface LinkOwner extends SenderOwner, LinkReceiverOwner, WindowSizing {
  readonly hello: Hello
  readonly limits: LinkLimits
  readonly reconnections: Pick<Reconnections, 'canResume' | 'isReconnecting' | 'contactWith' | 'isSteady'>
  greeted(link: StreamLink, hello: Hello): void
  helloOf(peer: string): Hello | undefined
  linkClosed(link: StreamLink, error: Error | undefined): void
  slowConsumer(link: StreamLink): void
  movedAt(peer: string): number
  readonly isCrowded: boolean
  linksOf(peer: string): Iterable<StreamLink>
}

/** Frames sent before `attach` supplies the channel wait in a bounded queue. */
export class StreamLink implements Link {
  readonly peer: string
  readonly protocol: string
  readonly handler: LinkHandler
  readonly lane: Lane
  readonly direction: 'inbound' | 'outbound'
  /** The requested transport. Undefined means any. */
  readonly transport: ConnectionTransport | undefined
  /** Whether it is the second link of its lane, which keeps two kinds of traffic from waiting for each other. */
  secondary = false
  /** Agent-to-agent protection. Undefined if the link relies on the connection's encryption. */
  readonly security: LinkSecurity | undefined
  /** Header compression state for each direction. */
  readonly encoder: HeaderEncoder
  readonly decoder: HeaderDecoder
  readonly progress: LinkProgress
  /** Owned by the protocol handler. */
  state: unknown
  /** Owned by causal ordering. Undefined until the link carries an ordered message. */
  order: unknown
  greeted = false
  retired = false
  /** Monotonic time of `attach`, which starts the hello timeout. Infinity until then. */
  attachedAt = Number.POSITIVE_INFINITY
  /** Counted frames that were unsent when the link closed. */
  unsent = 0
  /** The peer's hello. */
  remote: Hello | undefined
  /** The actual transport, if the channel reports it. */
  carrier: ConnectionTransport | undefined
  /** Set if the link outlives its connection. */
  resumable: ResumableChannel | undefined

  readonly #owner: LinkOwner
  readonly #sender: LinkSender
  readonly #receiver: LinkReceiver
  readonly #pings = new PendingPings()
  #channel: Channel | undefined
  #roundTrip: MinRoundTrip | undefined
  #suspendedUntil = Number.NEGATIVE_INFINITY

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
    this.decoder = security?.decoder ?? new HeaderDecoder('stream', owner.limits.maxFrame, peer)
    this.handler = handler
    this.peer = peer
    this.protocol = handler.protocol
    this.lane = lane
    this.direction = direction
    this.transport = transport
    this.progress = new LinkProgress(owner, this)
    this.#sender = new LinkSender(owner, this)
    this.#receiver = new LinkReceiver(owner, this, handler, (kind, body) => this.#control(kind, body))
    this.#sender.sendUrgent(Kind.hello, encodeHello(owner.hello))
  }

  /** The peer's hello, from this link or an earlier one. */
  get reader(): Hello | undefined {
    return this.remote ?? this.#owner.helloOf(this.peer)
  }

  get closed(): boolean {
    return this.#sender.closed
  }

  /** While false, nothing has been transmitted. */
  get attached(): boolean {
    return this.#channel !== undefined
  }

  /** For a link that has yet to open, this is what the peer's earlier links have shown. */
  get canResume(): boolean {
    if (this.attached) return this.resumable !== undefined
    return this.handler.resumable === true && this.#owner.reconnections.canResume(this.peer)
  }

  get isSuspended(): boolean {
    if (this.attached) return this.resumable?.isSuspended === true
    return !this.closed && this.handler.resumable === true && this.#owner.reconnections.isReconnecting(this.peer)
  }

  /** Whether the link is suspended, or will be unless its peer is heard soon. */
  get isInterrupted(): boolean {
    if (!this.canResume || this.closed) return false
    if (this.isSuspended || this.resumable?.isStalled === true) return true
    // Unlike the state `silent`, this includes a link that is still dialling.
    return this.#owner.reconnections.contactWith(this.peer)?.isSilent(this.now()) === true
  }

  /** See `Reconnections.isSteady`. */
  get isSteady(): boolean {
    return this.#owner.reconnections.isSteady(this.peer)
  }

  /** The last monotonic time at which the link was suspended. Timeouts start again from it. */
  get suspendedUntil(): number {
    return this.isSuspended ? this.now() : this.#suspendedUntil
  }

  get isDelivered(): boolean | undefined {
    return this.resumable && this.resumable.kept + this.queued + this.unsent === 0
  }

  /** The bytes that are unsent, unacknowledged or part of an incomplete frame. */
  get kept(): number {
    return this.queued + this.held + (this.resumable?.kept ?? 0)
  }

  /** Whether the link carries agent traffic. Only those protocols have a bulk lane. */
  get carriesAgentTraffic(): boolean {
    return this.handler.lanes.includes('bulk')
  }

  /** Whether the link carries high-priority agent traffic. */
  get urgent(): boolean {
    return this.lane === 'control' && this.carriesAgentTraffic
  }

  get writable(): boolean {
    return this.#sender.writable
  }

  /** Unsent bytes. */
  get queued(): number {
    return this.#sender.queued
  }

  /** Whether data is queued or a sender is waiting for capacity. */
  get awaited(): boolean {
    return this.queued > 0 || this.#sender.awaited
  }

  /** Counted bytes sent, excluding framing. */
  get carried(): number {
    return this.#sender.carried
  }

  /** Counted bytes received, excluding framing. */
  get received(): number {
    return this.#receiver.credit.received
  }

  /** Whether unconsumed frames hold so much credit that the peer may have to wait for more. */
  get lowOnCredit(): boolean {
    return this.#receiver.credit.low
  }

  /** Monotonic time at which the link was last saturated. */
  get crowdedAt(): number {
    return this.#sender.crowdedAt
  }

  /** Whether a window at either end holds some of its node's budget. */
  get grown(): boolean {
    return this.#receiver.credit.grown || (this.remote !== undefined && this.#sender.hasMoreCreditThan(this.remote))
  }

  /** See `ReceiveCredit.peakGrowth`. */
  get peakGrowth(): number {
    return this.#receiver.credit.peakGrowth
  }

  /** The open links with the same peer, protocol and direction, including this one. */
  *siblings(): Generator<StreamLink> {
    for (const link of this.#owner.linksOf(this.peer)) {
      if (link.protocol === this.protocol && link.direction === this.direction) yield link
    }
  }

  /** Marks the link as saturated because a sender is blocked by its receiver. Its frames no longer wait for others. */
  markSaturated(): void {
    this.#sender.crowdedAt = this.#owner.iteration.monotonic
    this.#sender.expedite()
  }

  /** Monotonic time of the last read. */
  get heardAt(): number {
    return this.#receiver.heardAt
  }

  /** All bytes given to the channel. */
  get written(): number {
    return this.#sender.written
  }

  /** All bytes received, including those that are `held`. */
  get read(): number {
    return this.#receiver.bytes + (this.security?.held ?? 0)
  }

  /** The received bytes of an incomplete frame. */
  get held(): number {
    return this.#receiver.held + (this.security?.held ?? 0)
  }

  /** Monotonic ms of the last frame in either direction. */
  get lastActive(): number {
    return Math.max(this.heardAt, this.#sender.activeAt)
  }

  /** True while any frame is unsent, unconsumed or unanswered. */
  get busy(): boolean {
    if (this.queued > 0 || this.#receiver.credit.outstanding > 0 || this.#pings.awaited) return true
    return this.handler.busy?.(this) === true
  }

  attach(given: Channel): void {
    const channel =
      this.security?.secure(given, () => (this.isInterrupted ? this.now() : this.#suspendedUntil)) ?? given
    this.#channel = channel
    this.carrier = given.transport
    if (given instanceof ResumableChannel) {
      this.resumable = given
      given.onResume = () => this.#resumed(given)
    }
    this.attachedAt = this.#owner.clock.monotonic()
    this.progress.opened()
    channel.onBytes = (chunk) => this.#receiver.push(chunk)
    // Progress is measured below a secure channel, whose records take seconds on a slow link.
    const parse = given.onBytes
    given.onBytes = (chunk) => {
      if (this.closed) return
      const { length } = chunk
      this.#receiver.heard()
      parse(chunk)
      this.progress.received(length, this.heardAt)
    }
    channel.onDrain = () => this.#sender.unblocked()
    channel.onClose = (error) => {
      this.#receiver.finish()
      this.#close(error)
    }
    this.#sender.attach(channel)
  }

  #resumed({ transport }: Channel): void {
    if (this.closed) return
    this.carrier = transport
    this.#suspendedUntil = this.now()
    this.#roundTrip = undefined
    this.#receiver.heard()
    this.progress.resumed()
    this.handler.resumed?.(this)
  }

  overdue(): void {
    if (!this.closed) this.handler.overdue?.(this)
  }

  // ---- sending -----------------------------------------------------------------------------------------------------

  send(kind: number, body: Uint8Array, counted: boolean): boolean {
    if (counted) return this.#sender.send(kind, body)
    this.#sender.sendUrgent(kind, body)
    return this.writable
  }

  sendCompact(kind: number, start: Uint8Array, body: Uint8Array, expansion: number): boolean {
    return this.#sender.sendCompact(kind, start, body, expansion)
  }

  /**
   * Sends a frame in order without using credit. Never throws, since timers use it to end calls. The link is aborted if
   * too many such frames queue up.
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

  /** Finishes the current frame. Only a `counted` frame uses credit. Returns whether the link is still writable. */
  end(end: number, counted: boolean): boolean {
    return this.#sender.end(end, counted)
  }

  drained(): Promise<void> {
    return this.#sender.drained()
  }

  flush(): void {
    this.#sender.flushAll()
  }

  /**
   * Pings the peer and resolves with the round-trip time in ms. With `behind`, the ping follows all queued frames.
   * Rejects with `ERR_LINK_CLOSED`.
   */
  echo(behind = false): Promise<number> {
    if (this.#pings.unanswered) this.abort(new MeshError('ERR_LIMIT', `${this.peer} does not answer pings`))
    if (this.closed) return Promise.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} is closed`))
    const { body, answer } = this.#pings.ask(this.#owner.clock.monotonic())
    if (behind) this.#sender.sendInOrder(Kind.echo, body)
    else this.#sender.sendUrgent(Kind.echo, body)
    return answer
  }

  /** Called once each time the link runs out of credit. */
  stalled(): void {
    this.#owner.slowConsumer(this)
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  /** With `now` and `roundTrip`, makes the link the `WindowPath` of its own window and of its streams. */
  get budget(): WindowBudget {
    return this.#owner.budget
  }

  now(): number {
    return this.#owner.clock.monotonic()
  }

  roundTrip(): number | undefined {
    return (this.#roundTrip ??= new MinRoundTrip()).update(this.#owner.roundTripTo(this.peer), this.heardAt)
  }

  expanded(bytes: number): void {
    this.#receiver.expanded(bytes)
  }

  consumed(bytes: number): void {
    const credit = this.#receiver.credit.consume(bytes)
    if (credit === undefined) return
    if (this.closed) this.#receiver.credit.release()
    else this.#sender.sendUrgent(Kind.credit, encodeCredit(credit))
  }

  /** Handles link-level frames. */
  #control(kind: number, body: Uint8Array): void {
    if (kind === Kind.credit) {
      this.#receiver.chargeUncounted(1)
      this.#sender.granted(decodeCredit(body))
    } else if (kind === Kind.progress) {
      this.#receiver.chargeUncounted(1)
      this.progress.reported(decodeProgress(body))
    } else if (kind === Kind.hello && !this.greeted) {
      this.#greet(decodeHello(body))
    } else if (kind === Kind.echo && body.length <= MAX_VARINT) {
      this.#receiver.chargeUncounted(ECHO_COST)
      this.#sender.sendUrgent(Kind.echoed, body)
    } else if (kind === Kind.echoed) {
      this.#pings.answered(body, this.#owner.clock.monotonic())
    } else if (kind !== Kind.padding) {
      throw new MeshError('ERR_PROTOCOL', `unexpected frame of kind ${kind}`)
    }
  }

  #greet(hello: Hello): void {
    this.greeted = true
    this.remote = hello
    this.#owner.greeted(this, hello)
    this.#sender.greeted(hello)
    this.progress.opened()
    this.handler.opened?.(this)
    this.flush()
  }

  // ---- ending ------------------------------------------------------------------------------------------------------

  abort(error: Error): void {
    if (this.closed) return
    this.#channel?.abort(error)
    this.#close(error)
  }

  /**
   * Closes the link once the peer has confirmed all its frames, unless it is in use again by then. Frames that have left
   * the queue can take far longer than a channel waits for its close. Never rejects.
   */
  async closeIfIdle(): Promise<void> {
    if (this.busy || this.isSuspended) return
    const { carried, written } = this
    try {
      await this.echo()
    } catch {
      // The link has failed, which its handler has learnt.
      return
    }
    if (this.busy || this.carried !== carried) return
    this.progress.reported({ received: written, backlogged: false })
    this.close().catch(() => {})
  }

  /** Flushes as much as credit allows and closes gracefully. */
  async close(): Promise<void> {
    if (this.closed) return
    this.#sender.finish()
    const channel = this.#channel
    this.#close(undefined)
    // A secure channel would wait for the end of its handshake.
    if (this.isSuspended) channel?.abort(new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} closed`))
    await channel?.close()
  }

  #close(error: Error | undefined): void {
    if (this.closed) return
    if (this.isSuspended || this.resumable?.endedSuspended) this.#suspendedUntil = this.now()
    this.unsent = this.#sender.close(error)
    this.progress.stop()
    this.#receiver.credit.release()
    if (this.#pings.awaited) this.#pings.close(new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} closed`))
    this.#owner.linkClosed(this, error)
    this.handler.closed?.(this, error)
  }
}
