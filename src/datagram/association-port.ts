import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import type { Outgoing } from '../../protocols/envelope/header/outgoing.ts'
import type { StreamLink } from '../links/link.ts'
import type { PacketContents } from './packet-contents.ts'

/** The sending side of a datagram association, as used by requests and acknowledged messages. */
export interface AssociationPort {
  readonly peer: string
  /** The link that negotiated the association. */
  readonly link: StreamLink
  /** The number of the next request or acknowledged message. */
  next(): number
  /** Encodes reliable content. `second` is an optional second varint: the time left or the attempt number. */
  compose(kind: number, number: number, second: number | undefined, message: Outgoing): PacketContents
  /** Encodes a reply. */
  answer(kind: number, number: number, attributes: AttributeSet, data: unknown): PacketContents
  /** Sends by datagram. The caller has checked that the path accepts it. */
  send(packet: PacketContents): void
  /** Sends by datagram or over the link. Throws if the link rejects it. */
  sendOrFallBack(packet: PacketContents): void
  /** Sends by datagram or over the link, and discards the content on failure. */
  trySend(packet: PacketContents): void
}
