import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import type { Due } from '../base/core/deadline-heap.ts'
import type { HasId } from '../base/core/id-table.ts'
import type { OrderedMessage } from '../causality/ordered-message.ts'
import type { Deliver, Inbound } from '../messaging/inbound.ts'

/** Where messages go that came by datagram. */
export interface Arrivals {
  deliver: Deliver
  /** Something that follows it was handed out already. `dropped`: nobody acknowledges it, so it is worth nothing now. */
  late(peer: string, dropped: boolean): void
}

/** A message that came by datagram, of which nobody hears what becomes of it. */
export class DatagramInbound implements Inbound, OrderedMessage {
  readonly message: WireMessage
  readonly peer: string
  readonly place = undefined
  readonly attempt: number
  readonly bytes: number
  readonly published = false
  orphaned = false
  protected readonly to: Arrivals

  constructor(to: Arrivals, peer: string, message: WireMessage, attempt = 1) {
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
  /** Its sender is not held back by what waits here. */
  get bounded(): boolean {
    return false
  }

  hand(): void {
    this.to.deliver(this)
  }

  late(): void {
    this.to.late(this.peer, true)
  }

  /** It has its bytes for itself. */
  wait(): void {}
  detach(): void {}
  release(): void {}
  done(): void {}
  again(): void {}
  refuse(_error: unknown, _delay?: number, _thrown?: boolean): void {}
  /** Who speaks in real time is not slowed: what finds no room is dropped and counted, or refused. */
  pause(): void {}
}

/** Who tells the sender what became of its messages. */
export interface Acknowledging {
  readonly peer: string
  done(message: AcknowledgedMessage): void
  refuse(message: AcknowledgedMessage, error: RemoteErrorShape, delay: number | undefined): void
  /** It is still here, and its sender may be getting impatient. */
  hold(message: AcknowledgedMessage): void
}

/** One whose sender waits for the end of it. */
export class AcknowledgedMessage extends DatagramInbound implements Due, HasId {
  readonly number: number
  at = Number.POSITIVE_INFINITY
  slot = -1
  readonly #way: Acknowledging
  #settled = false

  constructor(to: Arrivals, way: Acknowledging, number: number, attempt: number, message: WireMessage) {
    super(to, way.peer, message, attempt)
    this.#way = way
    this.number = number
  }

  override get timeout(): number | undefined {
    return this.message.attributes.guarantee?.timeout
  }
  /** Its sender keeps it. */
  override get bounded(): boolean {
    return true
  }

  get settled(): boolean {
    return this.#settled
  }

  /** Its sender waits, and would send it again. */
  override late(): void {
    this.to.late(this.peer, false)
    this.hand()
  }

  override done(): void {
    if (this.#settle()) this.#way.done(this)
  }

  override again(): void {
    this.done()
  }

  override refuse(error: unknown, delay?: number, thrown = false): void {
    if (this.#settle()) this.#way.refuse(this, { ...toRemoteShape(error), thrown }, delay)
  }

  due(): void {
    this.#way.hold(this)
  }

  /** Once, and only while somebody hears of it. */
  #settle(): boolean {
    if (this.#settled || this.orphaned) return false
    this.#settled = true
    return true
  }
}
