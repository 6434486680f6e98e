/** Client and server sides of requests over datagrams. */

import { CALL_WINDOW, Content } from '../../protocols/datagram/constants.ts'
import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { MeshError, RemoteError, type RemoteErrorShape } from '../../protocols/errors.ts'
import { decodeNumber, encodeNumber } from '../../protocols/point-to-point/codec.ts'
import { decodeFail, encodeFail } from '../../protocols/request-response/codec.ts'
import { IdTable } from '../base/core/collections/id-table.ts'
import type { Clock } from '../base/ports.ts'
import type { TimerQueue } from '../base/timer-queue.ts'
import { type CallOwner, ClientCall, type Requester, timeLeft } from '../messaging/calls/client-call.ts'
import type { Serve } from '../messaging/calls/served-call.ts'
import type { Draft } from '../messaging/outgoing/message-builder.ts'
import type { AssociationPort } from './association-port.ts'
import { contentsOf, type PacketContents } from './packet-contents.ts'
import { type ReplySender, ServedRequest } from './served-request.ts'
import type { TransportRecord } from './types.ts'

export interface DatagramCallsComponents {
  clock: Clock
  serve: Serve
  timerQueue: TimerQueue<ClientCall | ServedRequest>
}

class OutgoingCall extends ClientCall {
  /** Retransmitted until it is acknowledged. */
  packet: PacketContents | undefined
  /** Records which transport carried the request. */
  record: TransportRecord | undefined
}

export class DatagramCalls implements CallOwner, ReplySender {
  readonly #components: DatagramCallsComponents
  readonly #port: AssociationPort
  readonly #pending: IdTable<OutgoingCall>
  readonly #served: IdTable<ServedRequest>

  constructor(components: DatagramCallsComponents, port: AssociationPort, entropy: number) {
    this.#components = components
    this.#port = port
    this.#pending = new IdTable(entropy)
    this.#served = new IdTable(entropy)
  }

  get peer(): string {
    return this.#port.peer
  }

  get open(): number {
    return this.#pending.size + this.#served.size
  }

  // ---- client ------------------------------------------------------------------------------------------------------

  request(
    message: Draft,
    requester: Requester,
    deadline = Number.POSITIVE_INFINITY,
    record: TransportRecord
  ): ClientCall {
    const number = this.#port.next()
    const left = timeLeft(deadline, this.#components.clock)
    const packet = this.#port.compose(Content.request, number, left, message)
    const call = new OutgoingCall(this, this.#port.link, number, message, deadline, requester)
    call.packet = packet
    call.record = record
    this.#pending.add(call)
    if (left !== 0) this.#components.timerQueue.add(call)
    this.#port.send(packet)
    return call
  }

  /** Records that a request fell back to the link. */
  fellBack(number: number): void {
    const record = this.#pending.get(number)?.record
    if (record !== undefined) record.way = this.#port.link.transport
  }

  cancel(call: OutgoingCall, reason: unknown): void {
    if (!this.#settle(call)) return
    this.#port.trySend(contentsOf(Content.cancel, encodeNumber(call.number)))
    call.reject(reason)
  }

  replied(number: number, message: WireMessage): void {
    const call = this.#pending.get(number)
    if (call === undefined || !this.#settle(call)) return
    if (message.refusal === undefined) call.resolve(message.detach())
    else call.reject(message.refusal)
  }

  failed(body: Uint8Array): void {
    const { call: number, error } = decodeFail(body)
    this.reject(number, new RemoteError(error))
  }

  /** Fails a request if it is still pending. */
  reject(number: number, error: unknown): void {
    const call = this.#pending.get(number)
    if (call !== undefined && this.#settle(call)) call.reject(error)
  }

  /** Also stops retransmission. */
  #settle(call: OutgoingCall): boolean {
    if (call.settled) return false
    call.settled = true
    this.#pending.delete(call.number)
    this.#components.timerQueue.remove(call)
    call.packet!.settled = true
    return true
  }

  // ---- server ------------------------------------------------------------------------------------------------------

  /** Handles a new request. `timeLeft` is in ms, and 0 means no deadline. */
  arrived(number: number, timeLeft: number, message: WireMessage): void {
    const { clock, timerQueue, serve } = this.#components
    const due = timeLeft === 0 ? Number.POSITIVE_INFINITY : clock.monotonic() + timeLeft
    const call = new ServedRequest(this, number, message.detach(), due)
    this.#served.add(call)
    if (timeLeft !== 0) timerQueue.add(call)
    if (this.#served.size <= CALL_WINDOW) serve(call)
    else call.fail(new MeshError('ERR_LIMIT', `More than ${CALL_WINDOW} datagram requests are in flight`))
  }

  cancelled(body: Uint8Array): void {
    this.#served.get(decodeNumber(body))?.cancel(new MeshError('ERR_ABORTED', 'The caller cancelled the request'))
  }

  reply({ number }: ServedRequest, attributes: AttributeSet, data: unknown): void {
    this.#port.sendOrFallBack(this.#port.answer(Content.reply, number, attributes, data))
  }

  fail({ number }: ServedRequest, error: RemoteErrorShape): void {
    this.#port.trySend(contentsOf(Content.fail, encodeFail(number, error)))
  }

  served(call: ServedRequest): void {
    this.#served.delete(call.number)
    this.#components.timerQueue.remove(call)
  }

  /** Fails outgoing calls and cancels incoming ones. */
  end(reason: MeshError): void {
    for (const call of this.#pending.values()) if (this.#settle(call)) call.reject(reason)
    for (const call of this.#served.values()) call.cancel(reason)
  }
}
