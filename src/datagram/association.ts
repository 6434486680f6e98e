/** The datagram state shared with one peer: encodes, deduplicates and dispatches packet contents. */

import { CALL_WINDOW, Content } from '../../protocols/datagram/constants.ts'
import { Cursor, MAX_VARINT, writeVarint } from '../../protocols/envelope/bytes/varint.ts'
import type { DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import { HeaderDecoder } from '../../protocols/envelope/header/header-decoder.ts'
import { HeaderEncoder } from '../../protocols/envelope/header/header-encoder.ts'
import { DataCode, type Outgoing } from '../../protocols/envelope/header/outgoing.ts'
import { MeshError } from '../../protocols/errors.ts'
import { decodeNumber } from '../../protocols/point-to-point/codec.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { StreamLink } from '../links/link.ts'
import type { Draft, MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import type { AssociationPort } from './association-port.ts'
import { PacketWindow } from './core/packet-window.ts'
import { DatagramCalls, type DatagramCallsComponents } from './datagram-calls.ts'
import { DatagramDeliveries, type DatagramDeliveriesComponents } from './datagram-deliveries.ts'
import { DatagramInbound } from './inbound.ts'
import { PacketContents } from './packet-contents.ts'
import { DatagramPath, type PathComponents, type PathOwner } from './path.ts'

export interface AssociationComponents extends PathComponents, DatagramCallsComponents, DatagramDeliveriesComponents {
  messageBuilder: MessageBuilder
  order: Pick<CausalDriver, 'arriveDatagram'>
  /** A datagram is short, but its data may be compressed. */
  limit: DecodeLimit
  /** Called when an at-most-once message is lost. */
  lost: () => void
  /** Sends content over the link as a fallback. Throws if the link rejects it. */
  carry: (content: Uint8Array) => void
}

const NOTHING = new Uint8Array(0)

/** Maximum bytes before the message header: the kind and two varints. */
const PREFIX = 1 + 2 * MAX_VARINT

/** Lives as long as the link that negotiated it, so pending calls fail with the link and both ends drop their state. */
export class Association implements PathOwner, AssociationPort {
  readonly path: DatagramPath
  readonly link: StreamLink
  readonly calls: DatagramCalls
  readonly deliveries: DatagramDeliveries
  readonly #components: AssociationComponents
  readonly #encoder = new HeaderEncoder('datagrams')
  readonly #decoder: HeaderDecoder
  readonly #cursor = new Cursor()
  /** Attribute sets whose standalone definition is in flight. */
  readonly #defining = new Set<AttributeSet>()
  /** Numbers of received requests and acknowledged messages. */
  readonly #received = new PacketWindow()
  #next = 0
  /** Packet number of the last causally ordered message that was delivered. */
  #newest = -1

  constructor(components: AssociationComponents, link: StreamLink) {
    this.#components = components
    this.link = link
    this.#decoder = new HeaderDecoder('datagrams', undefined, link.peer)
    this.path = new DatagramPath(components, this)
    const entropy = components.random() * 2 ** 32
    this.calls = new DatagramCalls(components, this, entropy)
    this.deliveries = new DatagramDeliveries(components, this, entropy)
  }

  get peer(): string {
    return this.link.peer
  }

  /** Whether a call or acknowledged message is open in either direction. */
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

  /** Sends an attribute set by itself, so that later messages fit in a packet by referring to it. */
  #define(message: Outgoing): void {
    const { attributes } = message
    if (this.#defining.has(attributes) || !this.#encoder.hasSlotFor(attributes)) return
    const attributesOnly = {
      ...message,
      id: undefined,
      trace: undefined,
      extra: undefined,
      stamp: undefined,
      code: DataCode.none,
      data: NOTHING
    }
    const packet = this.compose(Content.define, undefined, undefined, attributesOnly, true)
    if (!this.path.takes(packet.content.length)) return
    this.#defining.add(attributes)
    this.path.send(packet)
  }

  /** Whether a retransmitted call is about to fall out of the receiver's deduplication window. */
  get #lags(): boolean {
    const mark = this.path.oldest?.mark
    return mark !== undefined && this.#next - mark >= CALL_WINDOW
  }

  post(message: Draft): void {
    this.path.send(this.compose(Content.message, undefined, undefined, message, false))
  }

  compose(
    kind: number,
    number: number | undefined,
    second: number | undefined,
    message: Outgoing,
    reliable = true
  ): PacketContents {
    const encoder = this.#encoder
    const content = Buffer.allocUnsafe(encoder.measure(message) + PREFIX)
    content[0] = kind
    let at = 1
    if (number !== undefined) at = writeVarint(content, at, number)
    if (second !== undefined) at = writeVarint(content, at, second)
    const written = content.subarray(0, encoder.write(content, at, message))
    const defines = encoder.defined ? message.attributes : undefined
    return new PacketContents(written, reliable, defines, second === undefined ? undefined : number)
  }

  // ---- sending ----

  next(): number {
    return this.#next++
  }

  answer(kind: number, number: number, attributes: AttributeSet, data: unknown): PacketContents {
    return this.compose(kind, number, undefined, this.#components.messageBuilder.compose(attributes, data, this.link))
  }

  send(packet: PacketContents): void {
    this.path.send(packet)
  }

  sendOrFallBack(packet: PacketContents): void {
    if (this.path.takes(packet.content.length)) this.path.send(packet)
    else this.#components.carry(packet.content)
  }

  trySend(packet: PacketContents): void {
    if (this.path.takes(packet.content.length)) this.path.send(packet)
    else this.fallBack(packet)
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

  fallBack({ content, mark, defines }: PacketContents): void {
    if (content[0] === Content.define) {
      this.#defining.delete(defines!)
      return
    }
    try {
      this.#components.carry(content)
      if (mark === undefined) return
      this.calls.fellBack(mark)
      this.deliveries.fellBack(mark)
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
        this.calls.replied(
          cursor.varint(),
          this.#decoder.read(bytes, cursor.position).decodeWithin(this.#components.limit)
        )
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
        throw new MeshError('ERR_PROTOCOL', `Unknown datagram content kind ${kind}`)
    }
  }

  /** Handles a request or acknowledged message, ignoring duplicates. */
  #numbered(kind: number, bytes: Uint8Array, from: number, datagram: number): void {
    const cursor = this.#from(bytes, from)
    const [number, second] = [cursor.varint(), cursor.varint()]
    if (this.#received.has(number)) return
    const message = this.#decoder.read(bytes, cursor.position).decodeWithin(this.#components.limit)
    this.#received.add(number)
    if (kind === Content.request) this.calls.arrived(number, second, message)
    else {
      const arrived = this.deliveries.arrived(number, second, message)
      if (!arrived.settled) this.#deliver(arrived, datagram)
    }
  }

  #message(bytes: Uint8Array, from: number, datagram: number): void {
    const message = this.#decoder.read(bytes, from).decodeWithin(this.#components.limit)
    this.#deliver(new DatagramInbound(this.#components.arrivals, this.peer, message), datagram)
  }

  /** Delivers the message just decoded. A causally ordered message that arrives after a newer one is late. */
  #deliver(arrived: DatagramInbound, datagram: number): void {
    if (!this.#decoder.stamped) arrived.deliver()
    else if (datagram < this.#newest) arrived.late()
    else {
      this.#newest = datagram
      this.#components.order.arriveDatagram(this.#decoder.stamp, this.peer, arrived)
    }
  }

  #from(bytes: Uint8Array, position: number): Cursor {
    const cursor = this.#cursor.open(bytes)
    cursor.position = position
    return cursor
  }

  /** Fails everything pending after the link has closed. */
  end(cause: Error | undefined): void {
    this.path.stop()
    const reason = new MeshError('ERR_LINK_CLOSED', `the link to ${this.peer} closed before an answer`, { cause })
    this.calls.end(reason)
    this.deliveries.end(reason)
  }
}
