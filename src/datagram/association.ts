import { CALL_WINDOW, Content } from '../../protocols/datagram/constants.ts'
import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import { HeaderDecoder } from '../../protocols/envelope/header-decoder.ts'
import { HeaderEncoder } from '../../protocols/envelope/header-encoder.ts'
import { DataCode, type Outgoing } from '../../protocols/envelope/outgoing.ts'
import { Cursor, MAX_VARINT, writeVarint } from '../../protocols/envelope/varint.ts'
import { MeshError } from '../../protocols/errors.ts'
import { decodeNumber } from '../../protocols/point-to-point/codec.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { StreamLink } from '../links/link.ts'
import type { Draft, MessageBuilder } from '../messaging/message-builder.ts'
import type { AssociationPort } from './association-port.ts'
import { PacketWindow } from './core/packet-window.ts'
import { DatagramCalls, type DatagramCallsComponents } from './datagram-calls.ts'
import { DatagramDeliveries, type DatagramDeliveriesComponents } from './datagram-deliveries.ts'
import { DatagramInbound } from './inbound.ts'
import { PacketContents } from './packet-contents.ts'
import { DatagramPath } from './path.ts'
import type { PathComponents, PathOwner } from './path-owner.ts'

export interface AssociationComponents extends PathComponents, DatagramCallsComponents, DatagramDeliveriesComponents {
  messageBuilder: MessageBuilder
  order: Pick<CausalDriver, 'arriveBeside'>
  /** A message that nobody repeats was lost on its way. */
  lost: () => void
  /** Sends over the link what no datagram takes. Throws where the link does not take it either. */
  carry: (content: Uint8Array) => void
}

const NOTHING = new Uint8Array(0)

/** Bytes of a content before its header, at most: kind, number and one more. */
const PREFIX = 1 + 2 * MAX_VARINT

/**
 * What two nodes say to each other by datagram, or over the link on which they agreed about them where none gets through. It
 * lives as long as that link: so what waits ends when the peer is gone, and both ends forget together.
 */
export class Association implements PathOwner, AssociationPort {
  readonly path: DatagramPath
  readonly link: StreamLink
  readonly calls: DatagramCalls
  readonly deliveries: DatagramDeliveries
  readonly #components: AssociationComponents
  readonly #encoder = new HeaderEncoder('datagrams')
  readonly #decoder: HeaderDecoder
  readonly #cursor = new Cursor()
  /** Sets that are under way alone. */
  readonly #defining = new Set<AttributeSet>()
  /** Numbers of requests and acknowledged messages that have come. */
  readonly #had = new PacketWindow()
  #next = 0
  /** The datagram of the last message in causal order that was handed out. */
  #newest = -1

  constructor(components: AssociationComponents, link: StreamLink) {
    this.#components = components
    this.link = link
    this.#decoder = new HeaderDecoder(undefined, 0, undefined, true, link.peer)
    this.path = new DatagramPath(components, this)
    const entropy = components.random() * 2 ** 32
    this.calls = new DatagramCalls(components, this, entropy)
    this.deliveries = new DatagramDeliveries(components, this, entropy)
  }

  get peer(): string {
    return this.link.peer
  }

  /** True while something is expected of either side. */
  get busy(): boolean {
    return this.calls.open + this.deliveries.open > 0
  }

  takes(message: Draft): boolean {
    if (!this.path.open) {
      this.path.try()
      return false
    }
    const { messageBuilder } = this.#components
    messageBuilder.fit(message, this.link)
    if (this.path.takes(this.#encoder.measure(message) + PREFIX)) return !this.#lags
    if (this.#encoder.defined) this.#define(message)
    return false
  }

  /** What all messages of a conversation have in common may be what the first of them has no room for. */
  #define(message: Outgoing): void {
    const { attributes } = message
    if (this.#defining.has(attributes) || !this.#encoder.hasSlotFor(attributes)) return
    const alone = {
      ...message,
      id: undefined,
      trace: undefined,
      extra: undefined,
      stamp: undefined,
      code: DataCode.none,
      data: NOTHING
    }
    const parcel = this.#parcel(Content.define, undefined, undefined, alone, true)
    if (!this.path.takes(parcel.content.length)) return
    this.#defining.add(attributes)
    this.path.send(parcel)
  }

  /** Something is repeated of which the receiver might soon no longer know whether it had it. */
  get #lags(): boolean {
    const mark = this.path.oldest?.mark
    return mark !== undefined && this.#next - mark >= CALL_WINDOW
  }

  post(message: Draft): void {
    this.path.send(this.#parcel(Content.message, undefined, undefined, message, false))
  }

  #parcel(
    kind: number,
    number: number | undefined,
    second: number | undefined,
    message: Outgoing,
    certain = true
  ): PacketContents {
    const encoder = this.#encoder
    const content = Buffer.allocUnsafe(encoder.measure(message) + PREFIX)
    content[0] = kind
    let at = 1
    if (number !== undefined) at = writeVarint(content, at, number)
    if (second !== undefined) at = writeVarint(content, at, second)
    const written = content.subarray(0, encoder.write(content, at, message))
    const defines = encoder.defined ? message.attributes : undefined
    return new PacketContents(written, certain, defines, second === undefined ? undefined : number)
  }

  // ---- Way ---------------------------------------------------------------------------------------------------------

  next(): number {
    return this.#next++
  }

  compose(kind: number, number: number, second: number | undefined, message: Outgoing): PacketContents {
    return this.#parcel(kind, number, second, message)
  }

  answer(kind: number, number: number, attributes: AttributeSet, data: unknown): PacketContents {
    return this.#parcel(kind, number, undefined, this.#components.messageBuilder.compose(attributes, data, this.link))
  }

  send(parcel: PacketContents): void {
    this.path.send(parcel)
  }

  say(parcel: PacketContents): void {
    if (this.path.takes(parcel.content.length)) this.path.send(parcel)
    else this.#components.carry(parcel.content)
  }

  tell(parcel: PacketContents): void {
    if (this.path.takes(parcel.content.length)) this.path.send(parcel)
    else this.astray(parcel)
  }

  // ---- PathOwner ---------------------------------------------------------------------------------------------------

  arrived({ defines }: PacketContents): void {
    if (defines === undefined) return
    this.#encoder.confirm(defines)
    this.#defining.delete(defines)
  }

  lost(): void {
    this.#components.lost()
  }

  astray({ content, mark, defines }: PacketContents): void {
    if (content[0] === Content.define) {
      this.#defining.delete(defines!)
      return
    }
    try {
      this.#components.carry(content)
      if (mark === undefined) return
      this.calls.changedOver(mark)
      this.deliveries.changedOver(mark)
    } catch (error) {
      if (mark === undefined) return
      this.calls.reject(mark, error)
      this.deliveries.fail(mark, error)
    }
  }

  content(bytes: Uint8Array, at: number, number: number): void {
    const kind = bytes[at]!
    const from = at + 1
    switch (kind) {
      case Content.probe:
        break
      case Content.define:
        this.#decoder.read(bytes, from)
        break
      case Content.message:
        this.#message(bytes, from, number)
        break
      case Content.request:
      case Content.tracked:
        this.#numbered(kind, bytes, from, number)
        break
      case Content.reply: {
        const cursor = this.#from(bytes, from)
        this.calls.replied(cursor.varint(), this.#decoder.read(bytes, cursor.position))
        break
      }
      case Content.fail:
        this.calls.failed(bytes.subarray(from))
        break
      case Content.cancel:
        this.calls.cancelled(bytes.subarray(from))
        break
      case Content.done:
        this.deliveries.acknowledged(bytes.subarray(from))
        break
      case Content.refuse:
        this.deliveries.refused(bytes.subarray(from))
        break
      case Content.hold:
        this.deliveries.held(bytes.subarray(from))
        break
      case Content.challenge:
        this.path.respond(decodeNumber(bytes.subarray(from)))
        break
      case Content.response:
        this.path.responded(decodeNumber(bytes.subarray(from)))
        break
      default:
        throw new MeshError('ERR_PROTOCOL', `a datagram of the unknown kind ${kind}`)
    }
  }

  /** Handled once, however often it comes. */
  #numbered(kind: number, bytes: Uint8Array, from: number, datagram: number): void {
    const cursor = this.#from(bytes, from)
    const [number, second] = [cursor.varint(), cursor.varint()]
    if (this.#had.has(number)) return
    const message = this.#decoder.read(bytes, cursor.position)
    void message.data
    this.#had.add(number)
    if (kind === Content.request) this.calls.arrived(number, second, message)
    else {
      const arrived = this.deliveries.arrived(number, second, message)
      if (!arrived.settled) this.#hand(arrived, datagram)
    }
  }

  #message(bytes: Uint8Array, from: number, datagram: number): void {
    const message = this.#decoder.read(bytes, from)
    void message.data
    this.#hand(new DatagramInbound(this.#components.arrivals, this.peer, message), datagram)
  }

  /** The message that was read last. In causal order what comes behind a later one is late; without an order nothing is. */
  #hand(arrived: DatagramInbound, datagram: number): void {
    if (!this.#decoder.stamped) arrived.hand()
    else if (datagram < this.#newest) arrived.late()
    else {
      this.#newest = datagram
      this.#components.order.arriveBeside(this.#decoder.stamp, this.peer, arrived)
    }
  }

  #from(bytes: Uint8Array, position: number): Cursor {
    const cursor = this.#cursor.open(bytes)
    cursor.position = position
    return cursor
  }

  /** The link is gone, and the peer with it. */
  end(cause: Error | undefined): void {
    this.path.stop()
    const reason = new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} closed before an answer`, { cause })
    this.calls.end(reason)
    this.deliveries.end(reason)
  }
}
