import { CALL_WINDOW, Content } from '../../protocols/datagram/constants.ts'
import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError, RemoteError, type RemoteErrorShape } from '../../protocols/errors.ts'
import { decodeNumber, encodeNumber } from '../../protocols/point-to-point/codec.ts'
import { decodeFail, encodeFail } from '../../protocols/request-response/codec.ts'
import { IdTable } from '../base/core/id-table.ts'
import type { Clock } from '../base/ports.ts'
import type { TimerQueue } from '../base/timer-queue.ts'
import { type CallOwner, ClientCall, type Requester, timeLeft } from '../messaging/client-call.ts'
import type { Draft } from '../messaging/message-builder.ts'
import type { Serve } from '../messaging/served-call.ts'
import type { AssociationPort } from './association-port.ts'
import { contentsOf, type PacketContents } from './packet-contents.ts'
import { type Answering, ServedRequest } from './served-request.ts'
import type { Urgent } from './types.ts'

export interface DatagramCallsComponents {
  clock: Clock
  serve: Serve
  alarm: TimerQueue<ClientCall | ServedRequest>
}

/** A request by datagram. */
class AskedCall extends ClientCall {
  /** What is repeated until it has arrived. */
  parcel: PacketContents | undefined
  /** Where the node keeps what carried it. */
  record: Urgent | undefined
}

/** The requests of an association, either way. */
export class DatagramCalls implements CallOwner, Answering {
  readonly #components: DatagramCallsComponents
  readonly #way: AssociationPort
  readonly #asked: IdTable<AskedCall>
  readonly #served: IdTable<ServedRequest>

  constructor(components: DatagramCallsComponents, way: AssociationPort, entropy: number) {
    this.#components = components
    this.#way = way
    this.#asked = new IdTable(entropy)
    this.#served = new IdTable(entropy)
  }

  get peer(): string {
    return this.#way.peer
  }

  get open(): number {
    return this.#asked.size + this.#served.size
  }

  // ---- client ------------------------------------------------------------------------------------------------------

  request(message: Draft, asker: Requester, deadline = Number.POSITIVE_INFINITY, record: Urgent): ClientCall {
    const number = this.#way.next()
    const left = timeLeft(deadline, this.#components.clock)
    const parcel = this.#way.compose(Content.request, number, left, message)
    const call = new AskedCall(this, this.#way.link, number, message, deadline, asker)
    call.parcel = parcel
    call.record = record
    this.#asked.add(call)
    if (left !== 0) this.#components.alarm.add(call)
    this.#way.send(parcel)
    return call
  }

  /** No datagram brings the request of that number there: the link has it. */
  changedOver(number: number): void {
    const record = this.#asked.get(number)?.record
    if (record !== undefined) record.way = this.#way.link.transport
  }

  cancel(call: AskedCall, reason: unknown): void {
    if (!this.#settle(call)) return
    this.#way.tell(contentsOf(Content.cancel, encodeNumber(call.number)))
    call.reject(reason)
  }

  replied(number: number, message: WireMessage): void {
    const call = this.#asked.get(number)
    if (call !== undefined && this.#settle(call)) call.resolve(message.detach())
  }

  failed(body: Uint8Array): void {
    const { call: number, error } = decodeFail(body)
    this.reject(number, new RemoteError(error))
  }

  /** The request of that number, if it is one that waits, has this end. */
  reject(number: number, error: unknown): void {
    const call = this.#asked.get(number)
    if (call !== undefined && this.#settle(call)) call.reject(error)
  }

  /** What is answered need not be repeated. */
  #settle(call: AskedCall): boolean {
    if (call.settled) return false
    call.settled = true
    this.#asked.delete(call.number)
    this.#components.alarm.remove(call)
    call.parcel!.settled = true
    return true
  }

  // ---- server ------------------------------------------------------------------------------------------------------

  /** A request that did not come before. `timeLeft`: ms, 0 for no deadline. */
  arrived(number: number, timeLeft: number, message: WireMessage): void {
    const { clock, alarm, serve } = this.#components
    const due = timeLeft === 0 ? Number.POSITIVE_INFINITY : clock.monotonic() + timeLeft
    const call = new ServedRequest(this, number, message.detach(), due)
    this.#served.add(call)
    if (timeLeft !== 0) alarm.add(call)
    if (this.#served.size <= CALL_WINDOW) serve(call)
    else call.fail(new MeshError('ERR_LIMIT', `more than ${CALL_WINDOW} calls at once`))
  }

  cancelled(body: Uint8Array): void {
    this.#served.get(decodeNumber(body))?.cancel(new MeshError('ERR_ABORTED', 'the caller waits no longer'))
  }

  reply({ number }: ServedRequest, attributes: AttributeSet, data: unknown): void {
    this.#way.say(this.#way.answer(Content.reply, number, attributes, data))
  }

  fail({ number }: ServedRequest, error: RemoteErrorShape): void {
    this.#way.tell(contentsOf(Content.fail, encodeFail(number, error)))
  }

  served(call: ServedRequest): void {
    this.#served.delete(call.number)
    this.#components.alarm.remove(call)
  }

  /** The peer is gone: whatever was asked has no answer. */
  end(reason: MeshError): void {
    for (const call of this.#asked.values()) if (this.#settle(call)) call.reject(reason)
    for (const call of this.#served.values()) call.cancel(reason)
  }
}
