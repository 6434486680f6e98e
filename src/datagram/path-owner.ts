import type { Random } from '../base/core/machine.ts'
import type { Clock, DatagramSocket } from '../base/ports.ts'
import type { PacketContents } from './packet-contents.ts'

export interface PathComponents {
  clock: Clock
  random: Random
  socket: Pick<DatagramSocket, 'send' | 'largest'>
}

/** Whoever uses a path. */
export interface PathOwner {
  /** `bytes` from `at` on are the content of a datagram. Throws where it makes no sense. */
  content(bytes: Uint8Array, at: number, number: number): void
  /** The peer has it. */
  arrived(parcel: PacketContents): void
  /** It was not certain to arrive, and did not. */
  lost(parcel: PacketContents): void
  /** It must arrive, and no datagram takes it now. */
  astray(parcel: PacketContents): void
}
