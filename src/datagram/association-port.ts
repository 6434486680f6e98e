import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import type { Outgoing } from '../../protocols/envelope/outgoing.ts'
import type { StreamLink } from '../links/link.ts'
import type { PacketContents } from './packet-contents.ts'

/** What calls and acknowledged messages ask of an association. */
export interface AssociationPort {
  readonly peer: string
  /** The link on which the two nodes agreed about datagrams. */
  readonly link: StreamLink
  /** The number of the next request or acknowledged message. */
  next(): number
  /** A message that has to arrive, of that kind and number; `second`: what follows the number, where something does. */
  compose(kind: number, number: number, second: number | undefined, message: Outgoing): PacketContents
  /** An answer, as `attributes` and data. */
  answer(kind: number, number: number, attributes: AttributeSet, data: unknown): PacketContents
  /** By datagram: one takes it. */
  send(parcel: PacketContents): void
  /** By datagram if one takes it, else over the link. Throws where that takes no more. */
  say(parcel: PacketContents): void
  /** The same, and what cannot leave is given up: never throws. */
  tell(parcel: PacketContents): void
}
