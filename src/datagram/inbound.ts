/** Inbound datagram messages, with and without acknowledgement. */

import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import type { Due } from '../base/core/collections/deadline-heap.ts'
import type { HasId } from '../base/core/collections/id-table.ts'
import type { OrderedMessage } from '../causality/ordered-message.ts'
import type { Deliver, Inbound } from '../messaging/point-to-point/inbound.ts'

/** The consumer of messages that arrive by datagram. */
export interface InboundSink {
  deliver: Deliver
  /**
   * Reports a message whose causal successor was already delivered. It is dropped unless it needs an acknowledgement.
   */
  late(peer: string, dropped: boolean): void
}

/** An at-most-once message. */
export class DatagramInbound implements Inbound, OrderedMessage {
  readonly message: WireMessage
  readonly peer: string
  readonly position = undefined
  readonly attempt: number
  readonly bytes: number
  readonly published = false
  orphaned = false
  protected readonly to: InboundSink

  constructor(to: InboundSink, peer: string, message: WireMessage, attempt = 1) {
    this.to = to
    this.peer = peer
    this.message = message
    this.attempt = attempt
    this.bytes = message.byteLength
  }

  get target(): string {
    return this.message.attributes.routing?.target ?? ''
  }
  get instance(): string | undefined {
    return this.message.attributes.routing?.instance
  }
  get timeout(): number | undefined {
    return undefined
  }
  /** No flow control limits the sender. */
  get bounded(): boolean {
    return false
  }

  deliver(): void {
    this.to.deliver(this)
  }

  late(): void {
    this.to.late(this.peer, true)
  }

  /** The message already owns its bytes. */
  wait(): void {}
  detach(): void {}
  release(): void {}
  done(): void {}
  again(): void {}
  refuse(_error: unknown, _delay?: number, _thrown?: boolean): void {}
  /** Real-time senders are never paused. Overflow is dropped and counted, or refused. */
  pause(): void {}
}

/** Reports message outcomes to the sender. */
export interface AckSender {
  readonly peer: string
  done(message: AcknowledgedMessage): void
  refuse(message: AcknowledgedMessage, error: RemoteErrorShape, delay: number | undefined): void
  /** Sends an in-progress notice, which extends the sender's timeout. */
  hold(message: AcknowledgedMessage): void
}

/** A message whose sender waits for an acknowledgement. */
export class AcknowledgedMessage extends DatagramInbound implements Due, HasId {
  readonly number: number
  at = Number.POSITIVE_INFINITY
  slot = -1
  readonly #owner: AckSender
  #settled = false

  constructor(to: InboundSink, owner: AckSender, number: number, attempt: number, message: WireMessage) {
    super(to, owner.peer, message, attempt)
    this.#owner = owner
    this.number = number
  }

  override get timeout(): number | undefined {
    return this.message.attributes.guarantee?.timeout
  }
  /** The sender keeps the message until it is acknowledged. */
  override get bounded(): boolean {
    return true
  }

  get settled(): boolean {
    return this.#settled
  }

  /** Delivered despite being late, because the sender would only retry it. */
  override late(): void {
    this.to.late(this.peer, false)
    this.deliver()
  }

  override done(): void {
    if (this.#settle()) this.#owner.done(this)
  }

  override again(): void {
    this.done()
  }

  override refuse(error: unknown, delay?: number, thrown = false): void {
    if (this.#settle()) this.#owner.refuse(this, { ...toRemoteShape(error), thrown }, delay)
  }

  due(): void {
    this.#owner.hold(this)
  }

  /** Returns false if the message is already settled or its link has closed. */
  #settle(): boolean {
    if (this.#settled || this.orphaned) return false
    this.#settled = true
    return true
  }
}
