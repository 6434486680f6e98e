/** Sender and receiver sides of acknowledged messages over datagrams. */

import { CALL_WINDOW, Content } from '../../protocols/datagram/constants.ts'
import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { MeshError, RemoteError, type RemoteErrorShape } from '../../protocols/errors.ts'
import { decodeNak, decodeNumber, encodeNak, encodeNumber } from '../../protocols/point-to-point/codec.ts'
import type { Due } from '../base/core/collections/deadline-heap.ts'
import { type HasId, IdTable } from '../base/core/collections/id-table.ts'
import type { Clock } from '../base/ports.ts'
import type { TimerQueue } from '../base/timer-queue.ts'
import type { Draft } from '../messaging/outgoing/message-builder.ts'
import type { Tracked } from '../messaging/point-to-point/link-state.ts'
import type { AssociationPort } from './association-port.ts'
import { AcknowledgedMessage, type AckSender, type InboundSink } from './inbound.ts'
import { contentsOf, type PacketContents } from './packet-contents.ts'
import type { TransportRecord } from './types.ts'

/** In-progress notices per timeout period, and the minimum interval between them. */
const NOTICES_PER_TIMEOUT = 3
const MIN_NOTICE_MS = 50

/** An attempt awaiting its acknowledgement. */
export class PendingAttempt implements Due, HasId {
  readonly number: number
  readonly entry: Tracked & TransportRecord
  readonly packet: PacketContents
  at: number
  slot = -1
  readonly #late: (awaited: PendingAttempt) => void

  constructor(
    number: number,
    entry: Tracked & TransportRecord,
    packet: PacketContents,
    at: number,
    late: (awaited: PendingAttempt) => void
  ) {
    this.number = number
    this.entry = entry
    this.packet = packet
    this.at = at
    this.#late = late
  }

  due(): void {
    this.#late(this)
  }
}

export interface DatagramDeliveriesComponents {
  clock: Clock
  arrivals: InboundSink
  /** Called when queued or running messages can no longer be acknowledged. */
  orphaned: (reason: MeshError) => void
  waiting: TimerQueue<PendingAttempt | AcknowledgedMessage>
}

/** An attempt ends with an ack, a refusal, or a timeout period without any notice. */
export class DatagramDeliveries implements AckSender {
  readonly #components: DatagramDeliveriesComponents
  readonly #port: AssociationPort
  readonly #sent: IdTable<PendingAttempt>
  readonly #received: IdTable<AcknowledgedMessage>

  constructor(components: DatagramDeliveriesComponents, port: AssociationPort, entropy: number) {
    this.#components = components
    this.#port = port
    this.#sent = new IdTable(entropy)
    this.#received = new IdTable(entropy)
  }

  get peer(): string {
    return this.#port.peer
  }

  get open(): number {
    return this.#sent.size + this.#received.size
  }

  // ---- sender ------------------------------------------------------------------------------------------------------

  track(message: Draft, attempt: number, entry: Tracked & TransportRecord): void {
    const number = this.#port.next()
    const packet = this.#port.compose(Content.tracked, number, attempt, message)
    const due = this.#components.clock.monotonic() + entry.timeout
    const awaited = new PendingAttempt(number, entry, packet, due, (late) => this.#late(late))
    this.#sent.add(awaited)
    this.#components.waiting.add(awaited)
    this.#port.send(packet)
  }

  /** Records that a message fell back to the link. */
  fellBack(number: number): void {
    const awaited = this.#sent.get(number)
    if (awaited !== undefined) awaited.entry.way = this.#port.link.transport
  }

  acknowledged(body: Uint8Array): void {
    const awaited = this.#sent.get(decodeNumber(body))
    if (awaited === undefined) return
    this.#settle(awaited)
    awaited.entry.acknowledged()
  }

  refused(body: Uint8Array): void {
    const { sequence, error, delay } = decodeNak(body)
    this.fail(sequence, new RemoteError(error), delay)
  }

  /** Handles an in-progress notice by restarting the timeout. */
  held(body: Uint8Array): void {
    const awaited = this.#sent.get(decodeNumber(body))
    if (awaited === undefined) return
    const { waiting, clock } = this.#components
    waiting.remove(awaited)
    awaited.at = clock.monotonic() + awaited.entry.timeout
    waiting.add(awaited)
  }

  /** Fails an attempt if it is still pending. */
  fail(number: number, error: unknown, delay?: number): void {
    const awaited = this.#sent.get(number)
    if (awaited === undefined) return
    this.#settle(awaited)
    awaited.entry.failed(error, delay)
  }

  #late({ number, entry }: PendingAttempt): void {
    this.fail(number, new MeshError('ERR_TIMEOUT', `no acknowledgement within ${entry.timeout} ms`))
  }

  #settle(awaited: PendingAttempt): void {
    awaited.packet.settled = true
    this.#sent.delete(awaited.number)
    this.#components.waiting.remove(awaited)
  }

  // ---- receiver ----------------------------------------------------------------------------------------------------

  /** Starts tracking a new inbound message. */
  arrived(number: number, attempt: number, message: WireMessage): AcknowledgedMessage {
    const arrived = new AcknowledgedMessage(this.#components.arrivals, this, number, attempt, message.detach())
    this.#received.add(arrived)
    this.#holds(arrived)
    if (this.#received.size > CALL_WINDOW) {
      arrived.refuse(
        new MeshError('ERR_LIMIT', `More than ${CALL_WINDOW} acknowledged datagram messages are in flight`)
      )
    }
    return arrived
  }

  #holds(arrived: AcknowledgedMessage): void {
    const { clock, waiting } = this.#components
    if (arrived.timeout === undefined) return
    arrived.at = clock.monotonic() + Math.max(MIN_NOTICE_MS, arrived.timeout / NOTICES_PER_TIMEOUT)
    waiting.add(arrived)
  }

  hold(arrived: AcknowledgedMessage): void {
    this.#port.trySend(contentsOf(Content.hold, encodeNumber(arrived.number)))
    this.#holds(arrived)
  }

  done({ number }: AcknowledgedMessage): void {
    this.#remove(number)
    this.#port.trySend(contentsOf(Content.done, encodeNumber(number)))
  }

  refuse({ number }: AcknowledgedMessage, error: RemoteErrorShape, delay: number | undefined): void {
    this.#remove(number)
    this.#port.trySend(contentsOf(Content.refuse, encodeNak({ sequence: number, error, delay })))
  }

  #remove(number: number): void {
    this.#components.waiting.remove(this.#received.get(number)!)
    this.#received.delete(number)
  }

  /** Fails outgoing attempts and orphans inbound messages. */
  end(reason: MeshError): void {
    for (const { number } of this.#sent.values()) this.fail(number, reason)
    const received = this.#received.values()
    for (const arrived of received) {
      arrived.orphaned = true
      this.#remove(arrived.number)
    }
    if (received.length > 0) this.#components.orphaned(reason)
  }
}
