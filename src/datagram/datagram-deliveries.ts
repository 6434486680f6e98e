import { CALL_WINDOW, Content } from '../../protocols/datagram/constants.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError, RemoteError, type RemoteErrorShape } from '../../protocols/errors.ts'
import { decodeNak, decodeNumber, encodeNak, encodeNumber } from '../../protocols/point-to-point/codec.ts'
import type { Due } from '../base/core/deadline-heap.ts'
import { type HasId, IdTable } from '../base/core/id-table.ts'
import type { Clock } from '../base/ports.ts'
import type { TimerQueue } from '../base/timer-queue.ts'
import type { Tracked } from '../messaging/link-state.ts'
import type { Draft } from '../messaging/message-builder.ts'
import type { AssociationPort } from './association-port.ts'
import { AcknowledgedMessage, type Acknowledging, type Arrivals } from './inbound.ts'
import { contentsOf, type PacketContents } from './packet-contents.ts'
import type { Urgent } from './types.ts'

/** Signs of life within the time that a sender gives its attempt, and the ms between them however short that is. Guesses, as over links. */
const SIGNS = 3
const SHORTEST_HOLD = 50

/** What a sender waits for: the end of one attempt. */
export class Awaited implements Due, HasId {
  readonly number: number
  readonly entry: Tracked & Urgent
  readonly parcel: PacketContents
  at: number
  slot = -1
  readonly #late: (awaited: Awaited) => void

  constructor(
    number: number,
    entry: Tracked & Urgent,
    parcel: PacketContents,
    at: number,
    late: (awaited: Awaited) => void
  ) {
    this.number = number
    this.entry = entry
    this.parcel = parcel
    this.at = at
    this.#late = late
  }

  due(): void {
    this.#late(this)
  }
}

export interface DatagramDeliveriesComponents {
  clock: Clock
  arrivals: Arrivals
  /** Of what is being handled here, or waits for it, nobody hears the end any longer. */
  orphaned: (reason: MeshError) => void
  waiting: TimerQueue<Awaited | AcknowledgedMessage>
}

/** The acknowledged messages of an association, either way: an attempt ends with an answer, or once nothing was heard for its timeout. */
export class DatagramDeliveries implements Acknowledging {
  readonly #components: DatagramDeliveriesComponents
  readonly #way: AssociationPort
  readonly #sent: IdTable<Awaited>
  readonly #had: IdTable<AcknowledgedMessage>

  constructor(components: DatagramDeliveriesComponents, way: AssociationPort, entropy: number) {
    this.#components = components
    this.#way = way
    this.#sent = new IdTable(entropy)
    this.#had = new IdTable(entropy)
  }

  get peer(): string {
    return this.#way.peer
  }

  get open(): number {
    return this.#sent.size + this.#had.size
  }

  // ---- sender ------------------------------------------------------------------------------------------------------

  track(message: Draft, attempt: number, entry: Tracked & Urgent): void {
    const number = this.#way.next()
    const parcel = this.#way.compose(Content.tracked, number, attempt, message)
    const due = this.#components.clock.monotonic() + entry.timeout
    const awaited = new Awaited(number, entry, parcel, due, (late) => this.#late(late))
    this.#sent.add(awaited)
    this.#components.waiting.add(awaited)
    this.#way.send(parcel)
  }

  /** No datagram brings the message of that number there: the link has it. */
  changedOver(number: number): void {
    const awaited = this.#sent.get(number)
    if (awaited !== undefined) awaited.entry.way = this.#way.link.transport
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

  /** It is there, and waits for its turn or is being handled. */
  held(body: Uint8Array): void {
    const awaited = this.#sent.get(decodeNumber(body))
    if (awaited === undefined) return
    const { waiting, clock } = this.#components
    waiting.remove(awaited)
    awaited.at = clock.monotonic() + awaited.entry.timeout
    waiting.add(awaited)
  }

  /** The attempt of that number, if it is one that waits, has this end. */
  fail(number: number, error: unknown, delay?: number): void {
    const awaited = this.#sent.get(number)
    if (awaited === undefined) return
    this.#settle(awaited)
    awaited.entry.failed(error, delay)
  }

  #late({ number, entry }: Awaited): void {
    this.fail(number, new MeshError('ERR_TIMEOUT', `no acknowledgement within ${entry.timeout} ms`))
  }

  #settle(awaited: Awaited): void {
    awaited.parcel.settled = true
    this.#sent.delete(awaited.number)
    this.#components.waiting.remove(awaited)
  }

  // ---- receiver ----------------------------------------------------------------------------------------------------

  /** A message that did not come before, on its way to an agent. */
  arrived(number: number, attempt: number, message: WireMessage): AcknowledgedMessage {
    const arrived = new AcknowledgedMessage(this.#components.arrivals, this, number, attempt, message.detach())
    this.#had.add(arrived)
    this.#holds(arrived)
    if (this.#had.size > CALL_WINDOW) {
      arrived.refuse(new MeshError('ERR_LIMIT', `more than ${CALL_WINDOW} messages at once`))
    }
    return arrived
  }

  #holds(arrived: AcknowledgedMessage): void {
    const { clock, waiting } = this.#components
    if (arrived.timeout === undefined) return
    arrived.at = clock.monotonic() + Math.max(SHORTEST_HOLD, arrived.timeout / SIGNS)
    waiting.add(arrived)
  }

  hold(arrived: AcknowledgedMessage): void {
    this.#way.tell(contentsOf(Content.hold, encodeNumber(arrived.number)))
    this.#holds(arrived)
  }

  done({ number }: AcknowledgedMessage): void {
    this.#over(number)
    this.#way.tell(contentsOf(Content.done, encodeNumber(number)))
  }

  refuse({ number }: AcknowledgedMessage, error: RemoteErrorShape, delay: number | undefined): void {
    this.#over(number)
    this.#way.tell(contentsOf(Content.refuse, encodeNak({ sequence: number, error, delay })))
  }

  #over(number: number): void {
    this.#components.waiting.remove(this.#had.get(number)!)
    this.#had.delete(number)
  }

  /** The peer is gone: attempts have failed, and nobody hears what becomes of what it sent. */
  end(reason: MeshError): void {
    for (const { number } of this.#sent.values()) this.fail(number, reason)
    const had = this.#had.values()
    for (const arrived of had) {
      arrived.orphaned = true
      this.#over(arrived.number)
    }
    if (had.length > 0) this.#components.orphaned(reason)
  }
}
