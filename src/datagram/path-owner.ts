/** The dependencies and callbacks of a datagram path. */

import type { Random } from '../base/core/machine.ts'
import type { Clock, DatagramSocket } from '../base/ports.ts'
import type { PacketContents } from './packet-contents.ts'

export interface PathComponents {
  clock: Clock
  random: Random
  socket: Pick<DatagramSocket, 'send' | 'largest'>
}

export interface PathOwner {
  /** Handles content that starts at offset `at`. Throws if it is invalid. */
  content(bytes: Uint8Array, at: number, number: number): void
  /** The peer acknowledged the content. */
  arrived(parcel: PacketContents): void
  /** Unreliable content was lost. */
  lost(parcel: PacketContents): void
  /** Reliable content cannot be sent by datagram and must use the link. */
  astray(parcel: PacketContents): void
}
